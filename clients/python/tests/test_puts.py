"""Tests how the results of a put's attempts are combined."""

import pytest

from bascule import Error, Kind
from bascule.puts import EntriesRefused, Put
from bascule.v1.events_pb2 import PutEventsRequest, PutEventsResponse


def response(*codes):
    return PutEventsResponse(entries=[{"error_code": code} for code in codes])


def partly_written():
    put = Put(PutEventsRequest(entries=[{"source": name} for name in "abc"], min_control_index=7))
    with pytest.raises(EntriesRefused):
        put.record(response("", "NO_LEADER", "OUTCOME_UNKNOWN"))
    return put


def test_only_refused_entries_remain():
    assert partly_written().remaining() == PutEventsRequest(entries=[{"source": "b"}], min_control_index=7)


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
    result = put.finish(outcome if isinstance(outcome, Error) else put.record(outcome))
    assert [entry.error_code for entry in result.entries] == ["", expected, "OUTCOME_UNKNOWN"]
    assert result.failed_entry_count == 1 + bool(expected)


def test_an_error_for_all_entries_is_raised():
    with pytest.raises(Error, match="broken"):
        Put(PutEventsRequest(entries=[{}])).finish(Error(Kind.TRANSPORT, "broken"))
