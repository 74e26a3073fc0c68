"""Tests the dependency checks with made-up crates and advisories."""

import subprocess
import time

import pytest

import advisories
import crates
import licenses
import sbom
from check import FAILED, NOT_CHECKED, PASSED, check

POLICY = {"licenses": ["MIT", "ISC"], "sources": ["registry"], "ignored_advisories": {}}
ID = "RUSTSEC-0000-0001"


def write_advisory(database, extra="", patched=">= 1.2.0"):
    header = f'[advisory]\nid = "{ID}"\n{extra}\n[versions]\npatched = ["{patched}"]\nunaffected = ["< 1"]'
    (database / "crates/leaky").mkdir(parents=True, exist_ok=True)
    (database / f"crates/leaky/{ID}.md").write_text(f"```toml\n{header}\n```\n\n# It leaks\n\n```\ncode\n```\n")


@pytest.fixture
def database(tmp_path):
    write_advisory(tmp_path)
    git = ["git", "--git-dir", tmp_path / ".git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for command in (["init"], ["commit", "--allow-empty", "--no-gpg-sign", "--no-verify", "-m", "test"]):
        subprocess.run(git + command, cwd=tmp_path, check=True)
    return tmp_path


def run(database, version="1.2.0", license="MIT", source="registry", days=0, **policy):
    crate = crates.Crate("leaky", version, license, source)
    return check([crate], POLICY | policy, database, time.time() + days * 86_400)


def test_license_expressions():
    for text in ("MIT", "GPL-3.0 OR MIT", "ISC AND (GPL-3.0 OR (MIT))", "MIT OR GPL-3.0 AND SSPL-1.0"):
        assert licenses.is_allowed(text, POLICY["licenses"]), text
    for text in ("", "MIT-0", "(MIT OR ISC) AND GPL-3.0", "MIT WITH other", "MIT OR (ISC"):
        assert not licenses.is_allowed(text, POLICY["licenses"]), text


def test_version_requirements():
    for requirement, inside, outside in [
        (">= 0.4.4", "0.4.4 0.10.0+1.2-x 1.0.0-rc.1", "0.4.3 0.4.4-rc.1"),
        ("^0.3.26", "0.3.26 0.3.100", "0.3.25 0.4.0"),
        ("^0.0.3", "0.0.3", "0.0.4"),
        ("1.2", "1.2.0 1.9.0", "1.1.9 2.0.0"),
        ("~1.2.3", "1.2.9", "1.3.0"),
        (">=1.18.5, <1.19", "1.18.5", "1.19.0"),
        ("> 1.2", "1.3.0", "1.2.9"),
        (">= 1.0.0-alpha.9", "1.0.0-alpha.37 1.0.0-beta 1.0.0", "1.0.0-alpha.8"),
    ]:
        assert [it for it in f"{inside} {outside}".split() if advisories.satisfies(it, requirement)] == inside.split()


def test_other_licenses_and_sources_fail(database):
    assert [run(database), run(database, license="GPL-3.0"), run(database, source="git")] == [PASSED, FAILED, FAILED]


def test_a_vulnerable_version_fails(database, capsys):
    assert [run(database, version) for version in ("0.9.0", "1.1.0", "1.2.0")] == [PASSED, FAILED, PASSED]
    assert f"leaky 1.1.0: {ID}: It leaks (fixed in >= 1.2.0)" in capsys.readouterr().out
    assert [run(database, "1.1.0", ignored_advisories={ID: why}) for why in ("unused", "")] == [PASSED, FAILED]
    for extra, expected in [
        ('withdrawn = "2020-01-01"', PASSED),
        ('informational = "unmaintained"', PASSED),
        ('informational = "unsound"', FAILED),
    ]:
        write_advisory(database, extra)
        assert run(database, "1.1.0") == expected, extra


def test_a_missing_old_or_unreadable_database_is_no_pass(database, capsys):
    assert [run(database / "missing"), run(database, days=32)] == [NOT_CHECKED] * 2
    assert capsys.readouterr().out.count("NOT CHECKED") == 2
    assert run(database, "1.1.0", days=32) == FAILED
    write_advisory(database, patched="soon")
    with pytest.raises(ValueError, match=ID):
        run(database)


def test_the_sbom_has_only_what_the_programs_use():
    tree = "0 bascule-cli v1 (/a b)|MIT|\n1 a v1|MIT/ISC|\n2 b v1|MIT|\n1 b v1|MIT| (*)\n\n0 tests v1||\n1 c v1|MIT|"
    locked = [{"name": name, "version": "1", "checksum": "00"} for name in ("bascule-cli", "tests", *"abc")]
    bom = sbom.document(crates.parse(tree, locked))
    edges = {entry["ref"]: entry["dependsOn"] for entry in bom["dependencies"]}
    assert edges == {"bascule": ["bascule-cli@1"], "bascule-cli@1": ["a@1", "b@1"], "a@1": ["b@1"], "b@1": []}
    assert [entry["licenses"][0]["expression"] for entry in bom["components"]] == ["MIT OR ISC", "MIT", "MIT", "0BSD"]
