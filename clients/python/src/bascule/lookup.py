"""Finds a context as the CLI does: by name or path, then the variable, the current context and the default file."""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from .context import Context, from_files, read_table, settings
from .errors import Error, Kind

VARIABLE = "BASCULE_CONTEXT"

_NAME = re.compile(r"[A-Za-z0-9_-]{1,64}")
_ADVICE = "pass the path of a context file to Client, or save one with `bascule context add`"


def find(given: str | os.PathLike[str] | None, environment: Mapping[str, str]) -> Context:
    """Raises an `Error` of the kind `CONTEXT`. A string without `.` or `/` is tried as a name, then as a path."""
    word = (environment.get(VARIABLE) or None) if given is None else given
    if isinstance(word, os.PathLike):
        return Context.load(word)
    if word is not None and not _NAME.fullmatch(word):
        return Context.load(_path(word, VARIABLE if given is None else "`context`"))
    folder = _folder(environment)
    saved = _Saved(folder)
    if word is not None:
        return Context.load(word) if word not in saved.entries and os.path.exists(word) else saved.load(word)
    if saved.current is not None:
        return saved.load(saved.current)
    if folder and os.path.exists(folder / "context.toml"):
        return Context.load(folder / "context.toml")
    looked = "neither is XDG_CONFIG_HOME or HOME"
    if folder:
        looked = f"{saved.file} names no current context, and {folder / 'context.toml'} does not exist"
    raise Error(Kind.CONTEXT, f"no context was found: {VARIABLE} is not set, {looked}; {_ADVICE}")


def _folder(environment: Mapping[str, str]) -> Path | None:
    if os.path.isabs(configuration := environment.get("XDG_CONFIG_HOME", "")):
        return Path(configuration, "bascule")
    return Path(home, ".config", "bascule") if (home := environment.get("HOME")) else None


def _path(word: str, origin: str) -> str:
    # The word is not shown, since it could be a private key.
    if not word or re.search(r"-----BEGIN|[\x00-\x1f]", word):
        raise Error(Kind.CONTEXT, f"{origin} must be the name or path of a context, but is empty or looks like content")
    return word if os.path.isfile(word) else re.sub(r"^(@|file://)", "", word)


class _Saved:
    """The contexts that `bascule context` has saved."""

    def __init__(self, folder: Path | None) -> None:
        self.file = (folder or Path()) / "contexts.toml"
        name = f"the contexts file {self.file}"
        # An unreadable file must not count as missing, or the default file could select another cluster.
        table = read_table(name, self.file) if folder and not _is_missing(self.file) else {}
        current, entries = table.pop("current", None), table.pop("context", {})
        if table or not isinstance(current, str | None) or not isinstance(entries, dict):
            raise Error(Kind.CONTEXT, f"{name} may only have the string `current` and tables like `[context.NAME]`")
        self.current: str | None = current
        self.entries: dict[str, object] = entries

    def load(self, name: str) -> Context:
        entry, where = self.entries.get(name), f"the context `{name}` of {self.file}"
        if not isinstance(entry, dict):
            known = ", ".join(sorted(self.entries)) or "none"
            raise Error(Kind.CONTEXT, f"there is no context `{name}` in {self.file}, which has: {known}; {_ADVICE}")
        if "file" not in entry:
            return from_files(where, *settings(where, self.file.parent, entry))
        if "role" in entry or not isinstance(entry["file"], str):
            raise Error(Kind.CONTEXT, f"{where} needs `file` to be a path, and cannot have `role` with it")
        return Context.load(self.file.parent / os.path.expanduser(entry["file"]))


def _is_missing(file: Path) -> bool:
    try:
        file.stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False
