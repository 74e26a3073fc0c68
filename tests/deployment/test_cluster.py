"""Installs, changes and upgrades the chart on a real control plane."""

import json
import lzma
import os
import secrets
import shutil
import subprocess
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from chart import REPOSITORY
from containers import Image, Network
from control_plane import NAMESPACE, ControlPlane
from installation import CONFIG, Installation
from kubelet import Kubelet
from support import CHART, TREE, ReleaseFile, expect_event, put_event, run, succeeds, tool, wait_for

# The commit of version 0.3.0.
PREVIOUS = "680f79c"
# Longer than Kubernetes takes to call a pod unready.
PROBES_SECONDS = 25


@pytest.fixture
def cluster(release_file: ReleaseFile, image: Image, network: Network) -> Iterator[Installation]:
    version = image.settings["Labels"]["org.opencontainers.image.version"]
    kubelet = Kubelet(ControlPlane(network), {f"{REPOSITORY}:{version}": image})
    yield Installation(release_file(CHART), kubelet)
    kubelet.close()


def new_certificate(folder: Path, name: str, *words: str | Path) -> tuple[str, str]:
    """Writes NAME.crt and NAME.key, and returns their contents."""
    certificate, key = folder / f"{name}.crt", folder / f"{name}.key"
    new_key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", key)
    run("openssl", "req", "-x509", "-subj", f"/CN={name}", *new_key, "-out", certificate, *words)
    return certificate.read_text(), key.read_text()


def new_recovery_key(image: Image, folder: Path) -> str:
    printed = run(image.root / "usr/bin/basculed", "recovery-key", "create", folder / "recovery.key")
    return printed.split('recovery_public_key = "')[1].split('"')[0]


def is_sealed(cluster: Installation, index: int) -> bool:
    return b"PRIVATE KEY" not in (cluster.pod(index).volumes["keys"] / "pki/authority.key").read_bytes()


def test_a_mistake_stops_one_pod_and_its_correction_reaches_all(cluster: Installation) -> None:
    cluster.form()
    first, second, third = pods = [cluster.pod(index) for index in range(3)]
    assert [cluster.node(index)["Zone"] for index in range(3)] == ["zone-0", "zone-1", "zone-2"]
    assert len({pod.spec["nodeName"] for pod in pods}) == 3 and cluster.is_whole()
    assert not any("bascule1." in pod.log() or "PRIVATE KEY" in pod.log() for pod in pods), "a secret was logged"
    assert not cluster.api.get("serviceaccounts/bascule-hook"), "the hook keeps its rights"
    (container,) = first.spec["containers"]
    for probe in ("startupProbe", "livenessProbe"):
        get = container[probe]["httpGet"]
        (port,) = (port["containerPort"] for port in container["ports"] if port["name"] == get["port"])
        assert run(tool("curl"), "-f", "--noproxy", "*", f"http://{first.address}:{port}{get['path']}") == "ok\n"

    with cluster.traffic():
        cluster.upgrade(config=CONFIG + 'log.levle = "debug"\n')
        cluster.wait_for_log(2, "levle")
        assert "can be stopped now" in third.pre_stop_output
        time.sleep(PROBES_SECONDS)
        assert first.is_ready and second.is_ready and not cluster.may_evict(0)

    # A container that crashes meanwhile starts with the configuration that it had.
    cluster.kubelet.down.add(second.name)
    wait_for("the container has stopped", lambda: not second.is_ready)
    cluster.kubelet.down.clear()
    wait_for("both pods are ready again", lambda: first.is_ready and second.is_ready)

    with cluster.traffic():
        cluster.upgrade("--wait", config=CONFIG + 'log.level = "info"\n', tlsNames=["events.example"])
        cluster.wait_until_ready()
    assert all("can be stopped now" in pod.pre_stop_output for pod in pods) and cluster.is_whole()
    client = cluster.workstation("events.example:6470")
    for index in range(3):
        cluster.network.set_name("events.example", cluster.pod(index).address)
        client.run("bascule", "whoami")


def test_a_pod_becomes_ready_while_no_certificate_can_be_issued(cluster: Installation) -> None:
    cluster.form()
    pod = cluster.pod(1)
    cluster.kubelet.down.add(pod.name)
    wait_for("the container has stopped", lambda: not pod.is_ready)
    # Issuing then fails, as it does while the CA's signer is down.
    (pod.volumes["keys"] / "pki").chmod(0o500)
    cluster.kubelet.down.clear()
    wait_for("the pod is ready again", lambda: pod.is_ready)
    assert "no certificate can be issued" in pod.log()


def test_a_drained_node_is_not_ready_and_stays_drained(cluster: Installation) -> None:
    cluster.form()
    node = str(cluster.node(1)["Id"])
    wait_for("an eviction is allowed", lambda: cluster.may_evict(0))
    cluster.cli("cluster", "drain", node)
    wait_for("no other pod may be evicted", lambda: not cluster.may_evict(0))
    assert "the node is drained" in cluster.pod(1).probe_output and cluster.may_evict(1)

    cluster.recreate(1)
    wait_for("the new pod knows", lambda: "the node is drained" in cluster.pod(1).probe_output)
    assert not cluster.pod(1).is_ready
    cluster.cli("cluster", "resume", node)
    cluster.wait_until_ready()

    # After a power cut, a majority is enough to serve clients.
    order = put_event(cluster.cli)
    cluster.kubelet.down |= {f"bascule-{index}" for index in range(3)}
    wait_for("all pods are down", lambda: not any(cluster.pod(index).is_ready for index in range(3)))
    cluster.kubelet.down -= {"bascule-0", "bascule-1"}
    wait_for("two pods are ready", lambda: cluster.pod(0).is_ready and cluster.pod(1).is_ready)
    expect_event(cluster.cli, order)
    assert not cluster.may_evict(0)


def test_an_upgrade_stops_no_second_pod_and_can_be_rolled_back(cluster: Installation) -> None:
    cluster.form()
    pods = [cluster.pod(index) for index in range(3)]
    cluster.kubelet.down.add("bascule-0")
    cluster.upgrade(podLabels={"changed": "true"}, code=1)
    assert "the node of bascule-0 is down" in cluster.named("bascule-hook")[-1].log()
    assert not any(pod.is_deleted for pod in pods)
    cluster.kubelet.down.clear()
    cluster.wait_until_ready()

    cluster.upgrade(config="mistake")
    cluster.wait_for_log(2, "basculed.toml")
    cluster.helm("rollback", "bascule", "1", "--wait", values={})
    cluster.wait_until_ready()
    assert cluster.is_whole() and not pods[0].is_deleted and not pods[1].is_deleted


@pytest.mark.parametrize(("index", "volumes"), [(0, "data keys"), (1, "data"), (2, "keys")])
def test_one_command_heals_a_lost_volume(cluster: Installation, index: int, volumes: str) -> None:
    cluster.form()
    other, identity, old = (index + 1) % 3, cluster.status()["ClusterId"], cluster.node(index)["Id"]
    assert "does not wait for a node" in cluster.run(other, "/etc/bascule/replace", str(index), code=1)
    with cluster.traffic():
        cluster.lose(index, *volumes.split())
        cluster.wait_for_log(index, f"/etc/bascule/replace {index}")
        time.sleep(10)
        assert "this pod is node" not in cluster.pod(index).log()
        assert cluster.has_node(index) == (volumes == "keys")
        cluster.run(other, "/etc/bascule/replace", str(index))
        cluster.wait_until_ready()
    assert cluster.is_whole() and cluster.status(index)["ClusterId"] == identity
    assert cluster.node(index)["Id"] != old and cluster.node(index)["Zone"] == f"zone-{index}"
    cluster.cli("cluster", "rotation", "status", "--wait", "100")


def test_a_replaced_pod_is_not_ready_while_groups_have_no_margin(cluster: Installation) -> None:
    cluster.form()
    cluster.lose(1, "data", "keys")
    cluster.wait_for_log(1, "waits for a join token")
    time.sleep(10)
    assert not cluster.has_node(1), "a pod that had a node was admitted without an operator"

    # The first half of `replace`, as if that were interrupted.
    cluster.run(0, "sh", "-c", ". /etc/bascule/definitions && admit 1 waiting")
    wait_for("the node runs", lambda: "a voter to spare" in cluster.pod(1).probe_output)
    time.sleep(PROBES_SECONDS)
    assert "0" in [group["QuorumMargin"] for group in cluster.status()["Groups"]]
    assert not cluster.pod(1).is_ready and not cluster.may_evict(0)

    cluster.run(0, "/etc/bascule/replace", "1")
    wait_for("an eviction is allowed", lambda: cluster.may_evict(0))
    assert cluster.is_whole()

    # Without a majority, the data that a pod still has may be the last copy.
    cluster.kubelet.down.add("bascule-2")
    cluster.lose(1, "keys")
    cluster.wait_for_log(1, "only a part")
    assert "no majority" in cluster.run(0, "/etc/bascule/replace", "1", code=1)
    assert cluster.has_node(1)


def assert_zones_are_those_of_kubernetes(cluster: Installation, count: int) -> None:
    pairs = {(cluster.node(index)["Zone"], cluster.pod(index).spec["nodeName"]) for index in range(count)}
    assert len(pairs) == len({zone for zone, _ in pairs}) == len({machine for _, machine in pairs}) == 3


def test_three_nodes_grow_to_five_and_shrink_to_three(cluster: Installation) -> None:
    cluster.form()
    pods = [cluster.pod(index) for index in range(3)]
    with cluster.traffic():
        cluster.upgrade("--wait", replicas=5, formCluster=False)
        cluster.wait_until_ready()
        wait_for("the replicas have moved", lambda: cluster.is_whole(5))
        assert_zones_are_those_of_kubernetes(cluster, 5)

        cluster.upgrade(replicas=3, code=1)
        assert "/etc/bascule/shrink 3" in cluster.named("bascule-hook")[-1].log()
        assert "--without-redundancy" in cluster.run(0, "/etc/bascule/shrink", "1", code=1)
        assert "removed too" in cluster.run(4, "/etc/bascule/shrink", "3", code=1)
        assert cluster.is_whole(5)

        cluster.run(0, "/etc/bascule/shrink", "3")
        cluster.upgrade("--wait", replicas=3)
        cluster.wait_until_ready()
    assert cluster.is_whole() and all(pod.is_ready and not pod.is_deleted for pod in pods)
    assert not cluster.api.get(f"/apis/rbac.authorization.k8s.io/v1/clusterroles/bascule.{NAMESPACE}")

    for volume in ("data", "keys"):
        cluster.api.delete(f"persistentvolumeclaims/{volume}-bascule-3")
    wait_for("the volumes are gone", lambda: "bascule-3" not in json.dumps(cluster.api.get("persistentvolumeclaims")))
    cluster.upgrade("--wait", replicas=4)
    wait_for("the pod has joined again", lambda: cluster.is_whole(4))


def test_three_nodes_shrink_to_one(cluster: Installation) -> None:
    cluster.form()
    pod, order = cluster.pod(0), put_event(cluster.cli)
    cluster.run(0, "/etc/bascule/shrink", "1", "--without-redundancy")
    cluster.upgrade("--wait", replicas=1)
    assert pod.is_ready and not pod.is_deleted
    cluster.api.delete("pods/bascule-0")
    wait_for("the pod is replaced", lambda: pod.is_deleted)
    cluster.wait_until_ready()
    expect_event(cluster.cli, order)


def test_five_new_pods_form_a_cluster_that_outlasts_a_zone(cluster: Installation) -> None:
    cluster.form(replicas=5)
    wait_for("the replicas have moved", lambda: cluster.is_whole(5))
    assert_zones_are_those_of_kubernetes(cluster, 5)
    cluster.lose(3, "data", "keys")
    cluster.wait_for_log(3, "waits for a join token")
    cluster.run(0, "/etc/bascule/replace", "3")
    cluster.wait_until_ready()
    wait_for("the replicas have moved", lambda: cluster.is_whole(5))
    assert_zones_are_those_of_kubernetes(cluster, 5)

    pods = [cluster.pod(index) for index in range(5)]
    cluster.kubelet.down |= {pod.name for pod in pods if pod.spec["nodeName"] == pods[4].spec["nodeName"]}
    assert len(cluster.kubelet.down) == 2
    wait_for("the zone is down", lambda: not pods[4].is_ready)
    cli = partial(cluster.cli, index=next(it for it in range(5) if pods[it].name not in cluster.kubelet.down))
    expect_event(cli, put_event(cli))


def test_a_cluster_does_not_shrink_to_two_zones(cluster: Installation) -> None:
    cluster.form(replicas=1)
    # The scheduler avoids this placement, so a script stands in for the CLI.
    pod, lines = cluster.pod(0), []
    for index, zone in enumerate("01024"):
        address = pod.host_name.replace("-0.", f"-{index}.") + ":6473"
        node = {"Id": index + 1, "Zone": f"zone-{zone}", "State": "ACTIVE", "Address": address}
        lines.append(f"echo '{json.dumps(node, separators=(',', ':'))}'")
    pod.follows_api = False
    time.sleep(1)
    (pod.volumes["config"] / "cli").write_text("\n".join(["#!/bin/sh", *lines]))
    assert "only in the zones zone-0 zone-1," in cluster.run(0, "/etc/bascule/shrink", "3", code=1)


def test_one_sealed_node_with_a_teams_own_objects_grows_to_three(cluster: Installation, image: Image) -> None:
    folder = cluster.network.folder
    ca, _ = new_certificate(folder, "ca")

    def server_secret() -> dict[str, str]:
        issuer = ("-CA", folder / "ca.crt", "-CAkey", folder / "ca.key", "-addext", "basicConstraints=CA:FALSE")
        names = ("-addext", f"subjectAltName=IP:127.0.0.1,DNS:*.bascule-nodes.{NAMESPACE}.svc")
        certificate, key = new_certificate(folder, "server", *issuer, *names)
        return {"ca.crt": ca, "tls.crt": certificate, "tls.key": key}

    cluster.add_secret("server", server_secret())
    cluster.add_secret("seal", {"secret": secrets.token_hex()})
    cluster.add_secret("admin", {"token": secrets.token_hex()})
    cluster.add_secret("variables", {"BASCULE__LOG__FORMAT": "text"})
    cluster.api.create("serviceaccounts", {"metadata": {"name": "team"}})
    cluster.form(
        replicas=1,
        serverCertificate={"secretName": "server"},
        seal={"secretName": "seal"},
        recoveryPublicKey=new_recovery_key(image, folder),
        serviceAccount={"create": False, "name": "team"},
        commonLabels={"team": "events"},
        extraEnv=[{"name": "BASCULE__LISTEN__ADMIN_TOKEN_FILE", "value": "/run/admin/token"}],
        extraEnvFrom=[{"secretRef": {"name": "variables"}}],
        extraVolumes=[{"name": "admin", "secret": {"secretName": "admin", "defaultMode": 0o440}}],
        extraVolumeMounts=[{"name": "admin", "mountPath": "/run/admin", "readOnly": True}],
    )
    pod, order = cluster.pod(0), put_event(cluster.cli)
    assert pod.spec["serviceAccountName"] == "team" and pod.metadata["labels"]["team"] == "events"
    assert '"level":' not in pod.log()
    assert "401" in run(tool("curl"), "-f", "--noproxy", "*", f"http://{pod.address}:6472/metrics", code=22)

    cluster.upgrade("--wait", replicas=3)
    cluster.wait_until_ready()
    assert cluster.is_whole() and all(is_sealed(cluster, index) for index in range(3))
    client = cluster.workstation(f"{cluster.pod(2).host_name}:6470", ca=ca)
    expect_event(partial(client.run, "bascule"), order)

    # cert-manager renews a certificate by changing its Secret.
    renewed = server_secret()
    assert cluster.api.call("PATCH", "secrets/server", {"stringData": renewed})[0] == 200
    connect = ("openssl", "s_client", "-connect", f"{pod.address}:6470")
    served = partial(subprocess.run, connect, input="", capture_output=True, text=True, timeout=30)
    wait_for("the node serves the new certificate", lambda: renewed["tls.crt"] in served().stdout)
    assert not pod.is_deleted


def test_a_running_node_is_sealed_and_its_seal_changed(cluster: Installation, image: Image) -> None:
    cluster.form(replicas=1)
    order = put_event(cluster.cli)
    assert not is_sealed(cluster, 0)
    for name in ("first", "second"):
        cluster.add_secret(name, {"secret": secrets.token_hex()})
    # New names make the init container use the CA's key, before the daemon has changed the seal.
    for values in (
        {"seal": {"secretName": "first"}, "recoveryPublicKey": new_recovery_key(image, cluster.network.folder)},
        {"seal": {"secretName": "second", "previousSecretName": "first"}},
        {"seal": {"previousSecretName": ""}},
    ):
        name = f"{secrets.token_hex(4)}.example"
        cluster.upgrade("--wait", code=0, tlsNames=[name], **values)
        cluster.wait_until_ready()
        cluster.network.set_name(name, cluster.pod(0).address)
        cluster.workstation(f"{name}:6470").run("bascule", "whoami")
        assert is_sealed(cluster, 0)
    expect_event(cluster.cli, order)


def test_a_cluster_is_backed_up_and_restored(cluster: Installation, image: Image) -> None:
    claim = {"storageClassName": "", "accessModes": ["ReadWriteMany"]}
    volume = claim | {"capacity": {"storage": "1Gi"}, "nfs": {"server": "unused", "path": "/unused"}}
    cluster.api.create("/api/v1/persistentvolumes", {"metadata": {"name": "shared"}, "spec": volume})
    wanted = claim | {"resources": {"requests": {"storage": "1Gi"}}}
    cluster.api.create("persistentvolumeclaims", {"metadata": {"name": "backups"}, "spec": wanted})
    common = {
        "recoveryPublicKey": new_recovery_key(image, cluster.network.folder),
        "extraVolumes": [{"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}],
        "extraVolumeMounts": [{"name": "backups", "mountPath": "/backups"}],
    }
    cluster.form(backup={"location": "/backups", "interval": "5s", "keep": 2}, drainSeconds=5, **common)
    cluster.cli("encryption-key", "create", "orders")
    cluster.cli("queue", "update", "orders", "--kms-key-identifier", "orders")
    order, backups = put_event(cluster.cli), set[str]()

    def has_later_backup() -> bool:
        # The second may have begun before the put.
        backups.add(cluster.status()["Backups"].get("LastVerified", ""))
        return len(backups) > 2

    wait_for("a backup has begun since the put", has_later_backup)
    keys = {path.name: path.read_text() for path in (cluster.pod(0).volumes["keys"] / "keys/managed").glob("*.key")}
    assert keys

    cluster.helm("uninstall", "bascule", "--wait", values={})
    for name in (f"{volume}-bascule-{index}" for volume in ("data", "keys") for index in range(3)):
        cluster.api.delete(f"persistentvolumeclaims/{name}")
    wait_for("the volumes are gone", lambda: len(cluster.api.get("persistentvolumeclaims")["items"]) == 1)
    recovery_key = (cluster.network.folder / "recovery.key").read_text()
    cluster.add_secret("keys", keys | {"recovery.key": "not the key"})
    cluster.install(restore={"from": "/backups", "secretName": "keys"}, **common)
    cluster.wait_for_log(0, "the last restore has not finished")
    assert not cluster.has_node(0), "a failed restore left a node"
    assert cluster.api.call("PATCH", "secrets/keys", {"stringData": {"recovery.key": recovery_key}})[0] == 200
    cluster.wait_until_ready()
    assert cluster.is_whole()

    cluster.api.delete("secrets/keys")
    cluster.recreate(0)
    cluster.wait_until_ready()
    expect_event(partial(cluster.cli, index=1), order)


def test_a_pod_logs_in_with_its_token(cluster: Installation) -> None:
    cluster.form(replicas=1, workloadLogin=True)
    issuer, host = cluster.api.url.removeprefix("https://"), cluster.pod(0).host_name
    anonymous = (tool("curl"), "-f", "--noproxy", "*", "--cacert", cluster.api.ca, f"{cluster.api.url}/openid/v1/jwks")
    assert "403" in run(*anonymous, code=22)
    trust = {
        "Effect": "Allow",
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": f"arn:aws:iam::000000000000:oidc-provider/{issuer}"},
        "Condition": {"StringEquals": {f"{issuer}:sub": f"system:serviceaccount:{NAMESPACE}:checkout"}},
    }
    cluster.cli("oidc-provider", "create", issuer, "--client-id", "bascule")
    policy = json.dumps({"Version": "2012-10-17", "Statement": trust})
    cluster.run(0, "/etc/bascule/cli", "role", "create", "checkout", "--trust=-", input=policy)
    cluster.cli("role", "attach", "checkout", "BasculePublisher")

    client = cluster.workstation(f"{host}:6470")
    home, _ = client.mounts["/tmp"]
    role = "arn:aws:iam::000000000000:role/checkout"
    where = ("--url", f"https://{host}:6471", "--ca", "/tmp/authority.pem", "--token-file", "/tmp/token")
    for account, code in [("other", 3), ("checkout", 0)]:
        cluster.api.create("serviceaccounts", {"metadata": {"name": account}})
        issued = cluster.api.create(f"serviceaccounts/{account}/token", {"spec": {"audiences": ["bascule"]}})
        (home / "token").write_text(issued["status"]["token"])
        client.run("bascule", "login", *where, "--role", role, "--out", "/tmp/login", code=code)
    as_role = partial(client.run, "bascule", "--context", "/tmp/login/context.toml")
    expect_event(cluster.cli, put_event(as_role))
    assert "ACCESS_DENIED" in as_role("queue", "list", code=3)


def previous_image(image: Image, folder: Path) -> Image:
    """Has the programs of 0.3.0 if BASCULE_RELEASED has them, and otherwise the current ones."""
    if "BASCULE_RELEASED" not in os.environ:
        return image
    shutil.copytree(image.root, folder, symlinks=True)
    for program in ("basculed", "bascule"):
        packed = Path(os.environ["BASCULE_RELEASED"], PREVIOUS, f"{program}.xz").read_bytes()
        (folder / "usr/bin" / program).write_bytes(lzma.decompress(packed))
    return Image(folder, image.settings)


def test_an_installation_of_the_previous_chart_is_upgraded(cluster: Installation, image: Image) -> None:
    current, cluster.chart = cluster.chart, cluster.network.folder / "previous.tgz"
    archive = ("archive", "--prefix=bascule/", "--output", cluster.chart, f"{PREVIOUS}:deploy/helm/bascule")
    if not succeeds(tool("git"), "-C", TREE, *archive):
        pytest.skip(f"SKIP: this clone lacks the commit {PREVIOUS}")
    cluster.kubelet.images[f"{REPOSITORY}:0.3.0"] = previous_image(image, cluster.network.folder / "previous")
    cluster.form(awsEndpoint=True, tlsNames=["events.example"], podAnnotations={"example.com/team": "events"})
    nodes = [cluster.node(index)["Id"] for index in range(3)]

    with cluster.traffic():
        cluster.chart = current
        cluster.upgrade("--wait")
        cluster.wait_until_ready()
    assert cluster.is_whole() and [cluster.node(index)["Id"] for index in range(3)] == nodes
    assert len({node["Build"] for node in cluster.status()["Nodes"]}) == 1
    assert not cluster.api.get("secrets/bascule-formation")

    cluster.upgrade("--wait", replicas=4)
    wait_for("the new pod has joined", lambda: cluster.is_whole(4))
    assert_zones_are_those_of_kubernetes(cluster, 4)


def test_no_cluster_is_created_until_all_other_pods_prove_that_they_are_empty(cluster: Installation) -> None:
    def expect_refusal(text: str) -> None:
        cluster.recreate(0)
        cluster.kubelet.down.discard("bascule-0")
        cluster.wait_for_log(0, text)
        assert not cluster.has_node(0)
        cluster.kubelet.down.add("bascule-0")

    cluster.kubelet.down |= {"bascule-0", "bascule-2"}
    cluster.install(formCluster=False)
    second, third = cluster.pod(1), cluster.pod(2)
    expect_refusal("formCluster is off")

    cluster.upgrade(formCluster=True)
    expect_refusal(f"creates no cluster unless {third.host_name}")

    # An outdated DNS record can lead to any pod.
    cluster.network.set_name(third.host_name, second.address)
    expect_refusal("certificate verify failed")
    cluster.network.set_name(third.host_name, third.address)

    # A part of a node.
    (third.volumes["data"] / "data").mkdir()
    (third.volumes["data"] / "data/identity").touch()
    cluster.kubelet.down.remove(third.name)
    cluster.wait_for_log(2, "only a part")
    expect_refusal("certificate verify failed")

    # The CA of another release.
    third.follows_api = False
    new_certificate(third.volumes["pod-ca"], "tls")
    (third.volumes["pod-ca"] / "tls.key").chmod(0o440)
    shutil.rmtree(third.volumes["data"] / "data")
    cluster.wait_for_log(2, "waits for a join token")
    expect_refusal("certificate verify failed")

    third.follows_api = True
    cluster.kubelet.down.clear()
    cluster.wait_until_ready()


def test_audit_records_name_the_client_behind_haproxy(cluster: Installation) -> None:
    haproxy, network = tool("haproxy"), cluster.network
    balancer, address = network.add_host()
    network.set_name("events.example", address)
    cluster.form(replicas=1, proxyProtocolFrom=["198.51.100.0/24", address], tlsNames=["events.example"])

    ports = {"send-proxy": 7001, "send-proxy-v2": 7002}
    lines = ["defaults", "mode tcp", "timeout connect 5s", "timeout client 60s", "timeout server 60s"]
    for version, port in ports.items():
        lines += [f"listen {version}", f"bind {address}:{port}"]
        lines += [f"server node {cluster.pod(0).address}:6470 {version} check"]
    config = network.folder / "haproxy.cfg"
    config.write_text("\n".join(lines) + "\n")
    network.processes.append(subprocess.Popen(["nsenter", "--target", balancer, "--net", haproxy, "-f", config]))

    def sources(bus: str) -> set[str]:
        found = cluster.cli("audit", "lookup", "--resource-name", bus, "--read-only", "false", "-o", "jsonl")
        return {json.loads(line)["sourceIPAddress"] for line in found.splitlines()}

    for name, port in ports.items():
        client = cluster.workstation(f"events.example:{port}")
        wait_for("HAProxy answers", partial(succeeds, *client.command("bascule", "whoami")))
        client.run("bascule", "bus", "create", name)
        wait_for("the call is in the audit log", partial(sources, name))
        assert sources(name) == {client.environment["ADDRESS"]}
