"""Verifies C2SP signed notes with Ed25519. Every failure is a ValueError."""

import base64
import re
from functools import lru_cache
from hashlib import sha256

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey


def decode_base64(text):
    data = base64.b64decode(text, validate=True)
    if base64.b64encode(data).decode() != text:
        raise ValueError("base64 is not canonical")
    return data


def parse_key(line):
    name, stated_id, encoded = line.strip().split("+", 2)
    key = decode_base64(encoded)
    key_id = sha256(name.encode() + b"\n" + key).digest()[:4]
    if key[:1] != b"\x01" or key_id.hex() != stated_id:
        raise ValueError("not an Ed25519 verifier key")
    return name, key_id, Ed25519PublicKey.from_public_bytes(key[1:])


def parse_signature(line):
    match = re.fullmatch(r"\u2014 ([^\s+]+) (\S+)", line)
    if not match or len(data := decode_base64(match[2])) < 5:
        raise ValueError("malformed signature line")
    return (match[1], data[:4]), data[4:]


@lru_cache(maxsize=256)
def open_note(note, key_line):
    """Returns the lines of the text. Signatures of other keys are ignored."""
    name, key_id, key = parse_key(key_line)
    if re.search(rb"[\x00-\x09\x0b-\x1f]", note) or not note.endswith(b"\n"):
        raise ValueError("malformed note")
    text, lines = note[:-1].decode().rsplit("\n\n", 1)
    signatures = [data for signer, data in map(parse_signature, lines.split("\n")) if signer == (name, key_id)]
    if not signatures:
        raise ValueError("the key has not signed this note")
    try:
        for signature in signatures:
            key.verify(signature, text.encode() + b"\n")
    except InvalidSignature as error:
        raise ValueError("wrong signature") from error
    return tuple(text.split("\n"))
