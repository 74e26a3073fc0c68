"""Tests which context is selected."""

from pathlib import Path

import pytest

from bascule import Context, Error, Kind, lookup

INLINE = '[context.b]\nendpoint = "https://b:1"\nca = "ca.pem"\ncertificate = "b.pem"\nkey = "b.key"\n'
SAVED = f'current = "a"\n[context.a]\nfile = "a.toml"\n{INLINE}'
FOLDER = ".config/bascule"


@pytest.fixture
def find(tmp_path, monkeypatch):
    """Returns the selected context file, or the key file of a saved context, below the home folder."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(Context, "load", lambda path: Path(path).absolute())
    monkeypatch.setattr(lookup, "from_files", lambda where, endpoints, paths: paths["key"])

    def find(files, given=None, **variables):
        for name, text in files.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_text(text)
        variables = {name: value.replace("~", str(tmp_path)) for name, value in ({"HOME": "~"} | variables).items()}
        return str(lookup.find(given, variables).relative_to(tmp_path))

    return find


@pytest.mark.parametrize(
    ("saved", "given", "variables", "expected"),
    [
        (SAVED, None, {}, f"{FOLDER}/a.toml"),
        (SAVED, None, {"BASCULE_CONTEXT": ""}, f"{FOLDER}/a.toml"),
        (SAVED, None, {"BASCULE_CONTEXT": "b"}, f"{FOLDER}/b.key"),
        (SAVED, None, {"BASCULE_CONTEXT": "c"}, "c"),
        (SAVED, None, {"BASCULE_CONTEXT": "./b"}, "b"),
        (SAVED, None, {"BASCULE_CONTEXT": "@x.toml"}, "x.toml"),
        (SAVED, "a", {"BASCULE_CONTEXT": "b"}, f"{FOLDER}/a.toml"),
        (SAVED, Path("b"), {}, "b"),
        (SAVED, None, {"XDG_CONFIG_HOME": "~/xdg"}, "xdg/bascule/context.toml"),
        (SAVED, None, {"XDG_CONFIG_HOME": "xdg"}, f"{FOLDER}/a.toml"),
        (INLINE, None, {}, f"{FOLDER}/context.toml"),
    ],
)
def test_the_order(find, saved, given, variables, expected):
    files = dict.fromkeys(["b", "c", f"{FOLDER}/context.toml", "xdg/bascule/context.toml"], "")
    assert find(files | {f"{FOLDER}/contexts.toml": saved}, given, **variables) == expected


@pytest.mark.parametrize(
    ("saved", "variables", "expected"),
    [
        ("", {}, ["BASCULE_CONTEXT", "contexts.toml", "context.toml", "bascule context add"]),
        ("", {"HOME": ""}, ["XDG_CONFIG_HOME or HOME"]),
        (SAVED, {"BASCULE_CONTEXT": "prod"}, ["`prod`", "a, b"]),
        (SAVED, {"BASCULE_CONTEXT": "-----BEGIN SECRET"}, ["BASCULE_CONTEXT"]),
        (SAVED + 'role = "deploy"', {"BASCULE_CONTEXT": "b"}, ["`b`", "`role`"]),
        (SAVED.replace("file", 'role = "deploy"\nfile'), {}, ["`a`", "`role`"]),
        ('current = "gone"', {}, ["`gone`"]),
        ('curent = "a"', {}, ["`current`"]),
        ("SECRET", {}, ["contexts.toml", "TOML"]),
    ],
)
def test_errors_say_where_and_what(find, saved, variables, expected):
    with pytest.raises(Error) as raised:
        find({f"{FOLDER}/contexts.toml": saved}, **variables)
    assert raised.value.kind == Kind.CONTEXT and "SECRET" not in str(raised.value)
    assert all(it in str(raised.value) for it in expected), raised.value
