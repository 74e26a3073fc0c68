"""Runs development nodes and three-node clusters on loopback, and sets them up with the CLI."""

import contextlib
import json
import os
import select
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]

TIMEOUT_SECONDS = 90
# Fewer shard groups need less processor time to start and to idle.
GROUPS = 3


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    pause = 0.02
    while not condition():
        assert time.monotonic() < deadline, f"waited {TIMEOUT_SECONDS} seconds until {what}"
        time.sleep(pause)
        # Many conditions start the CLI, which would slow down what they wait for.
        pause = min(1.5 * pause, 0.25)


def run(program: str, *arguments: object) -> str:
    """Runs the program that the variable `program` names, and returns its output."""
    command = [os.environ[program], *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, env={}, timeout=TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stderr
    return done.stdout


def write_context(file: Path, endpoints: list[str], pki: Path) -> Path:
    """Writes a context file with the operator's certificate from the folder `pki`."""
    files = {"ca": "authority.pem", "certificate": "operator.pem", "key": "operator.key"}
    values = {"endpoint": endpoints} | {key: str(pki / name) for key, name in files.items()}
    file.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in values.items()))
    return file


class Daemon:
    """One `basculed` process, which can be killed and started again."""

    def __init__(self, log: Path, *arguments: object) -> None:
        self.log, self.command = log, [os.environ["BASCULED"], *map(str, arguments)]
        self.process: subprocess.Popen[bytes] | None = None
        self.endpoint = ""

    def start(self) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdout=subprocess.PIPE, stderr=log, env={})
        assert self.process.stdout
        readable, _, _ = select.select([self.process.stdout], [], [], TIMEOUT_SECONDS)
        line = self.process.stdout.readline() if readable else b""
        assert line, f"basculed did not start:\n{self.log.read_text()[-4000:]}"
        self.endpoint = f"https://{json.loads(line)['grpc']}"

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.communicate()
        self.process = None


class Cluster:
    """Running daemons, and a context file that names all of them."""

    def __init__(self, folder: Path, pki: Path, daemons: list[Daemon]) -> None:
        self.folder, self.pki, self.daemons = folder, pki, daemons
        self.endpoints = [daemon.endpoint for daemon in daemons]
        self.context = write_context(folder / "all.toml", self.endpoints, pki)

    def cli(self, *arguments: object) -> Json:
        output: Json = json.loads(run("BASCULE", "--context", self.context, "-o", "json", *arguments) or "{}")
        return output

    def route(self, source: str, queue: str) -> str:
        """Creates a queue for the events from `source`, and returns its ARN."""
        arn: str = self.cli("queue", "create", queue)["Arn"]
        self.cli("rule", "put", queue, "--pattern", json.dumps({"source": [source]}))
        self.cli("target", "put", "--rule", queue, "--id", "queue", "--arn", arn)
        return arn

    def dead_letter_queue(self, queue: str) -> str:
        """Gives a queue a dead-letter queue, and returns its name."""
        name = f"{queue}-failed"
        arn = self.cli("queue", "create", name)["Arn"]
        self.cli("queue", "update", queue, "--redrive-arn", arn, "--max-receive-count", 10)
        return name

    def counts(self, queue: str) -> tuple[int, int]:
        """The numbers of visible and of hidden messages."""
        described = self.cli("queue", "describe", queue)
        return described["VisibleMessageCount"], described["InFlightMessageCount"]

    def can_lose_a_node(self) -> bool:
        status = self.cli("cluster", "status")
        return not status["Wrong"] and all(group["QuorumMargin"] == "1" for group in status["Groups"])


@contextlib.contextmanager
def dev_node(folder: Path) -> Iterator[Cluster]:
    ports = [word for flag in ("--grpc", "--admin", "--aws") for word in (flag, "127.0.0.1:0")]
    daemon = Daemon(folder / "log", "dev", "--data", folder / "dev", "--set", f"node.groups={GROUPS}", *ports)
    try:
        daemon.start()
        yield Cluster(folder, folder / "dev/pki", [daemon])
    finally:
        daemon.kill()


@contextlib.contextmanager
def three_nodes(folder: Path) -> Iterator[Cluster]:
    pki, daemons = folder / "1/pki", list[Daemon]()
    with contextlib.ExitStack() as stack:
        for number in (1, 2, 3):
            config = _configure(folder / str(number), _reserve_port(stack), _reserve_port(stack))
            if daemons:
                token = Cluster(folder, pki, daemons).cli("cluster", "token", "create")["Token"]
                run("BASCULED", "join", "--config", config, "--token", token)
            else:
                run("BASCULED", "init", "--config", config)
            daemons.append(Daemon(config.with_name("log"), "--config", config))
            stack.callback(daemons[-1].kill)
            daemons[-1].start()
        yield Cluster(folder, pki, daemons)


def _reserve_port(stack: contextlib.ExitStack) -> int:
    """A bound socket that does not listen keeps the system from handing out the port while its node is down."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return int(holder.getsockname()[1])


def _configure(home: Path, grpc_port: int, peer_port: int) -> Path:
    home.mkdir()
    config = home / "node.toml"
    config.write_text(f"""
        [node]
        data = "{home}/data"
        zone = "zone-{home.name}"
        region = "us-east-1"
        account = "000000000000"
        groups = {GROUPS}
        [listen]
        grpc = "127.0.0.1:{grpc_port}"
        peer = "127.0.0.1:{peer_port}"
        admin = "127.0.0.1:0"
        [tls]
        folder = "{home}/pki"
        [keys]
        root = "{home}/root.key"
    """)
    return config
