"""Builds the entry of a put from plain values, and turns its result into an event id or an error."""

import json
import math
import re
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import TypedDict

from .errors import UNKNOWN_REASONS, Error, Kind
from .v1.events_pb2 import PutEventsRequestEntry, PutEventsResponse

PUT_MAX_ENTRIES = 10
# The entries of a put must stay below this together.
PUT_LIMIT_BYTES = 1024 * 1024
TIME_BYTES = 14

Detail = Mapping[str, object] | str
PutEvents = Callable[[list[PutEventsRequestEntry]], PutEventsResponse]

_SURROGATE = re.compile("[\ud800-\udfff]")


class PutOptions(TypedDict, total=False):
    """The optional arguments of `put`."""

    bus: str | None
    """The name or ARN of the bus. By default, `default`."""
    time: datetime | None
    """When it happened, with a time zone. By default, when the event is accepted."""
    resources: Iterable[str] | None
    """What the event is about."""
    ordering_key: str | None
    """Ordered targets get the events of a key in order."""
    client_token: str | None
    """Events with the same token are stored once."""


def build(
    source: str,
    detail_type: str,
    detail: Detail,
    *,
    bus: str | None = None,
    time: datetime | None = None,
    resources: Iterable[str] | None = None,
    ordering_key: str | None = None,
    client_token: str | None = None,
) -> PutEventsRequestEntry:
    """Raises `TypeError` or `ValueError` for what cannot be sent. The server checks the rest."""
    if isinstance(resources, str) or not isinstance(resources, Iterable | None):
        raise TypeError(f"resources must be a list of strings, but is {resources!r}")
    entry = PutEventsRequestEntry(
        source=text("source", source),
        detail_type=text("detail_type", detail_type),
        detail=text("detail", detail) if isinstance(detail, str) else _json(detail),
        resources=[text(f"resources[{at}]", it) for at, it in enumerate(resources or ())],
        event_bus_name="" if bus is None else text("bus", bus),
        ordering_key="" if ordering_key is None else text("ordering_key", ordering_key),
        client_token="" if client_token is None else text("client_token", client_token),
    )
    if time is not None:
        if not isinstance(time, datetime):
            raise TypeError(f"time must be a datetime, but is {time!r}")
        if time.utcoffset() is None:
            raise ValueError(f"time must have a time zone, but is {time}; use, for example, datetime.now(UTC)")
        entry.time.FromDatetime(time)
    counted = (entry.source, entry.detail_type, entry.detail, *entry.resources)
    size = sum(len(it.encode()) for it in counted) + (TIME_BYTES if time else 0)
    if size >= PUT_LIMIT_BYTES:
        raise ValueError(f"the event has {size} bytes, but must stay below {PUT_LIMIT_BYTES}; shorten its detail")
    return entry


def put(put_events: PutEvents, entries: list[PutEventsRequestEntry]) -> list[str | Error]:
    """Returns each entry's event id or error. Raises `Error` if the call fails as a whole."""
    try:
        results = put_events(entries).entries
    except Error as error:
        # A put raises another error than that of its lost attempt only once it knows that the attempt stored nothing.
        error.outcome_unknown = error.kind in (Kind.DEADLINE, Kind.TRANSPORT) or error.reason in UNKNOWN_REASONS
        raise
    return [Error(Kind.REFUSED, it.error_message, it.error_code) if it.error_code else it.event_id for it in results]


def put_one(put_events: PutEvents, entry: PutEventsRequestEntry) -> str:
    (result,) = put(put_events, [entry])
    if isinstance(result, Error):
        raise result
    return result


def text(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a string, but has the type {type(value).__name__}")
    if not value.isascii() and (found := _SURROGATE.search(value)):
        raise ValueError(f"{name} has the lone surrogate {found[0]!r}, which UTF-8 cannot encode")
    return value


def _json(detail: object) -> str:
    if not isinstance(detail, Mapping):
        raise TypeError(f"detail must be a dict or JSON text, but has the type {type(detail).__name__}")
    return json_text("detail", detail)


def json_text(name: str, value: object) -> str:
    try:
        _check(name, value)
        return json.dumps(value, ensure_ascii=False, separators=(",", ":"), default=dict)
    except RecursionError:
        raise ValueError(f"{name} contains itself, or is nested too deeply for Python") from None


def _check(path: str, value: object) -> None:
    """`json.dumps` would not say where the mistake is, and would turn other keys into strings."""
    if isinstance(value, str):
        text(path, value)
    elif isinstance(value, float):
        if not math.isfinite(value):
            raise ValueError(f"{path} is {value}, which JSON cannot express; use None or a string")
    elif value is None or isinstance(value, int):
        pass
    elif isinstance(value, list | tuple):
        for at, item in enumerate(value):
            _check(f"{path}[{at}]", item)
    elif isinstance(value, Mapping):
        for key, item in value.items():
            text(f"the key {key!r} of {path}", key)
            _check(f"{path}[{key!r}]", item)
    else:
        raise TypeError(f"{path} has the type {type(value).__name__}, which JSON cannot express; convert it first")
