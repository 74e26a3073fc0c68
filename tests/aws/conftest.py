"""Fixtures for all tests of the AWS endpoint, and the check that docs/compatibility.md matches them."""

import difflib
from pathlib import Path

import pytest

from harness import coverage
from harness.daemon import Daemon, isolate

pytest_plugins = ["harness.routing"]

PAGE = Path(__file__).parents[2] / "docs/compatibility.md"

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
    parser.addoption("--check-docs", action="store_true", help="fail if docs/compatibility.md differs from this run")
    parser.addoption("--update-docs", action="store_true", help="write docs/compatibility.md from this run")


def pytest_sessionfinish(session, exitstatus):
    if exitstatus != pytest.ExitCode.OK:
        return
    if session.config.getoption("--update-docs"):
        PAGE.write_text(coverage.page())
    elif session.config.getoption("--check-docs"):
        changes = list(difflib.unified_diff(PAGE.read_text().splitlines(), coverage.page().splitlines(), n=0))
        if changes:
            print("", *changes, "docs/compatibility.md is out of date. Run `./x aws --update-docs`.", sep="\n")
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
