"""Checks `scripts/copy-dependencies` against the real cargo, whose folder layout has changed before."""

import json
import os
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]


def write_crate(folder, name, dependencies=""):
    (folder / "src").mkdir(parents=True)
    (folder / "src/lib.rs").write_text("")
    (folder / "build.rs").write_text('fn main() { println!("cargo::rerun-if-changed=build.rs"); }')
    package = f'[package]\nname = "{name}"\nversion = "0.1.0"\nedition = "2024"\n'
    (folder / "Cargo.toml").write_text(f"{package}[dependencies]\n{dependencies}")


def compiled_libraries(crate, build_folder):
    command = ["cargo", "build", "--offline", "--message-format=json", "--manifest-path", crate / "Cargo.toml"]
    environment = os.environ | {"CARGO_TARGET_DIR": str(build_folder)}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, check=True, timeout=600)
    messages = map(json.loads, done.stdout.splitlines())
    compiled = (it["target"] for it in messages if it["reason"] == "compiler-artifact" and not it["fresh"])
    return sorted(target["name"] for target in compiled if target["kind"] == ["lib"])


def test_a_new_build_folder_compiles_only_our_own_crates(tmp_path):
    write_crate(tmp_path / "other", "other")
    write_crate(tmp_path / "own", "bascule-own", 'other = { path = "../other" }')
    assert compiled_libraries(tmp_path / "own", tmp_path / "first") == ["bascule_own", "other"]
    subprocess.run([ROOT / "scripts/copy-dependencies", tmp_path / "first", tmp_path / "second"], check=True)
    assert compiled_libraries(tmp_path / "own", tmp_path / "second") == ["bascule_own"]
