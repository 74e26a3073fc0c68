"""Checks the packaged Helm chart and the shell scripts without running them."""

import pytest

from chart import IMAGE, helm, template
from support import TREE, run, tool

VALUES = {
    "defaults": (),
    "everything": ("--values", TREE / "tests/deployment/all-values.yaml"),
    "least": ("--set", "formCluster=false,networkPolicy.enabled=false"),
}


@pytest.mark.parametrize("values", VALUES)
def test_the_chart_passes_lint(release_file, values):
    assert "0 chart(s) failed" in helm("lint", "--strict", release_file("*.tgz"), *IMAGE, *VALUES[values])


@pytest.mark.parametrize("values", VALUES)
def test_the_manifests_match_the_schemas_of_kubernetes(release_file, tmp_path, values):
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
        ((*IMAGE, "--set", "drainSeconds=0"), "drainSeconds"),
        ((*IMAGE, "--set", "proxyProtocolFrom={0.0.0.0/0}"), "proxyProtocolFrom"),
    ],
)
def test_wrong_values_are_refused(release_file, words, error):
    assert error in template(release_file("*.tgz"), *words, code=1)


def test_the_scripts_pass_shellcheck():
    scripts = [
        "deploy/release/build",
        "deploy/release/version",
        "tests/deployment/run",
        "tests/deployment/install-tools",
    ]
    run(tool("shellcheck"), "--external-sources", *scripts, *TREE.glob("deploy/helm/bascule/scripts/*"), cwd=TREE)
