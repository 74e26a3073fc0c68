"""The client's one exception, and how a gRPC status becomes it."""

import enum
import math
from collections.abc import Mapping

import grpc
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2

UNKNOWN_REASONS = frozenset({"OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "CANCELLED"})
# Some servers and proxies report a timeout as a cancellation.
TIMEOUT_CODES = (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED)


class Kind(enum.StrEnum):
    """What kind of failure an `Error` is."""

    CONTEXT = "context"
    """The context or one of its files is unusable."""
    REFUSED = "refused"
    """The server gave a reason."""
    UNREACHABLE = "unreachable"
    """No endpoint accepted a connection."""
    DEADLINE = "deadline"
    """There was no response in time."""
    TRANSPORT = "transport"
    """The connection broke, or the status has no reason."""


class Error(Exception):
    """A failed call, or an unusable context. Act on `kind` and `reason`; the text can change."""

    def __init__(self, kind: Kind, message: str, reason: str = "") -> None:
        super().__init__(kind, message, reason)
        self.kind = kind
        self.message = message
        self.reason = reason
        """The server's reason, such as `ACCESS_DENIED`. Empty unless `kind` is `REFUSED`."""
        self.outcome_unknown = kind in (Kind.DEADLINE, Kind.TRANSPORT) or reason in UNKNOWN_REASONS
        """Whether the call may have taken effect."""
        self.code: grpc.StatusCode | None = None
        """The gRPC code, if there was a status."""
        self.retry_after: float | None = None
        """The seconds that the server asked to wait. Infinite if it forbade a retry."""
        self.request_id = ""
        """The id of the call in the server's logs."""

    def __str__(self) -> str:
        return f"{self.message} ({self.reason})" if self.reason else self.message


def from_status(endpoint: str, code: grpc.StatusCode, text: str, trailers: Mapping[str, str | bytes]) -> Error:
    """Describes the failure of a request that may have reached `endpoint`."""
    info, retry, request = _details(trailers.get("grpc-status-details-bin"))
    if info.domain == "bascule" and info.reason:
        error = Error(Kind.REFUSED, text, info.reason)
    elif code in TIMEOUT_CODES:
        error = Error(Kind.DEADLINE, f"{endpoint} did not respond in time; the call may have taken effect")
    else:
        error = Error(Kind.TRANSPORT, f"the call to {endpoint} failed and may have taken effect: {code.name}: {text}")
    error.code, error.request_id = code, request.request_id
    error.retry_after = _pushback(trailers.get("grpc-retry-pushback-ms"))
    if error.reason and retry.HasField("retry_delay") and error.retry_after != math.inf:
        error.retry_after = max(0.0, retry.retry_delay.seconds + retry.retry_delay.nanos / 1e9)
    return error


def _details(
    encoded: str | bytes | None,
) -> tuple[error_details_pb2.ErrorInfo, error_details_pb2.RetryInfo, error_details_pb2.RequestInfo]:
    found = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo(), error_details_pb2.RequestInfo()
    try:
        for detail in status_pb2.Status.FromString(encoded if isinstance(encoded, bytes) else b"").details:
            for message in found:
                detail.Unpack(message)
    except DecodeError:
        # Without a reason the outcome counts as unknown, which is the safe reading of damaged details.
        found[0].Clear()
    return found


def _pushback(value: str | bytes | None) -> float | None:
    if value is None:
        return None
    # Under gRFC A6, a negative or non-numeric value forbids retrying.
    return float(value) / 1000 if value.isascii() and value.isdigit() else math.inf
