"""What a handler can say about a message that it cannot process, and what is then reported. Times are in seconds."""

import math
from dataclasses import dataclass
from datetime import timedelta

from .inbox import VISIBILITY_MAX

ERROR_MAX_CHARS = 1024

Delay = float | timedelta


class RetryAfter(Exception):
    """Raise it in a handler to get the message again after `delay`, in seconds or as a `timedelta`.

    The delay is rounded up to whole seconds, and is at most 12 hours. The message keeps `reason` as its last error.
    """

    def __init__(self, delay: Delay, reason: str = "") -> None:
        super().__init__(delay, reason)
        self.delay = _seconds("delay", delay)
        self.reason = reason

    def __str__(self) -> str:
        return str(self.reason) or "the handler asked for a retry"


class GiveUp(Exception):
    """Raise it in a handler to move the message to the dead-letter queue now. Without such a queue, it comes again.

    The message keeps `reason` as its last error.
    """

    def __init__(self, reason: str = "") -> None:
        super().__init__(reason)
        self.reason = reason

    def __str__(self) -> str:
        return str(self.reason) or "the handler gave up"


class Backoff:
    """Delays a failed message by `initial`, and twice as long after each further receive, up to `maximum`.

    Each delay is shortened by up to half at random, so that messages that failed together do not return together.
    """

    def __init__(self, initial: Delay = 1, maximum: Delay = 900) -> None:
        self.initial, self.maximum = _seconds("initial", initial), _seconds("maximum", maximum)
        if not 0 < self.initial <= self.maximum < math.inf:
            raise ValueError(f"initial must be above 0 and at most a finite maximum, but they are {self}")

    def delay(self, receive_count: int, chance: float) -> float:
        """The delay after the receive with this number, from 1. `chance` is random, from 0 to 1."""
        doublings = min(max(receive_count - 1, 0), 64)
        return min(self.maximum, self.initial * 2.0**doublings) * (1 - chance / 2)

    def __repr__(self) -> str:
        return f"Backoff(initial={self.initial}, maximum={self.maximum})"


@dataclass(frozen=True)
class Failure:
    """What FailMessage is told."""

    error: str
    delay: int | None = None
    give_up: bool = False


def failure_of(error: BaseException, backoff: float | None = None) -> Failure:
    """`backoff` is the delay for an error that does not say what happens next."""
    # A task group wraps what its tasks raise.
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    if isinstance(error, RetryAfter):
        return Failure(_fit(_message(error)), _whole(error.delay))
    if isinstance(error, GiveUp):
        return Failure(_fit(_message(error)), give_up=True)
    text = ": ".join(filter(None, (type(error).__name__, _message(error))))
    return Failure(_fit(text), None if backoff is None else _whole(backoff))


def _seconds(name: str, value: object) -> float:
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, but has the type {type(value).__name__}")
    if math.isnan(value):
        raise ValueError(f"{name} must be a number of seconds, but is {value}")
    return value


def _whole(delay: float) -> int:
    """A negative delay, such as the time left until a past moment, means now."""
    return math.ceil(min(max(delay, 0), VISIBILITY_MAX))


def _message(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        # A broken `__str__` must not stop the consumer.
        return ""


def _fit(text: str) -> str:
    """Protobuf refuses lone surrogates, which Python uses for the undecodable bytes of a file name."""
    return text[:ERROR_MAX_CHARS].encode(errors="replace").decode()
