"""The async counterparts of what the generated `services` module is made of."""

from collections.abc import Coroutine
from typing import Any, cast

from google.protobuf.message import Message

from ..operations import Call, Definition, Method


class Caller:
    """The client, as its services see it."""

    async def _send_call[Request, Response](self, call: Call[Request, Response]) -> Response:
        raise NotImplementedError


class Service:
    """The operations of one service, for one client."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller


class Operation[**Fields, Request, Response](Definition[Fields, Request, Response]):
    """Becomes an async method of its service."""

    def __get__(self, service: Service, owner: object = None) -> Method[Fields, Request, Coroutine[Any, Any, Response]]:
        async def method(request: Message | None = None, /, **fields: Any) -> Message:
            return await service._caller._send_call(self.prepare(request, fields))

        return cast(Method[Fields, Request, Coroutine[Any, Any, Response]], method)
