"""One Subscribe call, which is cancelled if its node falls silent. Times are in seconds."""

import math
import queue
import threading
import time
from collections.abc import Iterator

import grpc

from .endpoints import Attempt
from .v1 import queues_pb2 as pb
from .v1.queues_pb2_grpc import QueuesStub

HEALTH_CHECK = "/grpc.health.v1.Health/Check"
PROBE_AFTER = 2.0
PROBE_TIMEOUT = 4.0
END_TIMEOUT = 2.0


def _requests(start: pb.SubscribeStart, grants: queue.SimpleQueue[int | None]) -> Iterator[pb.SubscribeRequest]:
    """Adds up the grants that wait, so that the server can send their messages together."""
    yield pb.SubscribeRequest(start=start)
    credits = 0
    while (more := grants.get()) is not None:
        credits += more
        if grants.empty():
            yield pb.SubscribeRequest(credit=pb.SubscribeCredit(credits=credits))
            credits = 0


class Stream:
    """One thread reads it, and another calls `watch` several times a second."""

    def __init__(self, attempt: Attempt, start: pb.SubscribeStart) -> None:
        self.attempt = attempt
        # None ends the requests.
        self._credits: queue.SimpleQueue[int | None] = queue.SimpleQueue()
        requests = _requests(start, self._credits)
        self._call = QueuesStub(attempt.channel).Subscribe(requests, credentials=attempt.credentials())
        self._heard = self._cancel_at = math.inf
        self._probing = False
        attempt.connection.hold()

    def read_first(self) -> pb.SubscribeResponse:
        """Waits for as long as an attempt may take, because the call itself has no deadline."""
        timer = threading.Timer(self.attempt.timeout, self.cancel)
        timer.daemon = True
        timer.start()
        try:
            return self.read()
        finally:
            timer.cancel()

    def read(self) -> pb.SubscribeResponse:
        try:
            response = next(self._call)
        except StopIteration:
            raise self.attempt.error_from(grpc.StatusCode.UNAVAILABLE, "the stream ended", {}) from None
        except grpc.RpcError as failure:
            raise self.attempt.error(failure) from None
        self._heard = time.monotonic()
        return response

    def grant(self, credits: int) -> None:
        self._credits.put(credits)

    def end(self) -> None:
        """Asks the server to end the stream. Unlike `cancel`, this loses no message that is in transit."""
        if self._cancel_at == math.inf:
            self._cancel_at = time.monotonic() + END_TIMEOUT
            self._credits.put(None)

    def cancel(self) -> None:
        self._call.cancel()
        # Ends the thread in which gRPC waits for requests.
        self._credits.put(None)

    def close(self) -> None:
        """Cancels the call and releases its connection. Call it once."""
        self.cancel()
        self.attempt.connection.release()

    def watch(self, now: float) -> None:
        if now > self._cancel_at:
            self.cancel()
        elif now - self._heard > PROBE_AFTER and not self._probing:
            self._probing = True
            threading.Thread(target=self._probe, name="bascule-probe", daemon=True).start()

    def _probe(self) -> None:
        """A health check needs no rights, and any answer shows that the node runs."""
        heard = self._heard
        try:
            check: grpc.UnaryUnaryMultiCallable[bytes, bytes] = self.attempt.channel.unary_unary(HEALTH_CHECK)
            check(b"", timeout=PROBE_TIMEOUT)
        except grpc.RpcError as failure:
            if failure.code() == grpc.StatusCode.DEADLINE_EXCEEDED and self._heard == heard:
                self.cancel()
        except ValueError:
            # The connection was closed.
            return
        self._heard, self._probing = time.monotonic(), False
