"""Runs the chart's pods on the image's files, in network namespaces."""

import json
import subprocess
from collections.abc import Callable
from functools import partial

import pytest

from chart import manifests
from containers import Container, Image, Network
from pods import Pod, wait_until_ready
from support import ReleaseFile, add_route, expect_event, put_event, run, succeeds, tool, wait_for

MakePods = Callable[..., list[Pod]]


@pytest.fixture
def make_pods(release_file: ReleaseFile, image: Image, network: Network) -> MakePods:
    def make(*values: str) -> list[Pod]:
        # Fewer groups need less processor time.
        rendered = manifests(release_file("*.tgz"), "--set", "config=node.groups = 2", *values)
        return [Pod(index, rendered, image, network) for index in range(3)]

    return make


def form_cluster(pods: list[Pod]) -> list[Pod]:
    for pod in pods:
        pod.create()
    wait_until_ready(*pods)
    add_route(pods[0].bascule)
    return pods


def is_whole(pod: Pod) -> bool:
    status = pod.status()
    states = [node["State"] for node in status["Nodes"] if node["State"] != "GONE"]
    return states == ["ACTIVE"] * 3 and all(group["QuorumMargin"] == "1" for group in status["Groups"])


def test_three_pods_form_a_cluster_and_drain_restart_and_rejoin(make_pods: MakePods) -> None:
    cluster = form_cluster(make_pods())
    assert len({pod.status()["ClusterId"] for pod in cluster}) == 1
    assert [pod.node(pod)["Zone"] for pod in cluster] == ["zone-0", "zone-1", "zone-2"]
    assert is_whole(cluster[0])
    assert not any("bascule1." in pod.log() or "PRIVATE KEY" in pod.log() for pod in cluster), "a secret was logged"
    for probe in ("startupProbe", "livenessProbe"):
        get, ports = cluster[0].main[probe]["httpGet"], cluster[0].main["ports"]
        (port,) = (port["containerPort"] for port in ports if port["name"] == get["port"])
        url = f"http://{cluster[0].address}:{port}{get['path']}"
        assert run("nsenter", "--target", cluster[1].host, "--net", tool("curl"), "-f", "--noproxy", "*", url) == "ok\n"

    # The order of a rolling update.
    for pod in reversed(cluster):
        other = cluster[pod.index - 1]
        before = pod.node(other)
        assert "can be stopped now" in pod.pre_stop()
        drained = pod.node(other)
        assert (drained["State"], drained["LedGroupCount"]) == ("DRAINING", 0)
        pod.stop()
        order = put_event(other.bascule)
        pod.create()
        wait_until_ready(pod)
        assert is_whole(pod) and pod.node(other)["Id"] == before["Id"]
        expect_event(pod.bascule, order)


def test_a_majority_is_ready_after_all_pods_stopped_and_an_operators_drain_lasts(make_pods: MakePods) -> None:
    cluster = form_cluster(make_pods())
    first, second, third = cluster
    first.bascule("cluster", "drain", str(second.node(first)["Id"]))
    second.pre_stop()
    order = put_event(first.bascule)
    for pod in cluster:
        pod.stop()
    first.create()
    second.create()
    wait_until_ready(first, second)
    assert second.node(first)["State"] == "DRAINING"
    expect_event(second.bascule, order)


def test_an_emptied_first_pod_creates_no_cluster_and_can_be_replaced(make_pods: MakePods) -> None:
    cluster = form_cluster(make_pods())
    first, second, third = cluster
    identity, old = first.status()["ClusterId"], first.node(first)["Id"]
    order = put_event(first.bascule)

    def restart_first(lost: list[str], expected: str) -> None:
        first.stop()
        first.lose(*lost)
        first.create()
        first.wait_for_log(expected)
        assert not first.has_node()

    restart_first(["data"], "only a part")
    restart_first(["data", "keys"], f"creates no cluster unless {second.host_name}")
    second.stop()
    third.stop()
    restart_first(["data", "keys"], f"creates no cluster unless {second.host_name}")
    second.create()
    third.create()
    wait_until_ready(second, third)
    assert not first.has_node()

    # The steps of the manual.
    token = second.bascule("cluster", "token", "create", "--zone", "zone-0", "--output", "json")
    first.container.run("/etc/bascule/join", input=token)
    wait_until_ready(first)
    second.bascule("cluster", "replace", str(old), "--yes")
    wait_for("the cluster has three nodes", lambda: is_whole(first))
    assert first.status()["ClusterId"] == identity and first.node(first)["Id"] != old
    expect_event(first.bascule, order)


def test_an_emptied_pod_gets_no_second_token(make_pods: MakePods) -> None:
    cluster = form_cluster(make_pods())
    first, second, _ = cluster
    wait_for("the first pod has no more pods to invite", lambda: not list((first.folder / "data").glob("invite-*")))
    second.stop()
    second.lose("data", "keys")
    second.create()
    second.wait_for_log("waits for a join token")
    assert first.container.run("/etc/bascule/invite", "1") == ""
    assert not second.has_node() and len(first.status()["Nodes"]) == 3


@pytest.mark.parametrize("third_is", ["missing", "another pod", "of another release"])
def test_no_cluster_is_created_until_both_other_pods_prove_that_they_are_empty(
    make_pods: MakePods, third_is: str
) -> None:
    first, second, third = make_pods()
    second.create()
    if third_is == "another pod":
        # An outdated DNS record can lead to any pod. This one answers with the second pod's certificate.
        third.index = 1
        third.create()
    elif third_is == "of another release":
        make_pods()[2].create()
    first.create()
    first.wait_for_log(f"creates no cluster unless {third.host_name}")
    if third_is != "missing":
        first.wait_for_log("certificate verify failed")
    assert not first.has_node()


def test_no_cluster_is_created_when_that_is_turned_off(make_pods: MakePods) -> None:
    pods = make_pods("--set", "formCluster=false")
    for pod in pods:
        pod.create()
    for pod in pods:
        pod.wait_for_log("formCluster is off")
        assert not pod.has_node()


def test_audit_records_name_the_client_behind_haproxy(make_pods: MakePods, image: Image, network: Network) -> None:
    haproxy = tool("haproxy")
    (balancer, balancer_address), (client, client_address) = network.add_host(), network.add_host()
    network.set_name("events.example", balancer_address)
    values = f"proxyProtocolFrom={{198.51.100.0/24,{balancer_address}}},tlsNames={{events.example}}"
    cluster = form_cluster(make_pods("--set", values))

    ports = {"send-proxy": 7001, "send-proxy-v2": 7002}
    lines = ["defaults", "mode tcp", "timeout connect 5s", "timeout client 60s", "timeout server 60s"]
    for version, port in ports.items():
        lines += [f"listen {version}", f"bind {balancer_address}:{port}"]
        lines += [f"server {pod.name} {pod.address}:6470 {version} check" for pod in cluster]
    config = network.folder / "haproxy.cfg"
    config.write_text("\n".join(lines) + "\n")
    network.processes.append(subprocess.Popen(["nsenter", "--target", balancer, "--net", haproxy, "-f", config]))

    home = network.folder / "operator"
    run("cp", "--archive", cluster[0].folder / "keys/pki", home)
    workstation = Container(image, network, client, {"/tmp": (home, False)}, {"XDG_CONFIG_HOME": "/tmp"})
    files = ("--ca", "/tmp/authority.pem", "--certificate", "/tmp/operator.pem", "--key", "/tmp/operator.key")

    def sources(bus: str) -> set[str]:
        found = cluster[1].bascule("audit", "lookup", "--resource-name", bus, "--read-only", "false", "-o", "jsonl")
        return {json.loads(line)["sourceIPAddress"] for line in found.splitlines()}

    for name, port in ports.items():
        workstation.run("bascule", "context", "add", name, "--use", *files, f"--endpoint=https://events.example:{port}")
        wait_for("HAProxy answers", lambda: succeeds(*workstation.command("bascule", "whoami")))
        workstation.run("bascule", "bus", "create", name)
        wait_for("the call is in the audit log", partial(sources, name))
        assert sources(name) == {client_address}
