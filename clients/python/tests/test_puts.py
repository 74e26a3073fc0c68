"""Tests how the results of a put's attempts are combined."""

import time

import grpc
import pytest

from bascule import Error, Kind, Repeat, errors, retry
from bascule.puts import EntriesRefused, Put
from bascule.v1.events_pb2 import PutEventsRequest, PutEventsResponse


def response(*codes):
    return PutEventsResponse(entries=[{"error_code": code} for code in codes])


def reply(words: str, resolved: bool = False) -> PutEventsResponse:
    """`ok` is a stored entry, `-` an empty result, `?` an unknown outcome, and any other word a reason."""
    short = {"ok": {"event_id": "id"}, "-": {}, "?": {"error_code": "OUTCOME_UNKNOWN"}}
    return PutEventsResponse(entries=[short.get(it, {"error_code": it}) for it in words.split()], resolved=resolved)


def outcomes(result: PutEventsResponse) -> list[tuple[str, str]]:
    return [(it.event_id, it.error_code) for it in result.entries]


def record(put: Put, result: PutEventsResponse) -> Error | None:
    try:
        put.record(result)
    except EntriesRefused as refusal:
        return refusal
    return None


def started(validate_only: bool = False) -> tuple[Put, str]:
    put = Put(PutEventsRequest(entries=[{"source": name} for name in "abc"], validate_only=validate_only))
    return put, put.remaining().attempt_id


def partly_written():
    put = Put(PutEventsRequest(entries=[{"source": name} for name in "abc"], min_control_index=7))
    with pytest.raises(EntriesRefused):
        put.record(response("", "NO_LEADER", "ENTRY_INVALID"))
    return put


def test_only_refused_entries_remain():
    request = partly_written().remaining()
    request.ClearField("attempt_id")
    assert request == PutEventsRequest(entries=[{"source": "b"}], min_control_index=7)


@pytest.mark.parametrize(
    ("outcome", "expected"),
    [
        (response(""), ""),
        (response(), "OUTCOME_UNKNOWN"),
        (EntriesRefused(Kind.REFUSED, "no", "NO_LEADER"), "NO_LEADER"),
        (Error(Kind.REFUSED, "no", "DRAINING"), "DRAINING"),
        (Error(Kind.UNREACHABLE, "no"), "NO_LEADER"),
        (Error(Kind.DEADLINE, "no"), "DEADLINE_EXCEEDED"),
        (Error(Kind.TRANSPORT, "no"), "OUTCOME_UNKNOWN"),
    ],
)
def test_a_later_attempt_changes_only_its_entries(outcome, expected):
    put = partly_written()
    result = put.finish(outcome if isinstance(outcome, Error) else record(put, outcome))
    assert [entry.error_code for entry in result.entries] == ["", expected, "ENTRY_INVALID"]
    assert result.failed_entry_count == 1 + bool(expected)


def test_an_error_for_all_entries_is_raised():
    with pytest.raises(Error, match="broken"):
        Put(PutEventsRequest(entries=[{}])).finish(Error(Kind.TRANSPORT, "broken"))


@pytest.mark.parametrize(
    ("first", "second", "resolved", "seconds", "again", "expected"),
    [
        ("? ? ?", "ok ok ok", True, 0, "", "ok ok ok"),
        ("? ? ?", "ok - -", True, 0, "bc", "ok NO_LEADER NO_LEADER"),
        ("ok ? THROTTLED", "- - -", True, 0, "bc", "ok NO_LEADER THROTTLED"),
        ("ENTRY_INVALID ? THROTTLED", "- ok -", True, 0, "c", "ENTRY_INVALID ok THROTTLED"),
        ("DRAINING ? THROTTLED", "- - -", False, 0, "a", "DRAINING ? THROTTLED"),
        ("DRAINING ? THROTTLED", "- - -", True, 91, "a", "DRAINING ? THROTTLED"),
        ("DRAINING ? THROTTLED", "-", True, 0, "a", "DRAINING ? THROTTLED"),
        ("? DRAINING THROTTLED", "- - -", False, 0, "", "? DRAINING THROTTLED"),
    ],
)
def test_resolving_decides_what_is_sent_again(
    monkeypatch: pytest.MonkeyPatch, first: str, second: str, resolved: bool, seconds: int, again: str, expected: str
) -> None:
    monkeypatch.setattr(time, "monotonic", lambda: 0)
    put, attempt = started()
    assert record(put, reply(first))
    asked = put.remaining()
    assert (asked.attempt_id, asked.resolve, asked.validate_only, len(asked.entries)) == (attempt, True, True, 3)
    monkeypatch.setattr(time, "monotonic", lambda: seconds)
    refusal = record(put, reply(second, resolved))
    rest = put.remaining()
    assert ("".join(it.source for it in rest.entries), bool(refusal)) == (again, bool(again))
    assert not (rest.resolve or rest.validate_only or rest.attempt_id == attempt)
    assert outcomes(put.finish(refusal)) == outcomes(reply(expected))


def test_a_failure_to_resolve_changes_no_result() -> None:
    put, _ = started()
    record(put, reply("ok ? THROTTLED"))
    put.record_failure(failure := Error(Kind.DEADLINE, "no"))
    assert put.remaining().resolve
    assert outcomes(put.finish(failure)) == outcomes(reply("ok ? THROTTLED"))


@pytest.mark.parametrize("code", [grpc.StatusCode.INTERNAL, grpc.StatusCode.UNKNOWN])
def test_a_reset_is_resolved(code: grpc.StatusCode) -> None:
    reset = errors.from_status("a", code, "reset", {})
    assert retry.wait(reset, Repeat.FREELY, 1, 0, resets=True) == 0
    put, _ = started()
    put.record_failure(reset)
    assert put.remaining().resolve
    with pytest.raises(Error, match="reset"):
        put.finish(Error(Kind.UNREACHABLE, "no"))


def test_a_dry_run_is_not_resolved() -> None:
    put, attempt = started(validate_only=True)
    put.record_failure(Error(Kind.DEADLINE, "no"))
    assert (attempt, put.remaining().resolve) == ("", False)
