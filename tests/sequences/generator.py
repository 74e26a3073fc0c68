"""Builds a random request for any operation, from its descriptor and the table of fields."""

from collections.abc import Iterator
from functools import cache
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor, MethodDescriptor

from client import Json
from fields import ALWAYS, BY_TYPE, ON_PURPOSE, SELDOM, SOMETIMES, UNSAFE, Values
from pools import Draw

Path = tuple[str, ...]
OPTIONAL = 0.2
# For each key: the chance that the field is set, and its values.
ROWS: dict[str, tuple[float, Values]] = {
    key: (chance, values)
    for chance, table in [(1.0, ALWAYS), (OPTIONAL, SOMETIMES), (0.0, dict.fromkeys(SELDOM + UNSAFE) | ON_PURPOSE)]
    for keys, values in table.items()
    for key in keys.split()
} | {"validate_only": (0.05, [True]), "omit_event": (0.5, [True])}


@cache
def _row(method: MethodDescriptor, field: FieldDescriptor) -> tuple[float, Values]:
    scopes = method.name, field.containing_type.name, method.containing_service.name
    for key in [*(f"{scope}.{field.name}" for scope in scopes), field.name]:
        if key in ROWS:
            return ROWS[key]
    is_number = field.cpp_type not in (
        field.CPPTYPE_STRING,
        field.CPPTYPE_BOOL,
        field.CPPTYPE_ENUM,
        field.CPPTYPE_MESSAGE,
    )
    return (0.0 if is_number else OPTIONAL), BY_TYPE


def unknown_fields(method: MethodDescriptor, message: Descriptor) -> Iterator[str]:
    """The fields of `message` that need a row in `fields.py`."""
    for field in message.fields:
        chance, values = _row(method, field)
        if chance and values is BY_TYPE:
            if field.message_type:
                yield from unknown_fields(method, field.message_type)
            elif field.cpp_type == field.CPPTYPE_STRING:
                yield field.full_name


def _parts(method: MethodDescriptor, field: FieldDescriptor) -> Descriptor | None:
    """The message whose fields are generated for `field`. Those of a map or a time are not."""
    inner = field.message_type
    is_ours = inner and inner.full_name.startswith("bascule.") and not inner.GetOptions().map_entry
    return inner if is_ours and _row(method, field)[1] is BY_TYPE else None


def paths(method: MethodDescriptor, message: Descriptor) -> Iterator[Path]:
    """Every field of a request that is safe to set, also inside others."""
    unsafe = {key for keys in UNSAFE for key in keys.split()}
    for field in message.fields:
        if not unsafe & {field.name, f"{message.name}.{field.name}", f"{method.name}.{field.name}"}:
            yield (field.name,)
            if inner := _parts(method, field):
                yield from ((field.name, *path) for path in paths(method, inner))


def is_set(request: Any, path: Path) -> bool:
    items = request if isinstance(request, list) else [request]
    return not path or any(path[0] in (item or ()) and is_set(item[path[0]], path[1:]) for item in items)


def generate(method: MethodDescriptor, message: Descriptor, draw: Draw, wanted: Path = ()) -> Json:
    """The field at the path `wanted` is always set. An update then changes nothing else."""
    chances = {field: _row(method, field)[0] for field in message.fields}
    if method.name.startswith("Update") and message is method.input_type:
        # An update that names one field shows whether the stored values of the others are checked.
        changeable = [field for field in chances if chances[field] and (field.has_presence or field.is_repeated)]
        weights = [chances[field] for field in changeable]
        changed = draw.random.choices(changeable, weights, k=draw.random.choice([1, 1, 2, 4])) if changeable else []
        chances |= {field: float(field in changed and not wanted) for field in changeable}
    for oneof in message.oneofs:
        if len(oneof.fields) > 1:
            chosen = draw.random.choice([field for field in oneof.fields if _row(method, field)[0]])
            chosen = next((field for field in oneof.fields if (field.name,) == wanted[:1]), chosen)
            chances |= {field: float(field is chosen) for field in oneof.fields}
    request = {}
    for field, chance in chances.items():
        is_wanted = (field.name,) == wanted[:1]
        if draw.random.random() < chance or is_wanted:
            value = _value(method, field, draw, wanted[1:] if is_wanted else ())
            is_map = field.message_type and field.message_type.GetOptions().map_entry
            request[field.name] = [value] if field.is_repeated and not is_map else value
    return request


def _value(method: MethodDescriptor, field: FieldDescriptor, draw: Draw, wanted: Path) -> Any:
    values = _row(method, field)[1]
    draw.current_field = field.full_name
    if values is not None:
        return values(draw) if callable(values) else draw.random.choice(values)
    if inner := _parts(method, field):
        return generate(method, inner, draw, wanted)
    if field.message_type:
        return {"main": draw.text} if field.message_type.GetOptions().map_entry else draw.pools.start_time
    if field.enum_type:
        return draw.random.choice([value.name for value in field.enum_type.values if value.number])
    if field.cpp_type != field.CPPTYPE_BOOL:
        # Such a field is set only on purpose. Every other text field needs a row.
        return {field.TYPE_STRING: draw.text, field.TYPE_BYTES: "AQ=="}.get(field.type, 1)
    return not field.has_presence or draw.random.random() < 0.5
