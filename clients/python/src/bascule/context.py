"""Reads a context file and the credentials that it names. Errors never quote content, which could be a private key."""

import os
import re
import ssl
import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from .errors import Error, Kind

CONTEXT_MAX_BYTES = 64 * 1024
PEM_MAX_BYTES = 1024 * 1024
FILE_KEYS = ("ca", "certificate", "key")

_ENDPOINT = re.compile(r"https://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(?::([0-9]{1,5}))?/?")
_PEM_BLOCK = re.compile(r"^-----BEGIN [A-Z0-9 ]+-----\n[A-Za-z0-9+/=\s]+-----END [A-Z0-9 ]+-----$", re.MULTILINE)
_KEY_MATERIAL = re.compile(r"-----BEGIN|[\x00-\x1f]|^[A-Za-z0-9+=][A-Za-z0-9+/=]{63,}$")


class Credentials(NamedTuple):
    """The content of the three PEM files."""

    ca: bytes
    certificate: bytes
    key: bytes


@dataclass(frozen=True)
class CredentialFiles:
    """The path for each of `FILE_KEYS`, and what errors call it."""

    paths: dict[str, Path]
    names: dict[str, str]

    def read(self, *, again: bool = False) -> Credentials:
        return Credentials(*(_pem(self.names[key], self.paths[key], again).encode() for key in FILE_KEYS))

    def check(self, found: Credentials) -> None:
        paths, names = self.paths, self.names
        _check_certificates(names["ca"], found.ca.decode())
        _check_certificates(names["certificate"], found.certificate.decode())
        try:
            # The empty password keeps OpenSSL from prompting for one.
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(paths["certificate"], paths["key"], lambda: b"")
        except OSError:
            problem = f"is not the unencrypted private key of {paths['certificate']}; use the key issued with it"
            raise _unusable(names["key"], problem) from None


@dataclass(frozen=True)
class Context:
    """A cluster's endpoints, as `https://host:port`, and the client's credentials in PEM."""

    endpoints: tuple[str, ...]
    ca: bytes = field(repr=False)
    certificate: bytes = field(repr=False)
    key: bytes = field(repr=False)
    _origin: tuple[CredentialFiles, Credentials] | None = field(default=None, repr=False, compare=False, kw_only=True)

    @staticmethod
    def load(path: str | os.PathLike[str]) -> Context:
        """Reads a context file, such as `basculed issue` writes. Raises an `Error` of the kind `CONTEXT`.

        A client with this context picks up renewed credentials from the files that it names.
        """
        file = Path(os.path.expanduser(path))
        return from_files(str(file), *parse(file, _text(f"the context file {file}", file, CONTEXT_MAX_BYTES)))


def from_files(where: str, endpoints: tuple[str, ...], paths: dict[str, Path]) -> Context:
    """Reads the credentials of the context that is defined in `where`."""
    names = {key: f"the file {paths[key]} (`{key}` in {where})" for key in FILE_KEYS}
    # The program may change its working directory before a renewal.
    files = CredentialFiles({key: path.absolute() for key, path in paths.items()}, names)
    found = files.read()
    files.check(found)
    return Context(endpoints, *found, _origin=(files, found))


def origin(context: Context) -> tuple[CredentialFiles, Credentials] | None:
    """The files of a context and what they held, unless its credentials were built or replaced in code."""
    loaded = context._origin
    return loaded if loaded and loaded[1] == (context.ca, context.certificate, context.key) else None


def address(endpoint: str) -> str | None:
    """Returns the `host:port` of an endpoint, or None if it is malformed."""
    found = _ENDPOINT.fullmatch(endpoint)
    port = int(found[2] or 443) if found else 0
    return f"{found[1]}:{port}" if found and 0 < port < 65536 else None


def parse(file: Path, text: str) -> tuple[tuple[str, ...], dict[str, Path]]:
    """Returns the endpoints in the text of a context file, and the path for each of `FILE_KEYS`."""
    name = f"the context file {file}"
    return settings(name, file.parent, _table(name, text))


def read_table(name: str, file: Path) -> dict[str, object]:
    """Reads a TOML file, which errors call `name`."""
    return _table(name, _text(name, file, CONTEXT_MAX_BYTES))


def _table(name: str, text: str) -> dict[str, object]:
    try:
        return tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        line = re.search(r"\(at line (\d+)", str(error))
        where = f" at line {line[1]}" if line else ""
        raise _unusable(name, f'is not valid TOML{where}; each line must be like `ca = "authority.pem"`') from None


def settings(name: str, folder: Path, table: dict[str, object]) -> tuple[tuple[str, ...], dict[str, Path]]:
    """Like `parse`, for the keys of one context. Its paths are relative to `folder`."""
    if table.get("role"):
        raise _unusable(name, "has `role`, which only the CLI supports; remove it, and pass a session token instead")
    for key in table.keys() - {"endpoint", "endpoints", "role", *FILE_KEYS}:
        shown = f"the unknown key `{key}`" if re.fullmatch(r"[\w-]{1,32}", key) else "an unknown key"
        raise _unusable(name, f"has {shown}; the keys are `endpoint`, `ca`, `certificate` and `key`")
    endpoints, paths = _endpoints(name, table), {}
    for key in FILE_KEYS:
        value = table.get(key)
        if not isinstance(value, str) or not value or _KEY_MATERIAL.search(value):
            raise _unusable(name, f"needs `{key}` to be the path of a PEM file")
        paths[key] = folder / (os.path.expanduser(value) if value.startswith("~/") else value)
    return endpoints, paths


def _endpoints(name: str, table: dict[str, object]) -> tuple[str, ...]:
    if "endpoint" in table and "endpoints" in table:
        raise _unusable(name, "has both `endpoint` and `endpoints`; keep one of them")
    value = table.get("endpoint", table.get("endpoints"))
    items = value.split(",") if isinstance(value, str) else value
    if not isinstance(items, list) or not items or not all(isinstance(it, str) and address(it.strip()) for it in items):
        raise _unusable(name, "needs `endpoint` to be one or more addresses of the form https://host:port")
    return tuple(item.strip() for item in items)


def _text(name: str, path: Path, max_bytes: int) -> str:
    try:
        with path.open("rb") as file:
            content = file.read(max_bytes + 1)
    except OSError as error:
        raise _unusable(name, f"cannot be read: {error.strerror}") from None
    if len(content) > max_bytes:
        raise _unusable(name, f"is larger than {max_bytes} bytes; check that it is the right file")
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError:
        # Raised below, because this exception holds the content and would become the new one's context.
        pass
    raise _unusable(name, "is not UTF-8 text; save it as UTF-8")


def _pem(name: str, path: Path, again: bool) -> str:
    # Reading a pipe again would block.
    if again and not os.path.isfile(path):
        raise _unusable(name, "is not a regular file")
    text = _text(name, path, PEM_MAX_BYTES)
    if again and text.count("-----BEGIN ") != text.count("-----END "):
        raise _unusable(name, "is half-written")
    lines = (line.strip() for line in text.splitlines())
    blocks = _PEM_BLOCK.findall("\n".join(lines))
    if not blocks:
        raise _unusable(name, "has no complete, unencrypted PEM block; check that it is the right file")
    return "\n".join(blocks) + "\n"


def _check_certificates(name: str, pem: str) -> None:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except ssl.SSLError, TypeError:
        raise _unusable(name, "has no valid certificate; check that it is the right file") from None


def _unusable(name: str, problem: str) -> Error:
    return Error(Kind.CONTEXT, f"{name} {problem}")
