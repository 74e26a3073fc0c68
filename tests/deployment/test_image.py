"""Runs the image and the Compose file under podman."""

import json
import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from containers import Image
from podman import LIMITS, Podman
from support import ReleaseFile, Word, add_route, expect_event, put_event, run, succeeds, tool, wait_for


@pytest.fixture
def podman(release_file: ReleaseFile, tmp_path: Path) -> Iterator[Podman]:
    if not os.environ.get("BASCULE_NAMESPACES"):
        pytest.skip("SKIP: this test needs root, namespaces and iproute2")
    engine = Podman(tmp_path)
    engine("load", "--input", release_file("*.oci.tar"))
    yield engine
    engine.close()


def test_the_image_routes_an_event_as_its_user(image: Image, podman: Podman) -> None:
    name = "localhost/bascule:" + image.settings["Labels"]["org.opencontainers.image.version"]
    volumes = ("--read-only", "--volume=data:/var/lib/bascule", "--volume=keys:/etc/bascule")
    podman("run", "--rm", *volumes, name, "init", *image.settings["Cmd"])
    podman("run", "--detach", "--name=node", "--hostname=bascule", *volumes, name)
    health = podman.command("podman", "exec", "node", *image.settings["Healthcheck"]["Test"][1:])
    wait_for("the node is healthy", lambda: succeeds(*health))
    status = podman("exec", "node", "cat", "/proc/1/status")
    assert "Name:\tbasculed\n" in status and "Uid:\t65532\t65532" in status and "CapEff:\t" + "0" * 16 in status
    bascule = partial(podman, "exec", "node", "bascule", "--context", "/etc/bascule/pki/context.toml")
    add_route(bascule)
    expect_event(bascule, put_event(bascule))
    podman("stop", "--time=60", "node")
    assert podman("inspect", "--format={{.State.ExitCode}}", "node") == "0\n"


def test_the_compose_service_initializes_only_once(release_file: ReleaseFile, image: Image, podman: Podman) -> None:
    limits, container = podman.folder / "limits.json", "bascule-bascule-1"
    limits.write_text(json.dumps({"services": {"bascule": {"ulimits": LIMITS}}}))
    files: tuple[Word, ...] = ("--file", release_file("compose.yaml"), "--file", limits)
    compose = partial(run, *podman.command(tool("docker-compose"), *files))
    podman.serve()

    def start() -> None:
        compose("up", "--detach")
        # Without systemd, podman runs no health check by itself.
        wait_for("the node is healthy", lambda: succeeds(*podman.command("podman", "healthcheck", "run", container)))

    start()
    inside = partial(compose, "exec", "-T", "bascule", "bascule", input="")
    add_route(inside)
    order = put_event(inside)
    compose("down")
    start()
    podman("cp", f"{container}:/etc/bascule/pki", podman.folder / "pki")
    context = podman.folder / "pki/context.toml"
    context.write_text(context.read_text().replace("/etc/bascule/pki/", "").replace("//bascule:", "//127.0.0.1:"))
    through_the_port = partial(run, *podman.command(image.root / "usr/bin/bascule", "--context", context))
    expect_event(through_the_port, order)

    compose("down")
    podman("volume", "rm", "bascule_data")
    compose("up", "--detach")
    logs = podman.command("sh", "-c", f"podman logs {container} 2>&1")
    wait_for("the node refuses to start empty", lambda: "root.key" in run(*logs))
    assert not succeeds(*podman.command("podman", "healthcheck", "run", container))
