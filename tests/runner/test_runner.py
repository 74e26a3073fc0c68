"""Tests the selection, execution and counting of tests."""

import time
from pathlib import Path

import pytest

import changes
import execution
import programs
import report

PACKAGES = changes.transitive(
    {
        "bascule-model": {"serde"},
        "bascule-api": {"bascule-model"},
        "bascule-cli": {"bascule-api"},
        "bascule-tests": {"bascule-api"},
    }
)
MODULES = changes.transitive({"archives": {"operator"}, "operator": set(), "aws": set(), "simulation": set()})
TESTS = {
    "model": programs.Test("bascule-model", "bascule_model", "a::b"),
    "cli": programs.Test("bascule-cli", "bascule", "a::b"),
    "simulation": programs.Test("bascule-tests", "simulation", "simulation::a"),
    "tidy": programs.Test("bascule-tests", "tidy", "tidy::a"),
    **{name: programs.Test("bascule-tests", "daemons", f"{name}::a") for name in ["archives", "aws", "manual"]},
}


@pytest.mark.parametrize(
    ("file", "expected"),
    [
        ("crates/model/src/arn.rs", "model cli simulation tidy archives aws manual"),
        ("crates/cli/src/main.rs", "cli tidy archives aws manual"),
        ("crates/model/src/arn/tests.rs", "model tidy manual"),
        ("crates/features/model/src/tests.rs", "model tidy manual"),
        ("docs/guides/queues.md", "tidy aws manual"),
        ("README.md", "tidy aws manual"),
        ("tests/tests/operator/shell.rs", "tidy archives manual"),
        ("tests/tests/simulation/disk.rs", "simulation tidy manual"),
        ("tests/aws/test_sqs.py", "tidy aws manual"),
        ("clients/go/client.go", "tidy manual"),
        ("tests/harness/wait.rs", "simulation tidy archives aws manual"),
        ("Cargo.lock", "model cli simulation tidy archives aws manual"),
        ("crates/removed/src/lib.rs", "model cli simulation tidy archives aws manual"),
    ],
)
def test_a_change_selects_the_tests_that_it_can_affect(file, expected):
    assert [name for name, test in TESTS.items() if changes.affects(file, test, PACKAGES, MODULES)] == expected.split()


def script(folder, name, body):
    path = folder / name
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)
    return programs.Test("package", "program", name, path, folder)


def test_only_a_test_that_ran_and_succeeded_counts_as_passed(tmp_path):
    passed = "echo 'test result: ok. 1 passed'"
    bodies = {
        "passes": passed,
        "skips": f'echo "skips: no disk" >"$BASCULE_SKIPS"; {passed}',
        "fails": f"{passed}; printf 'noise\\nError: why\\n  and how\\n'; exit 101",
        "crashes": "kill -KILL $$",
        "runs_nothing": "echo 'test result: ok. 0 passed'",
    }
    results = list(execution.run_all([script(tmp_path, *row) for row in bodies.items()], 2, 60, tmp_path))
    verdicts = {result.test.name: report.verdict(result) for result in results}
    assert verdicts == {"passes": "PASS", "skips": "SKIP", "fails": "FAIL", "crashes": "FAIL", "runs_nothing": "FAIL"}
    summary = report.summary(results, {"build": 3})
    assert summary.endswith("\n1 passed, 3 failed, 1 skipped")
    assert "SKIPPED skips: no disk" in summary and "3 s  build" in summary
    assert "Most processor time:\n" in summary
    assert "FAILED program fails: Error: why and how\n" in summary


def test_a_long_reason_keeps_its_start_and_its_end():
    reason = report.reason("output\nError: Traceback\n" + "  a frame\n" * 500 + "KeyError: 'event'\n")
    assert reason.startswith("Error: Traceback a frame") and reason.endswith("a frame KeyError: 'event'")
    assert len(reason) < 1_000


def test_a_test_past_its_limit_fails(tmp_path):
    [result] = execution.run_all([script(tmp_path, "hangs", "sleep 600")], 1, 0.1, tmp_path)
    assert "limit of 0.1 s" in result.failure


def test_processes_that_a_test_leaves_are_killed(tmp_path):
    list(execution.run_all([script(tmp_path, "leaks", "sleep 600 & echo $! >pid")], 1, 60, tmp_path))
    pid, deadline = (tmp_path / "pid").read_text().strip(), time.monotonic() + 30
    while is_alive(pid):
        assert time.monotonic() < deadline


def is_alive(pid):
    try:
        return "zombie" not in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False


@pytest.mark.parametrize("text", ["", "[]", '{"a": null}', "\ufeff{}"])
def test_a_damaged_file_of_times_counts_as_empty(tmp_path, text):
    (tmp_path / "times").write_text(text)
    assert report.read_times(tmp_path / "times") == {}


def test_a_ranking_adds_up_each_name_and_begins_with_the_largest():
    assert report.ranking([(2, "a"), (3, "b"), (2, "a")]) == ["    4.0 s  a", "    3.0 s  b"]
