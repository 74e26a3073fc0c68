"""The manual's example of a producer that fails over between two regions."""

import os
import runpy
import signal
from pathlib import Path

import pytest

from harness import eventually
from harness.daemon import Daemon

EXAMPLE = runpy.run_path(str(Path(__file__).parents[2] / "examples/python/put_with_failover.py"))


def profile(daemon):
    return f"""[profile {daemon.region}]
region = {daemon.region}
endpoint_url = {daemon.endpoint}
ca_bundle = {daemon.ca_bundle}
aws_access_key_id = {daemon.keys["AccessKeyId"]}
aws_secret_access_key = {daemon.keys["SecretAccessKey"]}
"""


def test_puts_fail_over_return_and_admit_duplicates(daemon, tmp_path, monkeypatch):
    with Daemon(tmp_path, "--set", "node.region=eu-west-1", groups=1) as first:
        (tmp_path / "config").write_text(profile(first) + profile(daemon))
        monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
        producer = EXAMPLE["Producer"]([first.region, daemon.region], rest_seconds=0.5)

        def put(**members):
            accepted = producer.put(EXAMPLE["order"]() | members)
            return accepted.region, accepted.may_be_duplicate

        assert put() == (first.region, False)
        with pytest.raises(ValueError, match="MalformedDetail"):
            put(Detail="[]")

        first.process.send_signal(signal.SIGSTOP)
        # Until all its threads have stopped, the daemon can still answer.
        os.waitid(os.P_PID, first.process.pid, os.WSTOPPED)
        assert put() == (daemon.region, True)
        first.process.send_signal(signal.SIGCONT)
        eventually(lambda: put() == (first.region, False))

        first.process.kill()
        first.process.wait()
        assert put() == (daemon.region, False)
