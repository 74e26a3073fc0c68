"""Checks the packaged Helm chart without running it."""

import json
import shutil
from pathlib import Path

import pytest
import yaml  # type: ignore[import-untyped]

from chart import IMAGE, helm, manifests, template
from support import CHART, TREE, ReleaseFile, Word, run, tool

VALUES: dict[str, tuple[Word, ...]] = {
    "defaults": (),
    "everything": ("--values", TREE / "tests/deployment/all-values.yaml"),
    "least": ("--set", "replicas=1,formCluster=false,networkPolicy.enabled=false,serviceAccount.create=false"),
}
PODS = [("StatefulSet", "bascule"), ("Job", "bascule-hook")]


@pytest.mark.parametrize("values", VALUES)
def test_the_chart_passes_lint(release_file: ReleaseFile, values: str) -> None:
    assert "0 chart(s) failed" in helm("lint", "--strict", release_file(CHART), *IMAGE, *VALUES[values])


@pytest.mark.parametrize("values", VALUES)
def test_the_manifests_match_the_schemas_of_kubernetes(release_file: ReleaseFile, tmp_path: Path, values: str) -> None:
    rendered, path = manifests(release_file(CHART), *VALUES[values]), tmp_path / "all.yaml"
    built_in = [it for it in rendered.values() if it["kind"] not in ("Certificate", "PodMonitor", "PrometheusRule")]
    path.write_text(yaml.safe_dump_all(built_in))
    report = run(tool("kubernetes-validate"), "--strict", path)
    assert report.count(" passed for resource ") == len(built_in), report


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ((), "image.repository is not set"),
        ((*IMAGE, "--set", "replica=5"), "replica"),
        ((*IMAGE, "--set", "replicas=0"), "replicas"),
        ((*IMAGE, "--set", "replicas=2"), "replicas"),
        ((*IMAGE, "--set", "monitoring.podMonitor=true"), "networkPolicy.monitoring"),
        ((*IMAGE, "--set", "serverCertificate.issuerRef.kind=Issuer"), "name"),
        ((*IMAGE, "--set-string", "account=12"), "account"),
        ((*IMAGE, "--set", "console.url=events.example"), "url"),
        ((*IMAGE, "--set", "drainSeconds=0"), "drainSeconds"),
        ((*IMAGE, "--set", "proxyProtocolFrom={0.0.0.0/0}"), "proxyProtocolFrom"),
        ((*IMAGE, "--set", "clusterDomain=cluster.local."), "clusterDomain"),
        ((*IMAGE, "--set", "service.loadBalancerSourceRanges={10.0.0.0/8}"), "would restrict nothing"),
        ((*IMAGE, "--set", "service.type=LoadBalancer,service.loadBalancerSourceRanges={10.0.0.1}"), "SourceRanges"),
        ((*IMAGE, "--set", "extraContainers[0].name=a"), "image"),
        ((*IMAGE, "--set", "extraContainers[0].name=bascule,extraContainers[0].image=a"), "extraContainers"),
        ((*IMAGE, "--set", "affinity.podAntiAfinity.a=b"), "podAntiAfinity"),
    ],
)
def test_wrong_values_are_refused(release_file: ReleaseFile, words: tuple[str, ...], error: str) -> None:
    assert error in template(release_file(CHART), *words, code=1)


@pytest.mark.parametrize(("values", "ports"), [("defaults", {6470}), ("everything", {6470, 6471, 6475})])
def test_clients_reach_only_the_ports_that_are_turned_on(
    release_file: ReleaseFile, values: str, ports: set[int]
) -> None:
    rendered = manifests(release_file(CHART), *VALUES[values])
    container, *_ = rendered["StatefulSet", "bascule"]["spec"]["template"]["spec"]["containers"]
    named = {port["name"]: port["containerPort"] for port in container["ports"]}
    services = [rendered[key] for key in [("Service", "bascule"), ("Service", "bascule-console")] if key in rendered]
    assert {named[port["targetPort"]] for service in services for port in service["spec"]["ports"]} == ports
    nodes, _, clients, *_ = rendered["NetworkPolicy", "bascule"]["spec"]["ingress"]
    assert {port["port"] for port in clients["ports"]} == ports
    assert {port["port"] for port in nodes["ports"]} & ports == {6470}
    variables = {variable["name"]: variable.get("value") for variable in container["env"]}
    assert {variables[f"BASCULE__LISTEN__{name.upper()}"] for name in named} == {
        f"0.0.0.0:{it}" for it in named.values()
    }
    is_on = values == "everything"
    assert ("BASCULE__LISTEN__CONSOLE" in variables) == is_on
    assert variables.get("BASCULE__CONSOLE__URL") == ("https://events.example:6475" if is_on else None)


@pytest.mark.parametrize("values", VALUES)
def test_the_chart_renders_the_same_twice_and_names_its_namespace(release_file: ReleaseFile, values: str) -> None:
    assert len({template(release_file(CHART), *IMAGE, *VALUES[values]) for _ in range(2)}) == 1
    for (kind, _), document in manifests(release_file(CHART), *VALUES[values]).items():
        assert kind != "Secret"
        assert document["metadata"].get("namespace") == (None if kind.startswith("Cluster") else "events")


@pytest.mark.parametrize("enabled", [True, False])
def test_the_chart_is_an_optional_dependency(release_file: ReleaseFile, tmp_path: Path, enabled: bool) -> None:
    (tmp_path / "charts").mkdir()
    shutil.copy(release_file(CHART), tmp_path / "charts")
    dependency = {"name": "bascule", "version": "*", "condition": "bascule.enabled"}
    parent = {"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    own = yaml.safe_load((TREE / "tests/deployment/all-values.yaml").read_text()) | {"enabled": enabled}
    own["image"]["repository"] = "registry.example/bascule"
    (tmp_path / "values.yaml").write_text(json.dumps({"bascule": own, "global": {"domain": "example"}}))
    alone = manifests(release_file(CHART), *VALUES["everything"]) if enabled else {}
    nested = filter(None, yaml.safe_load_all(template(tmp_path)))
    assert {(it["kind"], it["metadata"]["name"]): it for it in nested} == alone


def test_the_defaults_of_the_templates_are_those_of_the_values(release_file: ReleaseFile) -> None:
    """`--reuse-values` leaves out the values that the installed chart lacks."""
    added = "replicas serverCertificate recoveryPublicKey seal backup restore monitoring serviceAccount extraEnv"
    added += " extraEnvFrom extraVolumes extraVolumeMounts commonLabels commonAnnotations podLabels workloadLogin"
    added += " clusterDomain service.loadBalancerSourceRanges extraContainers extraInitContainers affinity"
    added += " podSecurityContext containerSecurityContext"
    without = ",".join(f"{name}=null" for name in added.split())
    assert manifests(release_file(CHART), "--set", without) == manifests(release_file(CHART))


def test_only_a_restart_brings_a_pod_other_settings(release_file: ReleaseFile) -> None:
    def parts(values: str) -> tuple[object, object]:
        rendered = manifests(release_file(CHART), "--set", values)
        maps = [it for (kind, _), it in rendered.items() if kind == "ConfigMap"]
        return rendered["StatefulSet", "bascule"]["spec"]["template"], maps

    pod, maps = parts("config=")
    assert parts("config=mistake")[0] != pod and parts("config=mistake")[1] == maps
    assert parts("replicas=5,formCluster=false")[0] == pod


def test_the_hook_checks_every_pod_that_the_schema_allows(release_file: ReleaseFile) -> None:
    schema = json.loads((TREE / "deploy/helm/bascule/values.schema.json").read_text())
    (hook,) = manifests(release_file(CHART))["Job", "bascule-hook"]["spec"]["template"]["spec"]["containers"]
    assert {"name": "MAX_REPLICAS", "value": str(schema["properties"]["replicas"]["maximum"])} in hook["env"]


def test_labels_and_annotations_reach_every_object_and_break_no_selector(release_file: ReleaseFile) -> None:
    rendered = manifests(release_file(CHART), *VALUES["everything"])
    nodes, hook = (rendered[key]["spec"]["template"] for key in PODS)
    for document in [*rendered.values(), nodes, hook]:
        assert document["metadata"]["labels"]["team"] == "events"
        assert document["metadata"]["annotations"]["example.com/owner"] == "platform"
    assert rendered["ServiceAccount", "team"]["metadata"]["annotations"]["example.com/role"] == "events"
    assert nodes["spec"]["serviceAccountName"] == "team" and nodes["metadata"]["labels"]["tier"] == "backend"
    selectors = [rendered[kind, "bascule"]["spec"]["selector"] for kind in ("PodDisruptionBudget", "PodMonitor")]
    for selector in [rendered["Service", "bascule"]["spec"]["selector"], *(it["matchLabels"] for it in selectors)]:
        assert selector.items() <= nodes["metadata"]["labels"].items()
        assert not selector.items() <= hook["metadata"]["labels"].items()


@pytest.mark.parametrize("job", ["bascule", "events/other"])
def test_the_rules_are_the_projects_alerts_for_the_scraped_job(release_file: ReleaseFile, job: str) -> None:
    rendered = manifests(release_file(CHART), *VALUES["everything"], "--set", f"monitoring.job={job}")
    monitor, rules = rendered["PodMonitor", "bascule"], rendered["PrometheusRule", "bascule"]
    alerts = (TREE / "deploy/prometheus/alerts.yaml").read_text()
    assert 'job="bascule"' in alerts
    assert rules["spec"] == yaml.safe_load(alerts.replace('job="bascule"', f'job="{job}"'))
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
    assert {"action": "replace", "targetLabel": "job", "replacement": job} in endpoint["relabelings"]
    assert monitor["metadata"]["labels"]["release"] == rules["metadata"]["labels"]["release"] == "prometheus"


@pytest.mark.parametrize(("values", "domain"), [("defaults", "cluster.local"), ("everything", "k8s.example")])
def test_the_certificates_have_the_full_names(release_file: ReleaseFile, values: str, domain: str) -> None:
    rendered = manifests(release_file(CHART), *VALUES[values])
    pod = rendered["StatefulSet", "bascule"]["spec"]["template"]["spec"]
    services = {name for kind, name in rendered if kind == "Service"} - {"bascule-nodes"}
    expected = {name + end for name in services for end in ("", ".events", ".events.svc", f".events.svc.{domain}")}
    for container in (pod["initContainers"][-1], pod["containers"][0]):
        (names,) = (it["value"].split(",") for it in container["env"] if it["name"] == "BASCULE__TLS__NAMES")
        assert names[:2] == [f"$(POD_NAME).bascule-nodes.events.svc{end}" for end in ("", f".{domain}")]
        assert expected <= set(names)
    if values == "everything":
        requested = rendered["Certificate", "bascule"]["spec"]["dnsNames"]
        assert expected | {f"*.bascule-nodes.events.svc.{domain}"} <= set(requested)


def test_placement_sidecars_and_source_ranges_reach_their_objects(release_file: ReleaseFile) -> None:
    values = yaml.safe_load((TREE / "tests/deployment/all-values.yaml").read_text())
    rendered = manifests(release_file(CHART), *VALUES["everything"])
    nodes, hook = (rendered[key]["spec"]["template"]["spec"] for key in PODS)
    assert nodes["affinity"] == values["affinity"]
    assert hook["affinity"] == {"nodeAffinity": values["affinity"]["nodeAffinity"]}
    assert nodes["containers"][1:] == values["extraContainers"] and len(hook["containers"]) == 1
    assert nodes["initContainers"][:-1] == values["extraInitContainers"] and "initContainers" not in hook
    for name in ("bascule", "bascule-console"):
        assert rendered["Service", name]["spec"]["loadBalancerSourceRanges"] == ["10.0.0.0/8", "2001:db8::/32"]


def test_a_change_of_a_security_context_keeps_its_other_fields(release_file: ReleaseFile) -> None:
    changes = "podSecurityContext.runAsUser=1000,podSecurityContext.fsGroup=null"
    changes += ",containerSecurityContext.readOnlyRootFilesystem=false"
    rendered = manifests(release_file(CHART), "--set", changes)
    for pod in (rendered[key]["spec"]["template"]["spec"] for key in PODS):
        assert pod["securityContext"] == {
            "runAsNonRoot": True,
            "runAsUser": 1000,
            "runAsGroup": 65532,
            "fsGroupChangePolicy": "OnRootMismatch",
            "seccompProfile": {"type": "RuntimeDefault"},
        }
        for container in pod["containers"] + pod.get("initContainers", []):
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": False,
                "capabilities": {"drop": ["ALL"]},
            }


def test_cert_manager_is_asked_for_all_names_and_writes_the_mounted_secret(release_file: ReleaseFile) -> None:
    rendered = manifests(release_file(CHART), *VALUES["everything"])
    request = rendered["Certificate", "bascule"]["spec"]
    assert request["ipAddresses"] == ["127.0.0.1", "192.0.2.7", "2001:db8::7"]
    assert {"*.bascule-nodes.events.svc", "bascule.events.svc", "events.example"} <= set(request["dnsNames"])
    volumes = rendered["StatefulSet", "bascule"]["spec"]["template"]["spec"]["volumes"]
    assert {"name": "tls", "secret": {"secretName": request["secretName"], "defaultMode": 0o440}} in volumes
