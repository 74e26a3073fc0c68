"""Checks the image of each architecture, and runs this machine's and the Compose file under podman."""

import json
import os
import shutil
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from containers import Image
from oci import blob, only_entry, unpack
from podman import LIMITS, Podman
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

ROUND_TRIP = """import boto3, json
session = boto3.Session("test", "test", region_name="eu-west-1")
sqs, events = (session.client(name, endpoint_url="http://127.0.0.1:4566") for name in ("sqs", "events"))
url = sqs.create_queue(QueueName="q")["QueueUrl"]
events.put_rule(Name="r", EventPattern='{"source":["aws.s3"]}', RoleArn="arn:aws:iam::000000000000:role/any")
events.put_targets(Rule="r", Targets=[{"Id": "q", "Arn": "arn:aws:sqs:eu-west-1:000000000000:q"}])
events.put_events(Entries=[{"Source": "aws.s3", "DetailType": "Object Created", "Detail": "{}"}])
event = json.loads(sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"][0]["Body"])
print(event["source"], event["region"])"""


def test_one_archive_has_all_architectures(release: Path, release_file: ReleaseFile, architectures: list[str]) -> None:
    archives = [path for path in release.glob("*.oci.tar") if "-linux-" not in path.name]
    assert len(archives) == (len(architectures) > 1)
    for archive in archives:
        listed = only_entry(archive)
        assert listed["mediaType"] == "application/vnd.oci.image.index.v1+json"
        for architecture, entry in zip(architectures, json.loads(blob(archive, listed))["manifests"], strict=True):
            assert entry["platform"] == {"os": "linux", "architecture": architecture}
            assert entry["digest"] == only_entry(release_file(f"*-{architecture}.oci.tar"))["digest"]
            manifest = json.loads(blob(archive, entry))
            assert json.loads(blob(archive, manifest["config"]))["architecture"] == architecture
            assert all(blob(archive, layer) for layer in manifest["layers"])


def test_each_image_has_all_that_its_programs_load(
    release_file: ReleaseFile, architectures: list[str], tmp_path: Path
) -> None:
    for architecture in architectures:
        root = unpack(release_file(f"*-{architecture}.oci.tar"), tmp_path / architecture).root
        # The loader lists the libraries instead of running the program. One outside the image must not count.
        [loader] = root.glob("usr/lib*/ld-linux-*")
        emulator = [] if architecture == NATIVE else [tool(f"qemu-{MACHINES[architecture]}")]
        libraries = f"{root}/usr/lib/{MACHINES[architecture]}-linux-gnu"
        load = partial(run, *emulator, loader, "--library-path", libraries)
        for program in (root / "usr/bin").iterdir():
            found = [line.split(" => ")[1] for line in load("--list", program).splitlines() if " => " in line]
            assert found and all(path.startswith(str(root)) for path in found), f"{program.name} loads {found}"
        assert load(root / "usr/bin/basculed", "version").startswith("basculed ")
        assert load(root / "usr/bin/sh", "-c", "echo $((6 * 7))") == "42\n"
        assert "CN" in load(
            root / "usr/bin/openssl", "x509", "-subject", "-in", root / "etc/ssl/certs/ca-certificates.crt"
        )
        assert f"Architecture: {architecture}\n" in (root / "var/lib/dpkg/status.d/libc6").read_text()
        shutil.rmtree(root)


@pytest.fixture
def podman(release_file: ReleaseFile, tmp_path: Path) -> Iterator[Podman]:
    if not os.environ.get("BASCULE_NAMESPACES"):
        pytest.skip("SKIP: this test needs root, namespaces and iproute2")
    engine = Podman(tmp_path)
    engine("load", "--input", release_file(f"*-{NATIVE}.oci.tar"))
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


def test_the_emulator_serves_plain_http_on_a_published_port(image: Image, podman: Podman) -> None:
    name = "localhost/bascule:" + image.settings["Labels"]["org.opencontainers.image.version"]
    [line] = [
        it for it in (TREE / "docs/guides/test-in-ci.md").read_text().splitlines() if it.startswith("docker run ")
    ]
    podman(*[name if word.startswith("localhost/bascule:") else word for word in line.split()[1:]])
    assert "--no-healthcheck" not in line
    health = podman.command("podman", "exec", "bascule", *image.settings["Healthcheck"]["Test"][1:])
    wait_for("the emulator is healthy", lambda: succeeds(*health))
    run(*podman.command("curl", "--fail", "--max-time", "5", "http://127.0.0.1:4566/_bascule/health"))
    assert run(*podman.command(sys.executable, "-c", ROUND_TRIP)) == "aws.s3 eu-west-1\n"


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
