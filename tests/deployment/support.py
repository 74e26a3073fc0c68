"""Runs programs, waits for conditions, and routes an event."""

import json
import platform
import shutil
import subprocess
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

TREE = Path(__file__).resolve().parents[2]
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
[NATIVE] = [architecture for architecture, machine in MACHINES.items() if machine == platform.machine()]
# The TypeScript client is a .tgz file too.
CHART = "bascule-[0-9]*.tgz"

Word = str | Path
# Parsed JSON or YAML.
Document = dict[str, Any]
# Finds the one file of the release that matches a pattern.
ReleaseFile = Callable[[str], Path]
# Runs the CLI with its arguments, and returns the output.
Cli = Callable[..., str]


def run(*command: Word, code: int = 0, timeout: int = 120, **options: Any) -> str:
    done: subprocess.CompletedProcess[str] = subprocess.run(
        command, capture_output=True, text=True, timeout=timeout, **options
    )
    assert done.returncode == code, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout if code == 0 else done.stdout + done.stderr


def succeeds(*command: Word, **options: Any) -> bool:
    return subprocess.run(command, capture_output=True, timeout=120, **options).returncode == 0


def tool(name: str) -> str:
    return shutil.which(name) or pytest.skip(f"SKIP: {name} is not on the PATH")


def wait_for(what: str, condition: Callable[[], object], seconds: int = 120) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"waited {seconds} s until {what}"
        time.sleep(0.5)


def add_route(bascule: Cli) -> None:
    bascule("queue", "create", "orders")
    bascule("rule", "put", "paid", "--pattern", '{"detail":{"state":["paid"]}}')
    bascule("target", "put", "--rule", "paid", "--id", "q", "--arn", "arn:aws:sqs:eu-central-1:000000000000:orders")


def put_event(bascule: Cli) -> str:
    order = uuid.uuid4().hex
    detail = json.dumps({"state": "paid", "order": order})
    bascule("event", "put", "--source", "shop", "--detail-type", "Order", "--detail", detail)
    return order


def expect_event(bascule: Cli, order: str) -> None:
    wait_for("the event is in the queue", lambda: order in bascule("queue", "receive", "orders", "--output", "json"))
