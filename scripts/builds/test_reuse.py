"""Checks `reuse.py` against the real cargo, whose files have changed before."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = Path(__file__).with_name("reuse.py")
ROOT = SCRIPT.parents[2]
BOTH = ["bascule_base", "bascule_top"]
SOURCES = {
    "Cargo.toml": '[workspace]\nmembers = ["base", "top"]\nresolver = "3"\n',
    "base/build.rs": 'fn main() { println!("cargo::rerun-if-changed=../proto"); }',
    "base/src/lib.rs": "",
    "top/src/lib.rs": 'pub const PAGE: &str = include_str!("../../docs/page.md");',
    "proto/one": "1",
    "proto/two": "2",
    "docs/page.md": "text",
    "README.md": "text",
}


def manifest(name, dependencies=""):
    return f'[package]\nname = "{name}"\nversion = "0.1.0"\nedition = "2024"\n[dependencies]\n{dependencies}'


def write(folder, files):
    """A text of None deletes the file."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).unlink() if text is None else (folder / name).write_text(text)


class Clone:
    def __init__(self, folder, changes):
        self.folder, self.build = folder, folder.with_suffix(".build")
        other = folder.parent / "other"
        if not other.exists():
            write(other, {"Cargo.toml": manifest("other"), "src/lib.rs": ""})
        write(folder, SOURCES)
        write(folder / "base", {"Cargo.toml": manifest("bascule-base", f'other = {{ path = "{other}" }}')})
        write(folder / "top", {"Cargo.toml": manifest("bascule-top", 'bascule-base = { path = "../base" }')})
        write(folder, changes)
        shutil.copy(ROOT / "rust-toolchain.toml", folder)
        subprocess.run(["git", "init", "--quiet"], cwd=folder, check=True)

    def reuse(self, *words):
        subprocess.run([sys.executable, "-B", SCRIPT, *words], cwd=self.folder, check=True)

    def compile(self):
        """Returns the libraries that cargo had to compile."""
        command = ["cargo", "check", "--offline", "--message-format=json"]
        environment = os.environ | {"CARGO_TARGET_DIR": str(self.build)}
        done = subprocess.run(command, cwd=self.folder, env=environment, capture_output=True, check=True, timeout=600)
        messages = map(json.loads, done.stdout.splitlines())
        compiled = (it["target"] for it in messages if it["reason"] == "compiler-artifact" and not it["fresh"])
        return sorted(target["name"] for target in compiled if target["kind"] == ["lib"])


@pytest.mark.parametrize("is_older", [False, True])
@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"README.md": "new"}, []),
        ({"top/src/lib.rs": SOURCES["top/src/lib.rs"] + " // new"}, ["bascule_top"]),
        ({"docs/page.md": "new"}, ["bascule_top"]),
        ({"base/src/lib.rs": "// new"}, BOTH),
        ({"proto/one": "new"}, BOTH),
        ({"proto/two": None}, BOTH),
    ],
)
def test_a_clone_compiles_only_what_differs(tmp_path, changes, expected, is_older):
    first = Clone(tmp_path / "first", {})
    older = Clone(tmp_path / "an-older-one", changes) if is_older else None
    assert first.compile() == [*BOTH, "other"]
    first.reuse("record", first.build)
    second = older or Clone(tmp_path / "a-newer-one", changes)
    second.reuse("copy", first.build, second.build)
    assert second.compile() == expected
    write(first.folder, {"docs/page.md": "edited in the first clone"})
    assert second.compile() == []
    write(second.folder, {"docs/page.md": "edited in the second clone"})
    assert second.compile() == ["bascule_top"]


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"top/src/lib.rs": 'pub const FOLDER: &str = env!("CARGO_MANIFEST_DIR");'}, ["bascule_top"]),
        (
            {
                "base/build.rs": """fn main() {
                    println!("cargo::rerun-if-changed={}/../proto", std::env::current_dir().unwrap().display());
                }"""
            },
            BOTH,
        ),
    ],
)
def test_what_has_the_path_of_its_clone_is_compiled_again(tmp_path, files, expected):
    first, second = Clone(tmp_path / "first", files), Clone(tmp_path / "second", files)
    first.compile()
    first.reuse("record", first.build)
    second.reuse("copy", first.build, second.build)
    assert second.compile() == expected


@pytest.mark.parametrize(("has_record", "expected"), [(False, BOTH), (True, ["bascule_top"])])
def test_what_was_built_after_the_last_record_is_compiled_again(tmp_path, has_record, expected):
    first, second = Clone(tmp_path / "first", {}), Clone(tmp_path / "second", {})
    first.compile()
    if has_record:
        first.reuse("record", first.build)
    write(first.folder, {"top/src/lib.rs": "// only in the first clone"})
    first.compile()
    second.reuse("copy", first.build, second.build)
    assert second.compile() == expected


def test_what_was_outdated_in_the_first_clone_stays_outdated(tmp_path):
    edit = {"docs/page.md": "new"}
    first, second = Clone(tmp_path / "first", {}), Clone(tmp_path / "second", edit)
    first.compile()
    write(first.folder, edit)
    first.reuse("record", first.build)
    second.reuse("copy", first.build, second.build)
    assert second.compile() == ["bascule_top"]


def test_another_build_folder_of_the_clone_still_sees_an_edit(tmp_path):
    edit = {"docs/page.md": "new"}
    first, second = Clone(tmp_path / "first", edit), Clone(tmp_path / "second", {})
    first.compile()
    first.reuse("record", first.build)
    second.compile()
    write(second.folder, edit)
    second.reuse("copy", first.build, tmp_path / "copy")
    assert "bascule_top" in second.compile()


def test_a_copy_can_be_copied_and_an_archive_gets_only_the_dependencies(tmp_path):
    first, second, third, archive = (Clone(tmp_path / name, {}) for name in ["first", "second", "third", "archive"])
    first.compile()
    first.reuse("record", first.build)
    second.reuse("copy", first.build, second.build)
    third.reuse("copy", second.build, third.build)
    assert third.compile() == []
    shutil.rmtree(archive.folder / ".git")
    archive.reuse("copy", first.build, archive.build)
    assert archive.compile() == BOTH
