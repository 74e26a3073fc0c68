"""Tests how plain values become an entry, and how its result becomes an id or an error."""

from datetime import UTC, date, datetime, timedelta, timezone
from types import MappingProxyType

import pytest

from bascule import Error, Kind, entries
from bascule.v1.events_pb2 import PutEventsRequestEntry, PutEventsResponse

CIRCLE = {}
CIRCLE["self"] = CIRCLE


def test_all_fields():
    time = datetime(1970, 1, 1, 2, 0, 7, tzinfo=timezone(timedelta(hours=2)))
    detail = {"text": "Grüße 🌍", "list": (1, 2.5, None, True), "map": MappingProxyType({})}
    built = entries.build("a", "b", detail, bus="c", time=time, resources=["d"], ordering_key="e", client_token="f")
    assert built == PutEventsRequestEntry(
        source="a",
        detail_type="b",
        detail='{"text":"Grüße 🌍","list":[1,2.5,null,true],"map":{}}',
        event_bus_name="c",
        time={"seconds": 7},
        resources=["d"],
        ordering_key="e",
        client_token="f",
    )


def test_text_is_sent_as_it_is():
    assert entries.build("a", "b", '{ "n": 1.0 }').detail == '{ "n": 1.0 }'


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"detail": {"a": [0, float("nan")]}}, "detail['a'][1] is nan"),
        ({"detail": {"a": float("-inf")}}, "detail['a'] is -inf"),
        ({"detail": {"a": {"b": b"SECRET"}}}, "detail['a']['b'] has the type bytes"),
        ({"detail": {"a": datetime.now(UTC)}}, "detail['a'] has the type datetime"),
        ({"detail": {1: 2}}, "the key 1 of detail"),
        ({"detail": {"a": "SECRET\ud800"}}, "detail['a'] has the lone surrogate"),
        ({"detail": CIRCLE}, "detail contains itself"),
        ({"detail": ["SECRET"]}, "detail must be a dict"),
        ({"detail": "é" * (entries.PUT_LIMIT_BYTES // 2 - 1)}, "has 1048576 bytes"),
        ({"time": datetime(2027, 1, 2)}, "time must have a time zone, but is 2027-01-02"),
        ({"time": date(2027, 1, 2)}, "time must be a datetime"),
        ({"resources": "arn"}, "resources must be a list"),
        ({"resources": ["arn", 1]}, "resources[1]"),
        ({"ordering_key": 0}, "ordering_key must be a string"),
        ({"source": None}, "source must be a string"),
    ],
)
def test_bad_input_is_named(change, expected):
    with pytest.raises((TypeError, ValueError)) as raised:
        entries.build(**{"source": "a", "detail_type": "b", "detail": {}} | change)
    assert expected in str(raised.value) and "SECRET" not in str(raised.value)


@pytest.mark.parametrize(
    ("code", "unknown"),
    [("ACCESS_DENIED", False), ("NO_LEADER", False), ("OUTCOME_UNKNOWN", True), ("DEADLINE_EXCEEDED", True)],
)
def test_a_failed_entry_raises(code, unknown):
    with pytest.raises(Error) as raised:
        entries.put_one(lambda _: PutEventsResponse(entries=[{"error_code": code}]), PutEventsRequestEntry())
    assert (raised.value.kind, raised.value.reason, raised.value.outcome_unknown) == (Kind.REFUSED, code, unknown)
