"""Decides whether and when to retry a failed attempt, without I/O. Times are in seconds."""

import enum

import grpc

from .errors import Error, Kind

ROUNDS = 4
# A put gets this many more once an attempt has had an unknown outcome. Their pauses outlast an election.
RESOLVE_ROUNDS = 3
BACKOFF_FIRST = 0.1
BACKOFF_MAX = 5.0
RETRY_AFTER_MAX = 20.0

# With these reasons nothing was done, and the same call may succeed later.
LATER_REASONS = frozenset(
    {
        "AUDIT_UNAVAILABLE",
        "CONCURRENT_MODIFICATION",
        "DRAINING",
        "IN_FLIGHT_LIMIT_EXCEEDED",
        "KEY_UNAVAILABLE",
        "NO_LEADER",
        "OVERLOADED",
        "STALE_VIEW",
        "STORAGE_FULL",
        "THROTTLED",
    }
)


class Repeat(enum.Enum):
    """When a call is safe to send again."""

    FREELY = enum.auto()
    """Even if its outcome is unknown. For reads, deletions, and changes with a `request_id`."""
    IF_REFUSED = enum.auto()
    """Only if it certainly had no effect. For puts, and changes without a `request_id`."""


def may_repeat(error: Error, repeat: Repeat) -> bool:
    """Whether another attempt is safe and could succeed."""
    if error.kind == Kind.UNREACHABLE or error.reason in LATER_REASONS:
        return True
    broke = error.kind == Kind.TRANSPORT and error.code == grpc.StatusCode.UNAVAILABLE
    unanswered = broke or error.kind == Kind.DEADLINE or error.reason in ("OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED")
    return unanswered and repeat == Repeat.FREELY


def may_reopen(error: Error) -> bool:
    """Whether a subscription goes on after this error. Proxies reset long streams with various codes."""
    transient = may_repeat(error, Repeat.FREELY) or _is_reset(error)
    return transient and (error.retry_after or 0) <= RETRY_AFTER_MAX


def pause(number: int, chance: float) -> float:
    """The pause after the round with this number, from 1. `chance` is random, from 0 to 1."""
    return _backoff(number) * (1 - chance / 2)


def wait(error: Error, repeat: Repeat, number: int, chance: float, *, resets: bool = False) -> float | None:
    """The wait before the next endpoint is tried in the round with this number, or None to give up.

    With `resets`, the call also goes on after its stream was reset.
    """
    if not (may_repeat(error, repeat) or (resets and _is_reset(error))):
        return None
    if error.retry_after is None:
        return pause(number, chance) if error.reason == "THROTTLED" else 0
    return error.retry_after + _backoff(number) * chance / 2 if error.retry_after <= RETRY_AFTER_MAX else None


def _is_reset(error: Error) -> bool:
    return error.kind == Kind.TRANSPORT and error.code in (grpc.StatusCode.UNKNOWN, grpc.StatusCode.INTERNAL)


def _backoff(number: int) -> float:
    return min(BACKOFF_FIRST * 2.0 ** min(number - 1, 16), BACKOFF_MAX)
