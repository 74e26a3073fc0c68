"""The client that applications use: calls, puts and subscriptions over a cluster's endpoints."""

import os
import re
import threading
import weakref
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from typing import Self, Unpack

import grpc

from . import entries, lookup, reminders
from .consumer import Consumer, Handler, check_options
from .context import Context
from .endpoints import Attempt, Endpoints
from .entries import Detail, PutOptions
from .errors import Error, Kind
from .failures import Backoff
from .feed import Feed
from .operations import Call
from .publisher import DELAY, Publisher
from .puts import Put
from .reminders import Reminders, When
from .retry import RESOLVE_ROUNDS, Repeat
from .services import Services
from .subscription import Subscription
from .v1.events_pb2 import PutEventsRequest, PutEventsRequestEntry, PutEventsResponse
from .v1.events_pb2_grpc import EventsStub

ATTEMPT_TIMEOUT_MAX = 60.0


class Client(Services):
    """Connects to the endpoints of a context on first use. Safe to share between threads.

    `context` may also be a path or a saved name, as for the CLI's `--context`. Without it, the client uses the CLI's
    current context and session token. Each service of the API is an attribute: `client.queues.list_queues()`.

    `attempt_timeout` limits one attempt, to at most 60, and `call_timeout` a call with its retries, in seconds. With a
    `session_token` from AssumeRole, calls act as that role.
    """

    def __init__(
        self,
        context: Context | str | os.PathLike[str] | None = None,
        *,
        attempt_timeout: float = 10,
        call_timeout: float = 30,
        session_token: str = "",
    ) -> None:
        if not (attempt_timeout > 0 and call_timeout > 0):
            raise ValueError(f"timeouts must be above 0 seconds, but are {attempt_timeout} and {call_timeout}")
        if context is None:
            # Ignoring the token would run calls with other rights than the CLI's.
            session_token = session_token or os.environ.get("BASCULE_SESSION_TOKEN", "").strip()
        if not re.fullmatch(r"[!-~]*", session_token):
            raise Error(Kind.CONTEXT, "the session token has invalid characters; pass it as AssumeRole returned it")
        if context is None or isinstance(context, str | os.PathLike):
            context = lookup.find(context, os.environ)
        self._endpoints = Endpoints(context, min(attempt_timeout, ATTEMPT_TIMEOUT_MAX), call_timeout, session_token)
        self._feeds: weakref.WeakSet[Feed] = weakref.WeakSet()
        self._publishers: weakref.WeakSet[Publisher] = weakref.WeakSet()
        self._reminders = Reminders(self)

    def call[Request, Response](
        self,
        method: Callable[[grpc.Channel], "grpc.UnaryUnaryMultiCallable[Request, Response]"],
        request: Request,
        repeat: Repeat,
    ) -> Response:
        """Sends any unary request, with retries and failover. Raises `Error`.

        For example: `client.call(lambda channel: QueuesStub(channel).ListQueues, ListQueuesRequest(), Repeat.FREELY)`.
        """
        return self._send_call(Call(method, request, repeat))

    def put(self, source: str, detail_type: str, detail: Detail, **options: Unpack[PutOptions]) -> str:
        """Puts one event and returns its id. `detail` is a dict, or JSON text.

        Raises `Error` if the event was refused, or if its outcome is unknown. Raises `TypeError` or `ValueError`, and
        sends nothing, if the arguments cannot make an event.
        """
        return entries.put_one(self.put_events, entries.build(source, detail_type, detail, **options))

    def publisher(self, *, delay: float = DELAY) -> Publisher:
        """Returns a publisher that puts events in batches. An event waits up to `delay` seconds for others."""
        publisher = Publisher(self.put_events, delay)
        self._publishers.add(publisher)
        return publisher

    def put_events(self, events: PutEventsRequest | Iterable[PutEventsRequestEntry]) -> PutEventsResponse:
        """Puts 1 to 10 events, and retries those that were not written. After a lost reply, it asks which those are.

        Check `failed_entry_count`: `Error` is raised only for a failure that applies to all entries. An entry with the
        code `OUTCOME_UNKNOWN` or `DEADLINE_EXCEEDED` may have been written.
        """
        put = Put(events if isinstance(events, PutEventsRequest) else PutEventsRequest(entries=events))

        def send(attempt: Attempt) -> None:
            method = EventsStub(attempt.channel).PutEvents
            try:
                response = method(put.remaining(), timeout=attempt.timeout, credentials=attempt.credentials())
            except grpc.RpcError as failed:
                put.record_failure(attempt.error(failed))
                raise
            put.record(response)

        failure = None
        try:
            self._endpoints.run(
                send, Repeat.FREELY, resets=True, extra_rounds=lambda: RESOLVE_ROUNDS if put.was_in_doubt else 0
            )
        except Error as error:
            failure = error
        return put.finish(failure)

    def subscribe(self, queue: str, *, credits: int = 10, visibility_timeout: int | None = None) -> Subscription:
        """Subscribes to a queue, by name or ARN. Raises `Error` if the first stream cannot be opened.

        At most `credits` messages, 1 to 1,000, wait to be read, and stay hidden meanwhile. Each is handed out with
        about its full `visibility_timeout` left, which is in seconds and by default the queue's.
        """
        return Subscription(self._open_feed(queue, credits, visibility_timeout, prefetch=True))

    def consume(
        self,
        queue: str,
        handler: Handler,
        *,
        concurrency: int = 1,
        stop: threading.Event | None = None,
        visibility_timeout: int | None = None,
        max_extension: float = 3600,
        drain_timeout: float = 30,
        backoff: Backoff | None = None,
    ) -> None:
        """Calls `handler` for each message, on `concurrency` threads, until `stop` is set. Times are in seconds.

        A message stays hidden while its handler runs, for up to `max_extension`, and is deleted when it returns. If it
        raises, that is logged and reported to the server. The message comes again after its visibility timeout, or as
        `backoff` says. To decide that itself, the handler raises `RetryAfter` or `GiveUp`. An exception that it returns
        counts as raised. A handler that is async or a generator ends the call with `TypeError`, and keeps its message.

        Without `stop`, a call in the main thread stops at SIGINT or SIGTERM. Running handlers then have `drain_timeout`
        to finish. Raises `Error` if the subscription cannot start or go on.
        """
        check_options(concurrency, max_extension, drain_timeout, backoff)
        feed = self._open_feed(queue, concurrency, visibility_timeout, prefetch=False)
        Consumer(feed, handler, max_extension, stop, backoff).run(concurrency, drain_timeout)

    def remind(self, queue: str, name: str, when: When, body: object) -> None:
        """Sends `body` to a queue at a time, or after a delay. It replaces the queue's reminder with this name.

        `body` is text, or a value that is written as JSON. `name` has 1 to 64 characters from `.-_A-Za-z0-9`. The queue
        needs `bascule reminder setup QUEUE` once. Raises `Error`, or `TypeError` or `ValueError` for a bad argument.
        """
        self._reminders.put(queue, reminders.build(name, when, body, datetime.now(UTC)))

    def cancel_reminder(self, queue: str, name: str) -> bool:
        """Cancels a reminder. Returns False if there is none with this name, as after it was sent. Raises `Error`."""
        return self._reminders.cancel(queue, name)

    def close(self) -> None:
        """Closes publishers, subscriptions and connections. Calls in progress fail, so let `consume` return first."""
        for publisher in list(self._publishers):
            publisher.close()
        for feed in list(self._feeds):
            feed.close()
        self._endpoints.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _send_call[Request, Response](self, call: Call[Request, Response]) -> Response:
        def send(attempt: Attempt) -> Response:
            method = call.method(attempt.channel)
            return method(call.request, timeout=attempt.timeout, credentials=attempt.credentials())

        return self._endpoints.run(send, call.repeat, long_poll=call.long_poll)

    def _open_feed(self, queue: str, credits: int, visibility_timeout: int | None, *, prefetch: bool) -> Feed:
        feed = Feed(self._endpoints, queue, credits, visibility_timeout, prefetch)
        self._feeds.add(feed)
        return feed
