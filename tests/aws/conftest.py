"""Fixtures for all tests of the AWS endpoint, and the check that docs/reference/compatibility.md matches them."""

import difflib
import os
from pathlib import Path

import pytest

from harness import coverage, parts
from harness.daemon import Daemon, isolate

pytest_plugins = ["harness.pipes", "harness.routing"]

PAGE = Path(__file__).parents[2] / "docs/reference/compatibility.md"

isolate()


@pytest.fixture(scope="session")
def daemon(tmp_path_factory):
    """The daemon that all tests share. A test that needs other settings starts its own `Daemon`."""
    with Daemon(tmp_path_factory.mktemp("daemon")) as running:
        yield running


@pytest.fixture(scope="session")
def events(daemon):
    return daemon.client("events")


@pytest.fixture(scope="session")
def sqs(daemon):
    return daemon.client("sqs")


@pytest.fixture(scope="session")
def iam(daemon):
    return daemon.client("iam")


@pytest.fixture(scope="session")
def sts(daemon):
    return daemon.client("sts")


@pytest.fixture(scope="session")
def nobody(daemon):
    """The keys of a user without permissions."""
    return daemon.user()


def pytest_addoption(parser):
    parser.addoption(
        "--check-docs", action="store_true", help="fail if docs/reference/compatibility.md differs from this run"
    )
    parser.addoption("--update-docs", action="store_true", help="write docs/reference/compatibility.md from this run")
    parser.addoption("--part", help="run only this one of --parts")
    parser.addoption("--parts", type=str.split, help="the names of all parts, separated by spaces")
    parser.addoption("--records", type=Path, help="the folder in which the parts leave their records")


def pytest_configure(config):
    if part := config.getoption("--part"):
        if not {part, parts.OTHERS} <= set(config.getoption("--parts") or ()) or not config.getoption("--records"):
            raise pytest.UsageError(f"--part needs --records, and --parts with `{part}` and `{parts.OTHERS}`")


def pytest_ignore_collect(collection_path, config):
    part = config.getoption("--part")
    if part and collection_path.match("test_*.py") and parts.of(collection_path, config.getoption("--parts")) != part:
        return True
    return None


def pytest_runtest_logreport(report):
    """Tells the runner of `./x test` about a skip, which pytest's exit code does not show."""
    if report.skipped and (path := os.environ.get("BASCULE_SKIPS")):
        with open(path, "a") as skips:
            skips.write(f"aws::{report.nodeid}: {report.longrepr[2].removeprefix('Skipped: ')}\n")


def pytest_sessionfinish(session, exitstatus):
    if exitstatus != pytest.ExitCode.OK:
        return
    if part := session.config.getoption("--part"):
        folder = session.config.getoption("--records") / parts.version()
        if not parts.join(folder, part, session.config.getoption("--parts")):
            return
    if session.config.getoption("--update-docs"):
        PAGE.write_text(coverage.page())
    elif session.config.getoption("--check-docs"):
        changes = list(difflib.unified_diff(PAGE.read_text().splitlines(), coverage.page().splitlines(), n=0))
        if changes:
            print(
                "", *changes, "docs/reference/compatibility.md is out of date. Run `./x aws --update-docs`.", sep="\n"
            )
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
