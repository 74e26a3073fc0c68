"""Checks the packaged Helm chart without running it."""

from pathlib import Path

import pytest

from chart import IMAGE, helm, manifests, template
from support import TREE, ReleaseFile, Word, run, tool

VALUES: dict[str, tuple[Word, ...]] = {
    "defaults": (),
    "everything": ("--values", TREE / "tests/deployment/all-values.yaml"),
    "least": ("--set", "formCluster=false,networkPolicy.enabled=false"),
}


@pytest.mark.parametrize("values", VALUES)
def test_the_chart_passes_lint(release_file: ReleaseFile, values: str) -> None:
    assert "0 chart(s) failed" in helm("lint", "--strict", release_file("*.tgz"), *IMAGE, *VALUES[values])


@pytest.mark.parametrize("values", VALUES)
def test_the_manifests_match_the_schemas_of_kubernetes(release_file: ReleaseFile, tmp_path: Path, values: str) -> None:
    text, path = template(release_file("*.tgz"), *IMAGE, *VALUES[values]), tmp_path / "all.yaml"
    path.write_text(text)
    report = run(tool("kubernetes-validate"), "--strict", path)
    assert report.count(" passed for resource ") == text.count("\nkind: "), report


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ((), "image.repository is not set"),
        ((*IMAGE, "--set", "replicas=5"), "replicas"),
        ((*IMAGE, "--set-string", "account=12"), "account"),
        ((*IMAGE, "--set", "console.url=events.example"), "url"),
        ((*IMAGE, "--set", "drainSeconds=0"), "drainSeconds"),
        ((*IMAGE, "--set", "proxyProtocolFrom={0.0.0.0/0}"), "proxyProtocolFrom"),
    ],
)
def test_wrong_values_are_refused(release_file: ReleaseFile, words: tuple[str, ...], error: str) -> None:
    assert error in template(release_file("*.tgz"), *words, code=1)


@pytest.mark.parametrize(("values", "ports"), [("defaults", {6470}), ("everything", {6470, 6471, 6475})])
def test_clients_reach_only_the_ports_that_are_turned_on(
    release_file: ReleaseFile, values: str, ports: set[int]
) -> None:
    rendered = manifests(release_file("*.tgz"), *VALUES[values])
    (container,) = rendered["StatefulSet", "bascule"]["spec"]["template"]["spec"]["containers"]
    named = {port["name"]: port["containerPort"] for port in container["ports"]}
    services = [rendered[key] for key in [("Service", "bascule"), ("Service", "bascule-console")] if key in rendered]
    assert {named[port["targetPort"]] for service in services for port in service["spec"]["ports"]} == ports
    nodes, clients, *_ = rendered["NetworkPolicy", "bascule"]["spec"]["ingress"]
    assert {port["port"] for port in clients["ports"]} == ports
    assert {port["port"] for port in nodes["ports"]} & ports == {6470}
    variables = {variable["name"]: variable.get("value") for variable in container["env"]}
    assert {variables[f"BASCULE__LISTEN__{name.upper()}"] for name in named} == {
        f"0.0.0.0:{it}" for it in named.values()
    }
    is_on = values == "everything"
    assert ("BASCULE__LISTEN__CONSOLE" in variables) == is_on
    assert variables.get("BASCULE__CONSOLE__URL") == ("https://events.example:6475" if is_on else None)
