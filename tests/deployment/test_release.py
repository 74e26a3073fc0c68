"""Checks the files of a release, and routes an event with the programs of the tar archive."""

import json
import socket
import subprocess
from pathlib import Path
from typing import Any

from support import TREE, ReleaseFile, Word, add_route, expect_event, put_event, run, succeeds, wait_for


def test_the_checksums_cover_every_file(release: Path) -> None:
    checked = {line.removesuffix(": OK") for line in run("sha256sum", "-c", "SHA256SUMS", cwd=release).splitlines()}
    assert checked == {path.name for path in release.iterdir()} - {"SHA256SUMS"}
    assert len(checked) == 8


def test_the_manual_is_a_site_with_search(release_file: ReleaseFile) -> None:
    names = [name.partition("/")[2] for name in run("tar", "-tf", release_file("*-manual.tar.gz")).splitlines()]
    assert {"index.html", "troubleshooting.html", "reference/calls/index.html", "images/cluster.svg"} <= set(names)
    assert any(name.startswith("searchindex") for name in names)


def test_the_bill_of_materials_lists_the_programs(release_file: ReleaseFile) -> None:
    components = json.loads(release_file("*.cdx.json").read_text())["components"]
    assert {"bascule-cli", "bascule-daemon"} <= {component["name"] for component in components}


def test_a_build_refuses_wrong_folders(release: Path, tmp_path: Path) -> None:
    build = TREE / "deploy/release/build"
    assert "is not empty" in run(build, "--programs", tmp_path, "--out", release, code=1)
    assert "has no program basculed" in run(build, "--programs", tmp_path, "--out", tmp_path / "out", code=1)


def free_addresses(count: int) -> list[str]:
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]
    for listener in listeners:
        listener.close()
    return addresses


def test_the_tar_archive_routes_an_event(release_file: ReleaseFile, tmp_path: Path) -> None:
    run("tar", "--extract", "--strip-components=1", "--file", release_file("*-linux-*.tar.gz"), "--directory", tmp_path)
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
