"""Runs podman in network, mount and process namespaces of its own, with its storage in a test's folder."""

import resource
import subprocess
from pathlib import Path
from typing import Any

from support import Word, run, succeeds, tool, wait_for

SOCKET = "unix:///run/podman.sock"
# podman would raise these, which needs a capability that root in a container often lacks.
LIMITS = {"nofile": min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 65536), "nproc": 4096}
ULIMITS = [f"{name}={value}:{value}" for name, value in LIMITS.items()]
CONFIGURATION = f"""[containers]
cgroups = "disabled"
pids_limit = 0
log_driver = "k8s-file"
default_ulimits = {ULIMITS}
[engine]
runtime = "crun"
cgroup_manager = "cgroupfs"
events_logger = "file"
pull_policy = "never"
[network]
network_backend = "netavark"
network_config_dir = "/run/networks"
"""
SETUP = """mount -t overlay -o "lowerdir=$1/usr:/usr" overlay /usr
mount -t overlay -o "lowerdir=$1/etc:/etc" overlay /etc
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -o remount,bind,ro /sys/fs/cgroup
for folder in /run /dev/shm /var/lib /var/tmp; do mount -t tmpfs tmpfs $folder; done
mkdir /run/bin /var/lib/containers
mount --bind "$2" /var/lib/containers
for name in iptables ip6tables; do ln -s /usr/sbin/xtables-nft-multi /run/bin/$name; done
ip link set lo up
echo
# As process 1, the shell reaps the containers' monitors while it waits.
cat
exit"""


class Podman:
    def __init__(self, folder: Path) -> None:
        layer = Path(tool("podman")).resolve().parents[2]
        self.folder = folder
        (folder / "storage").mkdir()
        (folder / "containers.conf").write_text(CONFIGURATION)
        spaces = ("--net", "--mount", "--cgroup", "--pid", "--fork", "--kill-child", "--mount-proc")
        command: list[Word] = ["unshare", *spaces, "sh", "-ec", SETUP, "-", layer, folder / "storage"]
        self.holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.holder.stdout and self.holder.stdout.readline(), "cannot prepare the namespaces for podman"
        self.first = Path(f"/proc/{self.holder.pid}/task/{self.holder.pid}/children").read_text().strip()

    def command(self, *words: Word) -> list[Word]:
        """Returns the command that runs a program beside podman."""
        variables = ["PATH=/run/bin:/usr/sbin:/usr/bin", f"HOME={self.folder}", f"DOCKER_HOST={SOCKET}"]
        variables += [f"CONTAINERS_CONF={self.folder}/containers.conf", "AWS_EC2_METADATA_DISABLED=true"]
        enter = ("nsenter", "--target", self.first, "--net", "--mount", "--cgroup", "--pid")
        return [*enter, "env", "-i", *variables, *words]

    def __call__(self, *words: Word, **options: Any) -> str:
        return run(*self.command("podman", *words), **options)

    def serve(self) -> None:
        """Starts the API that Compose talks to."""
        subprocess.Popen(self.command("podman", "system", "service", "--time=0", SOCKET))
        wait_for("podman's API answers", lambda: succeeds(*self.command("podman", "--url", SOCKET, "version")))

    def close(self) -> None:
        """Ends every process in the namespaces."""
        self.holder.communicate(timeout=60)
