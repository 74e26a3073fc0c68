"""Tests what is reported for a handler's error, and the delays of a backoff."""

import math
import pickle
from datetime import timedelta

import pytest

from bascule import Backoff, GiveUp, RetryAfter
from bascule.failures import Failure, failure_of


class Unprintable(Exception):
    def __str__(self):
        raise RuntimeError


@pytest.mark.parametrize(
    ("error", "backoff", "expected"),
    [
        (KeyError("id"), None, Failure("KeyError: 'id'")),
        (TimeoutError(), 2.1, Failure("TimeoutError", 3)),
        (TimeoutError(), 1e9, Failure("TimeoutError", 43_200)),
        (Unprintable(), None, Failure("Unprintable")),
        (OSError("a\udc80b"), None, Failure("OSError: a?b")),
        (RetryAfter(0.001, "busy"), 60, Failure("busy", 1)),
        (RetryAfter(timedelta(minutes=2)), None, Failure("the handler asked for a retry", 120)),
        (RetryAfter(-5, "late"), 60, Failure("late", 0)),
        (RetryAfter(math.inf, "far"), None, Failure("far", 43_200)),
        (GiveUp("😀" * 2000), 60, Failure("😀" * 1024, give_up=True)),
        (GiveUp(), None, Failure("the handler gave up", give_up=True)),
        (ExceptionGroup("tasks", [GiveUp("bad")]), 60, Failure("bad", give_up=True)),
        (ExceptionGroup("tasks", [GiveUp(), OSError()]), 1, Failure("ExceptionGroup: tasks (2 sub-exceptions)", 1)),
    ],
)
def test_what_is_reported(error, backoff, expected):
    assert failure_of(error, backoff) == expected


@pytest.mark.parametrize(("count", "longest"), [(0, 1), (1, 1), (2, 2), (5, 16), (10, 512), (11, 900), (2**32, 900)])
def test_a_backoff_doubles_up_to_its_maximum(count, longest):
    assert [Backoff().delay(count, chance) for chance in (0, 0.5, 1)] == [longest, longest * 0.75, longest / 2]


@pytest.mark.parametrize(
    ("build", "error", "text"),
    [
        (lambda: RetryAfter("busy"), TypeError, "delay must be a number of seconds or a timedelta.*str"),
        (lambda: RetryAfter(math.nan), ValueError, "delay .* nan"),
        (lambda: Backoff(0), ValueError, "initial=0"),
        (lambda: Backoff(10, timedelta(seconds=5)), ValueError, "initial=10, maximum=5"),
        (lambda: Backoff(1, math.inf), ValueError, "maximum=inf"),
    ],
)
def test_a_bad_time_is_refused(build, error, text):
    with pytest.raises(error, match=text):
        build()


@pytest.mark.parametrize("error", [RetryAfter(5, "busy"), GiveUp("bad")])
def test_the_exceptions_can_come_from_another_process(error):
    assert failure_of(pickle.loads(pickle.dumps(error))) == failure_of(error)
