"""Checks the files of a release and what its build refuses, and routes an event with the tar archive's programs."""

import json
import os
import shutil
import socket
import subprocess
import tempfile
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from containers import Image
from support import (
    MACHINES,
    NATIVE,
    TREE,
    ReleaseFile,
    Word,
    add_route,
    expect_event,
    put_event,
    run,
    succeeds,
    tool,
    wait_for,
)

BUILD, CHECKSUMS = TREE / "deploy/release/build", TREE / "deploy/release/checksums"
# Here and below, V stands for the version.
CLIENTS = {
    "bascule_client-V-py3-none-any.whl",
    "bascule-go-V.tar.gz",
    "bascule-java-V.tar.gz",
    "bascule-client-V.tgz",
    "bascule-rust-V.tar.gz",
}
ELF_MACHINES = {"amd64": 62, "arm64": 183}
KEY = "release@bascule.invalid"


def test_the_release_has_all_files(release: Path, architectures: list[str]) -> None:
    version = run(TREE / "deploy/release/version").strip()
    names = {path.name.replace(version, "V") for path in release.iterdir()}
    expected = {"bascule-V.tgz", "bascule-V-manual.tar.gz", "bascule-V.cdx.json", "compose.yaml", "SHA256SUMS"}
    for architecture in architectures:
        expected |= {f"bascule-V-linux-{architecture}.{kind}" for kind in ("tar.gz", "oci.tar")}
        expected.add(f"bascule_V-1_{architecture}.deb")
        expected.add(f"bascule_emulator-V-py3-none-manylinux_2_36_{MACHINES[architecture]}.whl")
    if len(architectures) > 1:
        expected.add("bascule-V.oci.tar")
    assert names - {"SHA256SUMS.asc", "bascule-cli-V-macos-arm64.tar.gz"} in (expected, expected | CLIENTS)


def test_the_checksums_cover_every_file(release: Path) -> None:
    checked = {line.removesuffix(": OK") for line in run("sha256sum", "-c", "SHA256SUMS", cwd=release).splitlines()}
    assert checked == {path.name for path in release.iterdir()} - {"SHA256SUMS", "SHA256SUMS.asc"}


def test_each_package_is_for_its_architecture(
    release_file: ReleaseFile, architectures: list[str], tmp_path: Path
) -> None:
    for architecture in architectures:
        package, root = release_file(f"*_{architecture}.deb"), tmp_path / architecture
        assert run("dpkg-deb", "--field", package, "Architecture") == f"{architecture}\n"
        depends = run("dpkg-deb", "--field", package, "Depends")
        assert "libc6 (>= 2.36)" in depends and "libstdc++6 (>= " in depends
        assert ":" not in depends and "cross" not in depends
        run("dpkg-deb", "--extract", package, root)
        assert (root / "usr/share/man/man1/bascule.1.gz").is_file()
        with zipfile.ZipFile(release_file(f"*_{MACHINES[architecture]}.whl")) as wheel:
            for name in ("basculed", "bascule"):
                program = (root / "usr/bin" / name).read_bytes()
                assert program[18] == ELF_MACHINES[architecture]
                assert ".symtab" not in run("readelf", "--sections", root / "usr/bin" / name)
                assert [wheel.read(path) == program for path in wheel.namelist() if path.endswith(f"/{name}")] == [True]


def test_the_rust_client_can_be_unpacked_in_an_application(tmp_path: Path) -> None:
    run(TREE / "clients/run", "package", tmp_path, "rust")
    run("tar", "--extract", "--file", *tmp_path.glob("bascule-rust-*.tar.gz"), cwd=tmp_path)
    (tmp_path / "Cargo.toml").write_text('[workspace]\nresolver = "3"\nmembers = ["bascule-rust/crates/api"]\n')

    def dependencies(workspace: Path) -> dict[str, list[object]]:
        command = (
            "metadata",
            "--no-deps",
            "--offline",
            "--format-version=1",
            "--manifest-path",
            workspace / "Cargo.toml",
        )
        return {
            package["name"]: [it | {"path": None} for it in package["dependencies"] if it["kind"] != "dev"]
            for package in json.loads(run(tool("cargo"), *command, cwd=TREE))["packages"]
        }

    packaged, original = dependencies(tmp_path), dependencies(TREE)
    assert packaged == {name: original[name] for name in ("bascule-api", "bascule-model")}


@pytest.fixture
def keyring(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    # The path of the agent's socket must be short.
    with tempfile.TemporaryDirectory() as home:
        monkeypatch.setenv("GNUPGHOME", home)
        run(tool("gpg"), "--batch", "--passphrase=", "--quick-generate-key", KEY, "ed25519", "sign")
        yield
        run("gpgconf", "--kill", "gpg-agent")


@pytest.mark.usefixtures("keyring")
def test_the_signature_covers_files_that_are_added(tmp_path: Path) -> None:
    verify = ("gpg", "--verify", tmp_path / "SHA256SUMS.asc", tmp_path / "SHA256SUMS")
    for name in ("first", "second"):
        (tmp_path / name).write_text(name)
        run(CHECKSUMS, tmp_path, KEY)
        run(*verify)
    assert run("sha256sum", "--check", "SHA256SUMS", cwd=tmp_path) == "first: OK\nsecond: OK\n"
    (tmp_path / "SHA256SUMS").write_text("changed")
    run(*verify, code=1)


@pytest.mark.usefixtures("keyring")
def test_unsigned_checksums_are_reported_and_keep_no_old_signature(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for key, code, message in [((), 0, "NOT signed"), (("other@bascule.invalid",), 1, "cannot sign")]:
        run(CHECKSUMS, tmp_path, KEY)
        done = subprocess.run([CHECKSUMS, tmp_path, *key], capture_output=True, text=True, timeout=120)
        assert done.returncode == code and message in done.stderr
        assert not (tmp_path / "SHA256SUMS.asc").exists()


def test_the_manual_is_a_site_with_search(release_file: ReleaseFile) -> None:
    names = [name.partition("/")[2] for name in run("tar", "-tf", release_file("*-manual.tar.gz")).splitlines()]
    assert {"index.html", "troubleshooting.html", "reference/calls/index.html", "images/cluster.svg"} <= set(names)
    assert any(name.startswith("searchindex") for name in names)


def test_the_bill_of_materials_lists_the_programs(release_file: ReleaseFile) -> None:
    components = json.loads(release_file("*.cdx.json").read_text())["components"]
    assert {"bascule-cli", "bascule-daemon"} <= {component["name"] for component in components}


def refusal(folder: Path, *words: Word, code: int = 1) -> str:
    message = run(BUILD, "--out", folder / "out", *words, code=code)
    assert not list(folder.glob("out/*"))
    return message


def test_a_build_refuses_wrong_options(release: Path, image: Image, tmp_path: Path) -> None:
    programs = ("--programs", image.root / "usr/bin")
    assert "is not empty" in refusal(tmp_path, *programs, "--out", release)
    assert f"two folders have programs for {NATIVE}" in refusal(tmp_path, *programs, *programs)
    for words in [["--native"], ["--sign"], ["--sign", ""], ["--unknown"]]:
        assert "usage:" in refusal(tmp_path, *programs, *words, code=2)


def test_a_build_refuses_wrong_programs(tmp_path: Path) -> None:
    assert "has no program basculed" in refusal(tmp_path, "--programs", tmp_path)
    native = Path("/bin/echo").read_bytes()
    [foreign] = [machine for architecture, machine in ELF_MACHINES.items() if architecture != NATIVE]
    for cli, message in [
        (b"#!/bin/sh\n", "is not a Linux program"),
        (native[:18] + bytes([foreign]) + native[19:], "one folder for each architecture"),
        (native, "but Cargo.toml has"),
    ]:
        for name, content in [("basculed", native), ("bascule", cli)]:
            (tmp_path / name).write_bytes(content)
            (tmp_path / name).chmod(0o755)
        assert message in refusal(tmp_path, "--programs", tmp_path)


@pytest.mark.usefixtures("keyring")
def test_a_build_refuses_an_unknown_key(image: Image, tmp_path: Path) -> None:
    assert "cannot sign" in refusal(tmp_path, "--programs", image.root / "usr/bin", "--sign", "other@bascule.invalid")


def test_a_build_does_not_skip_a_client(image: Image, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copy("/bin/false", tmp_path / "go")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert "cannot build the go client" in refusal(tmp_path, "--programs", image.root / "usr/bin")


def test_a_build_needs_the_debian_mirror(image: Image, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BASCULE_DEBIAN_MIRROR", tmp_path.as_uri())
    assert "cannot download Debian's packages" in refusal(
        tmp_path, "--programs", image.root / "usr/bin", "--no-clients"
    )


def free_addresses(count: int) -> list[str]:
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]
    for listener in listeners:
        listener.close()
    return addresses


def test_the_tar_archive_routes_an_event(release_file: ReleaseFile, tmp_path: Path) -> None:
    run(
        "tar",
        "--extract",
        "--strip-components=1",
        "--file",
        release_file(f"*-linux-{NATIVE}.tar.gz"),
        "--directory",
        tmp_path,
    )
    programs = tmp_path / "bin"
    settings = {"NODE__DATA": "data", "KEYS__ROOT": "keys/root.key", "TLS__FOLDER": "pki"}
    environment = {f"BASCULE__{name}": str(tmp_path / path) for name, path in settings.items()}
    for listener, address in zip(("GRPC", "ADMIN", "PEER"), free_addresses(3), strict=True):
        environment[f"BASCULE__LISTEN__{listener}"] = address
    environment |= {"BASCULE__TLS__NAMES": "127.0.0.1", "AWS_EC2_METADATA_DISABLED": "true"}
    options: dict[str, Any] = {"env": environment, "cwd": tmp_path}
    daemon, config = programs / "basculed", ("--config", tmp_path / "etc/bascule/basculed.toml")

    def bascule(*words: Word) -> str:
        return run(programs / "bascule", "--context", tmp_path / "pki/context.toml", *words, **options)

    run(daemon, "init", *config, **options)
    with subprocess.Popen(["timeout", "--signal", "KILL", "300", daemon, *config], **options) as node:
        try:
            wait_for("the node is ready", lambda: succeeds(daemon, "health", *config, **options))
            add_route(bascule)
            expect_event(bascule, put_event(bascule))
        finally:
            node.terminate()
