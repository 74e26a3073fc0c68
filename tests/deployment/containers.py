"""Runs the image's files as a container engine would: as its user, on a read-only root, in namespaces of their own."""

import os
import shlex
import signal
import subprocess
import threading
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support import Document, Word, run

Process = subprocess.Popen[bytes]
# Maps paths in a container to a path outside, and whether it is read-only.
Mounts = dict[str, tuple[Path, bool]]


@dataclass
class Image:
    root: Path
    settings: Document


class Network:
    """A bridge in the tests' network namespace, and a hosts file in place of DNS."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.count = folder, 0
        self.processes: list[Process] = []
        self.lock = threading.Lock()
        self.hosts = folder / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.hosts.chmod(0o644)
        run("ip", "link", "add", "name", "bridge0", "type", "bridge")
        run("ip", "link", "set", "dev", "bridge0", "up")

    def add_host(self) -> tuple[str, str]:
        """Returns the id of a process that holds a new network namespace, and its address."""
        with self.lock:
            self.count += 1
            address = f"192.0.2.{self.count}"
        holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep 3600"], stdout=subprocess.PIPE)
        self.processes.append(holder)
        assert holder.stdout and holder.stdout.readline(), "cannot create a network namespace"
        pid, link = str(holder.pid), f"host{holder.pid}"
        run("ip", "link", "add", "name", link, "type", "veth", "peer", "name", "eth0", "netns", pid)
        run("ip", "link", "set", "dev", link, "master", "bridge0", "up")
        steps = f"link set dev lo up\naddress add {address}/24 dev eth0\nlink set dev eth0 up\n"
        run("nsenter", "--target", pid, "--net", "ip", "-batch", "-", input=steps)
        return pid, address

    def set_name(self, name: str, address: str | None) -> None:
        # Containers have mounted this file, so it can neither be replaced nor be empty for a moment.
        with self.lock, self.hosts.open("r+") as file:
            others = [line for line in file.readlines() if line.split()[1] != name]
            file.seek(0)
            file.write("".join(others) + (f"{address} {name}\n" if address else ""))
            file.truncate()

    def close(self) -> None:
        for process in self.processes:
            send_signal(process, signal.SIGKILL)
            process.kill()
            process.wait()
        run("ip", "link", "delete", "dev", "bridge0")
        # pytest shows this if the test failed.
        for log in sorted(self.folder.glob("*.log")):
            print(f"--- {log.name}", *log.read_text().splitlines()[-25:], sep="\n")


def send_signal(process: Process, number: int) -> None:
    """Signals process 1 of a container, which is the child of `unshare`."""
    if process.poll() is None:
        for child in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
            with suppress(ProcessLookupError):
                os.kill(int(child), number)


class Container:
    def __init__(self, image: Image, network: Network, host: str, mounts: Mounts, environment: dict[str, str]) -> None:
        self.image, self.network, self.host = image, network, host
        devices = {device: (Path(device), False) for device in ("/dev/null", "/dev/urandom")}
        self.mounts = mounts | devices | {"/etc/hosts": (network.hosts, True)}
        self.environment = dict(pair.split("=", 1) for pair in image.settings["Env"]) | environment
        self.environment["AWS_EC2_METADATA_DISABLED"] = "true"
        (image.root / "proc").mkdir(exist_ok=True)
        for path, (source, _) in self.mounts.items():
            place = image.root / path[1:]
            place.parent.mkdir(parents=True, exist_ok=True)
            place.mkdir(exist_ok=True) if source.is_dir() else place.touch()

    def command(self, *words: Word) -> list[str]:
        """Returns the command that runs `words` in the container."""
        root = self.image.root
        user, group = self.image.settings["User"].split(":")
        steps: list[list[Word]] = [
            ["mount", "--bind", "-o", "ro", root, root],
            ["mount", "-t", "proc", "proc", root / "proc"],
        ]
        for path, (source, read_only) in self.mounts.items():
            steps.append(["mount", "--bind", "-o", "ro" if read_only else "rw", source, root / path[1:]])
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        enter: list[Word] = ["/usr/bin/unshare", "--root", root, "--setuid", user, "--setgid", group]
        steps.append(["exec", "setpriv", "--no-new-privs", "env", "-i", *variables, *enter, *words])
        script = " && ".join(shlex.join(map(str, step)) for step in steps)
        return ["nsenter", "--target", self.host, "--net", "unshare", "--mount", "--pid", "--fork", "sh", "-c", script]

    def start(self, log: str, *words: Word) -> Process:
        with open(self.network.folder / f"{log}.log", "a") as output:
            process = subprocess.Popen(self.command(*words), stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        self.network.processes.append(process)
        return process

    def run(self, *words: Word, **options: Any) -> str:
        return run(*self.command(*words), **options)
