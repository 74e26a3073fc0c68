"""Boots Debian machines with real systemd, in containers that are connected only to each other."""

import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import pytest

from support import Word, run, succeeds, wait_for

Process = subprocess.Popen[bytes]
NUMBERS = (1, 2, 3)
SIMULATED_TPM = "SYSTEMD_TPM2_DEVICE=swtpm:host=127.0.0.1,port=2321"
ENVIRONMENT = ("HOME=/root", "PATH=/usr/sbin:/usr/bin", "AWS_EC2_METADATA_DISABLED=true", SIMULATED_TPM)
TPM_UNIT = """[Unit]
Before=basculed.service
[Service]
Type=forking
StateDirectory=tpm
ExecStart=swtpm socket --tpm2 --daemon --tpmstate dir=/var/lib/tpm --flags not-need-init,startup-clear \\
    --server type=tcp,port=2321 --ctrl type=tcp,port=2322 --seccomp action=none
[Install]
WantedBy=multi-user.target
"""
# Nodes use plain HTTP only with private addresses.
S3_HOST, S3_PORT = "10.0.0.100", "9000"
# systemd-nspawn does not allow these by default.
SANDBOX_CALLS = "landlock_create_ruleset landlock_add_rule landlock_restrict_self"


def debian_root() -> Path:
    """Returns the system that `install-systemd` has installed."""
    if os.geteuid() != 0:
        pytest.skip("SKIP: this test needs root, namespaces and iproute2")
    root = Path(os.environ.get("BASCULE_SYSTEMD", "/nonexistent"), "root")
    if not root.is_dir():
        pytest.skip("SKIP: tests/deployment/install-systemd has not installed Debian")
    return root


def new_cgroup() -> Path:
    """Creates a cgroup below that of this process. systemd needs one to manage."""
    mounts = [line.split() for line in Path("/proc/self/mounts").read_text().splitlines()]
    places = [Path(fields[1]) for fields in mounts if fields[2] == "cgroup2"]
    if not places or not os.access(places[0], os.W_OK):
        pytest.skip("SKIP: this test needs root and a writable cgroup2 file system")
    own = Path("/proc/self/cgroup").read_text().split("0::/")[1].splitlines()[0]
    return Path(tempfile.mkdtemp(prefix="bascule-test-", dir=places[0] / own))


def new_network_namespace() -> Process:
    """Returns a process that holds the namespace until its input is closed."""
    command = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
    holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    if not (holder.stdout and holder.stdout.readline()):
        pytest.skip("SKIP: this test needs root, namespaces and iproute2")
    return holder


def ip(namespace: Process, *commands: str) -> None:
    run("nsenter", "--target", str(namespace.pid), "--net", "ip", "-batch", "-", input="\n".join(commands) + "\n")


class Machine:
    """A copy of the installed Debian. Its disk outlasts a reboot."""

    def __init__(self, lan: Lan, number: int) -> None:
        self.lan, self.name = lan, f"node{number}"
        self.folder, self.cgroup = lan.folder / self.name, lan.cgroup / self.name
        self.container: Process | None = None
        self.network = new_network_namespace()
        ip(
            lan.switch,
            f"link add name {self.name} type veth peer name eth0 netns {self.network.pid}",
            f"link set dev {self.name} master lan up",
        )
        ip(self.network, "link set dev lo up", f"address add 192.0.2.{number}/24 dev eth0", "link set dev eth0 up")
        ip(self.network, f"address add 10.0.0.{number}/24 dev eth0")
        for folder in ("changes/etc", "work", "root"):
            (self.folder / folder).mkdir(parents=True)
        hosts = "127.0.0.1 localhost\n" + "".join(f"192.0.2.{n} node{n}.example.internal\n" for n in NUMBERS)
        (self.folder / "changes/etc/hosts").write_text(hosts)
        run("chmod", "-R", "u=rwX,go=rX", self.folder / "changes")

    def power_on(self) -> None:
        """Returns once systemd accepts commands, which can be before the boot has finished."""
        debian = self.lan.debian
        (loader,) = debian.glob("usr/lib/*-linux-gnu/ld-linux*")
        nspawn: list[Word] = [loader, "--library-path", f"{loader.parent}:{loader.parent}/systemd"]
        nspawn += [debian / "usr/bin/systemd-nspawn", "--boot", "--directory=root", f"--machine={self.name}"]
        nspawn += ["--register=no", "--keep-unit", "--resolv-conf=off", "--link-journal=no", "--console=pipe"]
        nspawn += [f"--bind={self.lan.shared}:/mnt", f"--system-call-filter={SANDBOX_CALLS}"]
        steps = f"""mount -t overlay -o lowerdir={shlex.quote(str(debian))},upperdir=changes,workdir=work overlay root
            mount -t sysfs sysfs /sys
            mount -t cgroup2 cgroup2 /sys/fs/cgroup
            mount -t tmpfs tmpfs /run
            exec env -i SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 {shlex.join(map(str, nspawn))}"""
        self.cgroup.mkdir()
        command: list[Word] = ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', self.cgroup]
        command += ["nsenter", "--target", str(self.network.pid), "--net"]
        command += ["unshare", "--cgroup", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec", steps]
        console = self.folder / "console"
        with console.open("w") as output:
            container = self.container = subprocess.Popen(
                command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )

        def answers() -> bool:
            assert container.poll() is None, f"{self.name} did not boot:\n{console.read_text()}"
            return self.init() is not None and self.succeeds("systemctl is-active basic.target")

        wait_for(f"systemd runs on {self.name}", answers)

    def wait_for_boot(self) -> None:
        wait_for(f"{self.name} has booted", lambda: self.succeeds("systemctl is-active multi-user.target"), seconds=60)

    def shut_down(self) -> None:
        assert self.container
        # The command can be killed before it returns.
        self.succeeds("systemctl poweroff")
        self.container.wait(120)
        self.power_off()

    def power_off(self) -> None:
        if self.container:
            self.container.kill()
            self.container.wait()
            self.container = None
            wait_for("all processes have ended", lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text())
            for folder, _, _ in os.walk(self.cgroup, topdown=False):
                os.rmdir(folder)

    def init(self) -> str | None:
        """Returns the process id of systemd."""
        processes = self.cgroup / "payload/init.scope/cgroup.procs"
        return min(processes.read_text().split(), key=int, default=None) if processes.exists() else None

    def shell(self, script: str) -> list[str]:
        init = self.init()
        assert init, f"{self.name} is off"
        return ["nsenter", "--target", init, "--all", "env", "-i", "-C", "/root", *ENVIRONMENT, "sh", "-ec", script]

    def run(self, script: str, code: int = 0, **options: Any) -> str:
        """Runs a shell script as root. Unless there is input, a question gets no answer."""
        options.setdefault("input", "")
        return run(*self.shell(script), code=code, **options)

    def succeeds(self, script: str) -> bool:
        return succeeds(*self.shell(script), input=b"")

    def bascule(self, *words: str) -> str:
        return self.run(shlex.join(["bascule", *words]))

    def write(self, path: str, text: str) -> None:
        self.run(f"cat >{shlex.quote(path)}", input=text)

    def add_tpm(self) -> None:
        """Gives the machine a simulated TPM, which outlasts a reboot."""
        self.write("/etc/systemd/system/tpm.service", TPM_UNIT)
        self.run("cat >>/etc/systemd/system.conf", input=f"ManagerEnvironment={SIMULATED_TPM}\n")
        self.run("systemctl daemon-reexec; systemctl enable --now tpm")

    def service(self, name: str) -> str:
        """Returns a property of basculed.service."""
        return self.run(f"systemctl show --value --property {name} basculed").strip()

    def journal(self) -> str:
        return self.run("journalctl --sync; journalctl --unit basculed --output cat")


class Lan:
    """The machines of one test. They all have the folder `shared` as /mnt."""

    def __init__(self, folder: Path) -> None:
        self.debian, self.folder, self.shared = debian_root(), folder, folder / "shared"
        self.machines: list[Machine] = []
        self.servers: list[Process] = []
        self.shared.mkdir()
        self.switch = new_network_namespace()
        ip(self.switch, "link add name lan type bridge", "link set dev lan up")
        self.cgroup = new_cgroup()

    def boot(self) -> Machine:
        """Adds the next of the machines node1.example.internal to node3.example.internal."""
        machine = Machine(self, NUMBERS[len(self.machines)])
        self.machines.append(machine)
        machine.power_on()
        machine.wait_for_boot()
        return machine

    def add_bucket(self, name: str) -> str:
        """Starts an S3 server with one bucket, and returns its URL."""
        ip(self.switch, "link set dev lo up", f"address add {S3_HOST}/24 dev lan")
        python = ["nsenter", "--target", str(self.switch.pid), "--net", sys.executable]
        command = [*python, "-m", "moto.server", "--host", S3_HOST, "--port", S3_PORT]
        self.servers.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        create = f"import http.client as h; c = h.HTTPConnection('{S3_HOST}', {S3_PORT}); c.request('PUT', '/{name}')"
        wait_for(
            "the bucket exists", lambda: succeeds(*python, "-c", f"{create}; assert c.getresponse().status == 200")
        )
        return f"http://{S3_HOST}:{S3_PORT}"

    def close(self) -> None:
        try:
            # pytest shows this if the test failed.
            for machine in filter(Machine.init, self.machines):
                print(f"--- {machine.name}", *machine.journal().splitlines()[-25:], sep="\n")
        finally:
            for machine in self.machines:
                machine.power_off()
                machine.network.communicate()
            for server in self.servers:
                server.kill()
                server.wait()
            self.switch.communicate()
            self.cgroup.rmdir()
            run("rm", "-rf", self.folder)
