"""Sends the attempts of a call to a cluster's nodes in turn, and avoids nodes that failed lately."""

import importlib.metadata
import random
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import grpc

from . import errors, retry
from .context import Context, address, origin
from .errors import Error, Kind
from .renewal import Renewal
from .retry import Repeat

try:
    VERSION = importlib.metadata.version("bascule-client")
except importlib.metadata.PackageNotFoundError:
    # Some bundlers copy a package without its metadata.
    VERSION = "unknown"

AVOID_FIRST = 0.25
AVOID_MAX = 4.0
HURRIED_ATTEMPT = 2.0
CHANNEL_OPTIONS = (
    ("grpc.primary_user_agent", f"bascule-python/{VERSION}"),
    # Despite its name, this is the timeout of connecting.
    ("grpc.min_reconnect_backoff_ms", 1_000),
    # Otherwise a new channel would inherit the failed connection of the one that it replaces.
    ("grpc.use_local_subchannel_pool", 1),
    # A service config from DNS could turn on retries that repeat puts.
    ("grpc.service_config_disable_resolution", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.keepalive_time_ms", 20_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
)


class Connection:
    """Is closed when its node, attempts and streams have all released it, so that replacing it cancels no call."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel
        self._lock = threading.Lock()
        self._users = 1

    def hold(self) -> None:
        with self._lock:
            self._users += 1

    def release(self) -> None:
        with self._lock:
            self._users -= 1
            unused = self._users == 0
        if unused:
            self.channel.close()


@dataclass
class Node:
    """One endpoint, with its connection and recent failures."""

    endpoint: str
    connection: Connection | None = None
    failures: int = 0
    avoid_until: float = 0

    def disconnect(self) -> None:
        connection, self.connection = self.connection, None
        if connection:
            connection.release()


class Attempt(grpc.AuthMetadataPlugin):
    """One attempt at one node. Pass `credentials()` with the request.

    gRPC asks for a call's credentials after it has a connection, and before it sends anything. If it never asked, the
    request certainly was not sent. No status code tells that.
    """

    def __init__(self, node: Node, connection: Connection, timeout: float, token: str | None) -> None:
        self.node, self.connection, self.channel, self.timeout = node, connection, connection.channel, timeout
        self._token = token
        self._connected = False

    def __call__(self, context: grpc.AuthMetadataContext, callback: grpc.AuthMetadataPluginCallback) -> None:
        self._connected = True
        callback((("authorization", f"Bearer {self._token}"),) if self._token else (), None)

    def credentials(self) -> grpc.CallCredentials:
        return grpc.metadata_call_credentials(self, "bascule")

    def error(self, failure: grpc.RpcError) -> Error:
        trailers: dict[str, str | bytes] = dict(failure.trailing_metadata() or ())  # type: ignore[arg-type]
        return self.error_from(failure.code(), failure.details() or "", trailers)

    def error_from(self, code: grpc.StatusCode, text: str, trailers: dict[str, str | bytes]) -> Error:
        if not self._connected and code in (grpc.StatusCode.UNAVAILABLE, *errors.TIMEOUT_CODES):
            advice = "check that the node runs, and that the context is for its cluster"
            return Error(Kind.UNREACHABLE, f"cannot connect to {self.node.endpoint}: {text}; {advice}")
        return errors.from_status(self.node.endpoint, code, text, trailers)


class Endpoints:
    """The nodes of one client. Safe to share between threads."""

    def __init__(self, context: Context, attempt_timeout: float, call_timeout: float, token: str | None) -> None:
        if not context.endpoints or not all(map(address, context.endpoints)):
            raise Error(Kind.CONTEXT, "a context needs one or more endpoints of the form https://host:port")
        self._nodes = [Node(endpoint) for endpoint in context.endpoints]
        self._tls = grpc.ssl_channel_credentials(context.ca, context.key, context.certificate)
        self._attempt_timeout, self._call_timeout, self._token = attempt_timeout, call_timeout, token
        self._lock = threading.Lock()
        loaded = origin(context)
        self._renewal, self._renewal_lock = Renewal(*loaded) if loaded else None, threading.Lock()
        self._turn = 0
        self._closed = False

    def run[T](
        self,
        send: Callable[[Attempt], T],
        repeat: Repeat,
        rounds: int | None = retry.ROUNDS,
        *,
        hurry: bool = False,
        resets: bool = False,
        extra_rounds: Callable[[], int] = lambda: 0,
        long_poll: float = 0,
    ) -> T:
        """Calls `send` until it succeeds or fails for good. Without `rounds`, only the deadline ends the retries.

        With `hurry`, the first round leaves a silent node early if another is left to try. With `resets`, the call
        also goes on after its stream was reset. `long_poll` adds seconds to both deadlines.
        """
        deadline = time.monotonic() + self._call_timeout + long_poll
        last, unknown, wait = Error(Kind.UNREACHABLE, "the deadline passed before the first attempt"), False, 0.0
        count = retry.Rounds()
        for node, ends_round in self._turns(lambda: rounds is None or count.counted < rounds + extra_rounds()):
            if time.monotonic() + wait + count.reserve(self._call_timeout) >= deadline:
                break
            if wait:
                time.sleep(wait)
            limit = HURRIED_ATTEMPT if hurry and count.number == 1 and not ends_round else self._attempt_timeout
            self._renew()
            attempt = self._start(node, min(min(limit, self._attempt_timeout) + long_poll, deadline - time.monotonic()))
            try:
                result = send(attempt)
            except grpc.RpcError as failure:
                last = attempt.error(failure)
            except Error as error:
                last = error
            else:
                node.failures = 0
                return result
            finally:
                attempt.connection.release()
            self.note_failure(attempt, last)
            # A later refusal does not undo an earlier attempt that may have taken effect.
            unknown = unknown or last.outcome_unknown
            count.note(last)
            asked = retry.wait(last, repeat, count.number, random.random(), resets=resets)
            if asked is None:
                break
            wait = asked
            if ends_round:
                wait = max(wait, retry.pause(count.number, random.random()))
                count.advance()
        last = count.cause(last)
        last.outcome_unknown = unknown
        raise last

    def note_failure(self, attempt: Attempt, error: Error) -> None:
        """Puts a node last for a while, unless the request itself was at fault."""
        if error.kind == Kind.REFUSED and not retry.may_repeat(error, Repeat.FREELY):
            return
        node = attempt.node
        with self._lock:
            node.avoid_until = time.monotonic() + min(AVOID_FIRST * 2 ** min(node.failures, 16), AVOID_MAX)
            node.failures += 1
            if error.kind != Kind.REFUSED and node.connection is attempt.connection:
                node.disconnect()

    def close(self) -> None:
        with self._lock:
            self._closed = True
            for node in self._nodes:
                if node.connection:
                    node.connection.channel.close()
                node.connection = None

    def _renew(self) -> None:
        """Switches to new credentials, if the files have some. Other calls wait, as the old ones may have expired."""
        with self._renewal_lock:
            if self._renewal and (found := self._renewal.changed(time.monotonic())):
                with self._lock:
                    self._tls = grpc.ssl_channel_credentials(found.ca, found.key, found.certificate)
                    for node in self._nodes:
                        node.disconnect()

    def _turns(self, has_round: Callable[[], bool]) -> Iterator[tuple[Node, bool]]:
        while has_round():
            with self._lock:
                nodes = order(self._nodes, self._turn, time.monotonic())
                self._turn += 1
            for node in nodes:
                yield node, node is nodes[-1]

    def _start(self, node: Node, timeout: float) -> Attempt:
        with self._lock:
            if self._closed:
                raise ValueError("the client is closed; create a new one")
            if node.connection is None:
                target = f"dns:///{address(node.endpoint)}"
                node.connection = Connection(grpc.secure_channel(target, self._tls, CHANNEL_OPTIONS))
            node.connection.hold()
            return Attempt(node, node.connection, timeout, self._token)


def order(nodes: list[Node], turn: int, now: float) -> list[Node]:
    """The order of one round: healthy nodes take turns to be first, and those that failed lately come last."""
    healthy = [node for node in nodes if node.avoid_until <= now]
    avoided = sorted((node for node in nodes if node.avoid_until > now), key=lambda node: node.avoid_until)
    first = turn % max(len(healthy), 1)
    return healthy[first:] + healthy[:first] + avoided
