"""Runs programs, waits for conditions, and routes an event."""

import json
import shutil
import subprocess
import time
import uuid
from pathlib import Path

import pytest

TREE = Path(__file__).resolve().parents[2]


def run(*command, code=0, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, **options)
    assert done.returncode == code, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout if code == 0 else done.stdout + done.stderr


def succeeds(*command, **options):
    return subprocess.run(command, capture_output=True, timeout=120, **options).returncode == 0


def tool(name):
    return shutil.which(name) or pytest.skip(f"SKIP: {name} is not on the PATH")


def wait_for(what, condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"waited {seconds} s until {what}"
        time.sleep(0.5)


def add_route(bascule):
    """`bascule` runs the CLI with its arguments and returns the output."""
    bascule("queue", "create", "orders")
    bascule("rule", "put", "paid", "--pattern", '{"detail":{"state":["paid"]}}')
    bascule("target", "put", "--rule", "paid", "--id", "q", "--arn", "arn:aws:sqs:eu-central-1:000000000000:orders")


def put_event(bascule):
    order = uuid.uuid4().hex
    detail = json.dumps({"state": "paid", "order": order})
    bascule("event", "put", "--source", "shop", "--detail-type", "Order", "--detail", detail)
    return order


def expect_event(bascule, order):
    wait_for("the event is in the queue", lambda: order in bascule("queue", "receive", "orders", "--output", "json"))
