"""Runs the image as its own settings say, and as the Compose file says."""

import json
import shutil
from pathlib import Path

from containers import Container, Image, Network, Process, stop
from support import ReleaseFile, Word, add_route, expect_event, put_event, run, succeeds, tool, wait_for


def test_an_independent_tool_unpacks_the_image(release_file: ReleaseFile, image: Image, tmp_path: Path) -> None:
    umoci, tag = tool("umoci"), image.settings["Labels"]["org.opencontainers.image.version"]
    run("tar", "--extract", "--file", release_file("*.oci.tar"), "--directory", tmp_path)
    run(umoci, "unpack", "--rootless", "--image", f"{tmp_path}:{tag}", tmp_path / "bundle")
    assert json.loads((tmp_path / "bundle/config.json").read_text())["process"]["args"][0] == "/usr/bin/basculed"


def with_volumes(image: Image, network: Network, paths: list[str], environment: dict[str, str]) -> Container:
    """Each new volume starts as a copy of the image's folder."""
    mounts = {path: (network.folder / f"volume-{index}", False) for index, path in enumerate(paths)}
    for path, (volume, _) in mounts.items():
        run("cp", "--archive", image.root / path[1:], volume)
    host, address = network.add_host()
    network.set_name("bascule", address)
    return Container(image, network, host, mounts, environment)


def start(container: Container, *words: Word) -> Process:
    node = container.start("node", *words)
    health = container.command(*container.image.settings["Healthcheck"]["Test"][1:])
    wait_for("the node is healthy", lambda: node.poll() is not None or succeeds(*health))
    assert node.poll() is None, "the node has exited"
    return node


def test_the_image_routes_an_event_as_its_user(image: Image, network: Network) -> None:
    context = {"BASCULE_CONTEXT": "/etc/bascule/pki/context.toml"}
    container = with_volumes(image, network, [*image.settings["Volumes"], "/etc/bascule"], context)
    entrypoint, arguments = image.settings["Entrypoint"], image.settings["Cmd"]

    def bascule(*words: Word) -> str:
        return container.run("bascule", *words)

    container.run(*entrypoint, "init", *arguments)
    node = start(container, *entrypoint, *arguments)
    (child,) = Path(f"/proc/{node.pid}/task/{node.pid}/children").read_text().split()
    status = Path(f"/proc/{child}/status").read_text()
    assert "Name:\tbasculed\n" in status and "Uid:\t65532\t65532" in status and "CapEff:\t" + "0" * 16 in status
    add_route(bascule)
    expect_event(bascule, put_event(bascule))
    assert stop(node) == 0


def test_the_compose_service_initializes_only_once(release_file: ReleaseFile, image: Image, network: Network) -> None:
    command = (tool("docker-compose"), "--file", release_file("compose.yaml"), "config", "--format", "json")
    service = json.loads(run(*command, env={"DOCKER_HOST": "tcp://127.0.0.1:1"}))["services"]["bascule"]
    assert service["image"] == "localhost/bascule:" + image.settings["Labels"]["org.opencontainers.image.version"]
    assert service["healthcheck"]["test"] == image.settings["Healthcheck"]["Test"]
    container = with_volumes(image, network, [it["target"] for it in service["volumes"]], service["environment"])

    def bascule(*words: Word) -> str:
        return container.run("bascule", *words)

    node = start(container, *service["entrypoint"])
    add_route(bascule)
    order = put_event(bascule)
    assert stop(node) == 0
    node = start(container, *service["entrypoint"])
    expect_event(bascule, order)
    assert stop(node) == 0
    shutil.rmtree(container.mounts["/var/lib/bascule"][0] / "data")
    assert "root.key" in container.run(*service["entrypoint"], code=78)
