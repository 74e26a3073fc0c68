"""What the generated `services` module is made of: operations that take a request, or its fields as keywords."""

import enum
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol, cast, overload

import grpc
from google.protobuf.message import Message

from .retry import Repeat
from .v1.queues_pb2 import ReceiveMessageRequest

LONG_POLL_MAX = 20


class Rule(enum.Enum):
    """Whether an operation is repeated after an unknown outcome."""

    READ = enum.auto()
    """Yes, since it changes nothing."""
    REQUEST_ID = enum.auto()
    """Yes, with the same `request_id`. The client sets one if the caller has not."""
    IF_REFUSED = enum.auto()
    """No."""


@dataclass(frozen=True, repr=False)
class Call[Request, Response]:
    """A unary request that is ready to be sent."""

    method: Callable[[grpc.Channel], "grpc.UnaryUnaryMultiCallable[Request, Response]"]
    request: Request
    repeat: Repeat
    long_poll: float = 0


class Method[**Fields, Taken, Returned](Protocol):
    """An operation of one client."""

    @overload
    def __call__(self, request: Taken, /) -> Returned: ...
    @overload
    def __call__(self, *args: Fields.args, **kwargs: Fields.kwargs) -> Returned: ...


class Definition[**Fields, Request, Response]:
    """One unary operation. Its keywords and their types are those of its request's constructor."""

    def __init__(self, path: str, request: Callable[Fields, Request], response: type[Response], rule: Rule) -> None:
        self.path, self.rule = path, rule
        self._request, self._response = cast(type[Message], request), cast(type[Message], response)

    def prepare(self, given: Message | None, fields: dict[str, Any]) -> Call[Message, Message]:
        if given is not None and (fields or not isinstance(given, self._request)):
            expected, found = self._request.__name__, type(given).__name__
            raise TypeError(f"pass either a {expected} or its fields as keywords, but not this {found}")
        request: Any = self._request(**fields)
        if given is not None:
            # The caller may use its request again, which must then get another id.
            request.CopyFrom(given)
        if self.rule == Rule.REQUEST_ID and not request.request_id:
            # With this prefix, a late repeat cannot overwrite what someone has changed in between.
            request.request_id = f"once-{uuid.uuid4()}"
        repeat = Repeat.IF_REFUSED if self.rule == Rule.IF_REFUSED else Repeat.FREELY
        return Call(self._method, request, repeat, _long_poll(request))

    def _method(self, channel: grpc.Channel) -> "grpc.UnaryUnaryMultiCallable[Message, Message]":
        return channel.unary_unary(self.path, self._request.SerializeToString, self._response.FromString)


def _long_poll(request: Message) -> float:
    if not isinstance(request, ReceiveMessageRequest):
        return 0
    return LONG_POLL_MAX if request.use_queue_wait else min(request.wait_seconds, LONG_POLL_MAX)


class Caller:
    """The client, as its services see it."""

    def _send_call[Request, Response](self, call: Call[Request, Response]) -> Response:
        raise NotImplementedError


class Service:
    """The operations of one service, for one client."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller


class Operation[**Fields, Request, Response](Definition[Fields, Request, Response]):
    """Becomes a method of its service."""

    def __get__(self, service: Service, owner: object = None) -> Method[Fields, Request, Response]:
        def method(request: Message | None = None, /, **fields: Any) -> Message:
            return service._caller._send_call(self.prepare(request, fields))

        return cast(Method[Fields, Request, Response], method)
