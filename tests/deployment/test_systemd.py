"""Runs the package under real systemd. The commands come from the manual, so that it stays true."""

import json
import lzma
import os
import re
import shutil
import textwrap
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from support import NATIVE, TREE, Document, ReleaseFile, add_route, expect_event, put_event, run, wait_for
from systemd_machines import Lan, Machine, debian_root

CONFIG = "/etc/bascule/basculed.toml"
SCOPE = "--region eu-central-1 --account 000000000000"
NODES = [f"node{number}.example.internal" for number in (1, 2, 3)]
BUCKET_CREDENTIALS = "[default]\naws_access_key_id = AKIDEXAMPLE\naws_secret_access_key = example\n"
COMMIT_OF_0_3_0 = "680f79c"
# Describes what the setup of a node changes.
MACHINE_STATE = f"""find /etc/bascule -printf '%p %u %m\\n' | sort; ls -A /var/lib/bascule; cat {CONFIG}
    find /etc/systemd/system /run -maxdepth 2 -path '*bascule*' | sort
    systemctl show --property ActiveState,UnitFileState basculed"""


def manual(page: str, heading: str, language: str = "sh") -> list[str]:
    """Returns the code blocks between a heading and the next one."""
    section = re.split(r"\n##+ ", (TREE / "docs" / page).read_text().split(f"# {heading}\n")[1])[0]
    return [textwrap.dedent(block) for block in re.findall(rf"```{language}\n(.*?) *```", section, re.DOTALL)]


@pytest.fixture
def lan(tmp_path: Path) -> Iterator[Lan]:
    made = Lan(tmp_path)
    yield made
    made.close()


@pytest.fixture(scope="session")
def package(release_file: ReleaseFile) -> Path:
    return release_file(f"*_{NATIVE}.deb")


@pytest.fixture(scope="session")
def old_package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Builds the package of 0.3.0 with that release's own scripts and programs."""
    debian_root()
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    released = Path(os.environ.get("BASCULE_RELEASED") or cache / "bascule/released", COMMIT_OF_0_3_0)
    if "BASCULE_RELEASED" not in os.environ and not released.is_dir():
        pytest.skip("SKIP: BASCULE_RELEASED is not set, and `./x campaign releases` has not built 0.3.0")
    folder = tmp_path_factory.mktemp("old")
    for name in ("basculed", "bascule"):
        (folder / name).write_bytes(lzma.decompress((released / f"{name}.xz").read_bytes()))
        (folder / name).chmod(0o755)
    run("git", "-C", TREE, "archive", "--prefix=tree/", "--output", folder / "tree.tar", COMMIT_OF_0_3_0)
    run("tar", "--extract", "--file", "tree.tar", cwd=folder)
    build = ("env", "DPKG_DEB_COMPRESSOR_TYPE=none", folder / "tree/deploy/deb/build")
    return Path(run(*build, "--programs", folder, "--out", folder).strip())


def install(machine: Machine, package: Path) -> None:
    if not (machine.lan.shared / package.name).exists():
        shutil.copy(package, machine.lan.shared)
    _, command = manual("operate/production.md", "Install")
    machine.run(f"rm -f ./*.deb; ln -s /mnt/{package.name} .\n{command}")


def new_machine(lan: Lan, package: Path) -> Machine:
    machine = lan.boot()
    install(machine, package)
    return machine


def configure_by_hand(machine: Machine) -> None:
    (text,) = manual("operate/production.md", "Configure", "toml")
    machine.write(CONFIG, text.replace("node1", machine.name).replace("zone-1", zone(machine)))
    machine.run(manual("operate/production.md", "Configure")[0])


def zone(machine: Machine) -> str:
    return machine.name.replace("node", "zone-")


def new_token(issuer: Machine, machine: Machine) -> str:
    _, create = manual("operate/production.md", "Join the other nodes")
    (token,) = re.findall(r"bascule1\.\S+", issuer.run(create.replace("zone-2", zone(machine))))
    return str(token)


def status(machine: Machine) -> Document:
    document: Document = json.loads(machine.bascule("cluster", "status", "--output", "json"))
    return document


def wait_for_margin(machine: Machine) -> None:
    def has_margin() -> bool:
        return all(str(group.get("QuorumMargin")) == "1" for group in status(machine)["Groups"])

    wait_for("every group can lose a node", has_margin)


def single_node(lan: Lan, package: Path) -> Machine:
    machine = new_machine(lan, package)
    machine.run(f"bascule-setup init {SCOPE} node1.example.internal")
    add_route(machine.bascule)
    return machine


def three_nodes(lan: Lan, package: Path) -> list[Machine]:
    machines = [new_machine(lan, package) for _ in range(3)]
    printed = re.findall(r"bascule-setup join .*", machines[0].run(f"bascule-setup init {SCOPE} {' '.join(NODES)}"))
    for machine, join in zip(machines[1:], printed, strict=True):
        machine.run(join)
    wait_for_margin(machines[0])
    return machines


def commands(heading: str) -> list[str]:
    """Returns the commands of a section of the production guide, each as one line."""
    return [
        line for block in manual("operate/production.md", heading) for line in block.replace("\\\n  ", "").splitlines()
    ]


def assert_sealed(machine: Machine) -> None:
    report = machine.run(f"runuser -u bascule -- basculed doctor --json --config {CONFIG}")
    found = {finding["check"]: finding["status"] for finding in json.loads(report)["findings"]}
    for name in ("seal", "recovery_key", "key_files", "file_access", "backup_location"):
        assert found[name] == "ok", report
    assert not machine.run("grep -rl 'PRIVATE KEY' /etc/bascule /var/lib/bascule || true")
    assert not machine.run("find /run -maxdepth 1 -name 'bascule-*'")


def restart_with(machine: Machine, *credentials: str) -> None:
    """Adds lines to the unit that load a credential."""
    machine.run("mkdir /etc/systemd/system/basculed.service.d")
    machine.write("/etc/systemd/system/basculed.service.d/key.conf", "\n".join(["[Service]", *credentials]))
    machine.run("systemctl daemon-reload; systemctl restart basculed; ls /run/credentials/basculed.service/*")


def add_recovery_key(machine: Machine, path: str) -> None:
    (setting,) = re.findall(r"recovery_public_key = .*", machine.run(f"basculed recovery-key create {path}"))
    machine.run(f"cat >>{CONFIG}", input=f"[keys]\n{setting}\n")


def seal(machine: Machine) -> None:
    machine.run("""cp -r /etc/bascule/pki .; rm /etc/bascule/pki/operator.*
        bascule context add prod --file pki/context.toml --replace
        head -c 32 /dev/urandom | base64 >seal""")
    add_recovery_key(machine, "recovery.key")
    machine.run(f"cat >>{CONFIG}", input='[seal]\nsecret_file = "/run/credentials/basculed.service/seal"\n')
    restart_with(machine, "LoadCredential=seal:/root/seal")


@contextmanager
def steady_puts(machine: Machine) -> Iterator[None]:
    """Puts events during the block. Fails if a put fails, or if an event does not reach the queue."""
    done, orders = threading.Event(), set[str]()

    def put() -> None:
        while not (done.wait(0.1) and orders):
            orders.add(put_event(machine.bascule))

    def all_arrived() -> bool:
        messages = machine.run("bascule queue receive orders --max-messages 10 --visibility-timeout 600 --output json")
        orders.difference_update(re.findall(r"[0-9a-f]{32}", messages))
        return not orders

    with ThreadPoolExecutor() as pool:
        puts = pool.submit(put)
        try:
            yield
        finally:
            done.set()
        puts.result()
    wait_for("all events are in the queue", all_arrived)


def test_the_manual_takes_at_most_twelve_commands() -> None:
    *on_own_machine, _ = commands("Install")
    once = on_own_machine + commands("Start the first node") + commands("Save the keys") + commands("Check")
    installs, joins = len(NODES), len(NODES) - 1
    assert len(once) + installs + joins <= 12


def test_three_machines_form_a_sealed_cluster_with_backups_as_the_manual_says(lan: Lan, package: Path) -> None:
    first, *others = machines = [new_machine(lan, package) for _ in NODES]
    url = lan.add_bucket("bascule-backups")
    endpoint = f" --backup-endpoint {url}"
    for machine in machines:
        machine.add_tpm()
        machine.write("bucket-credentials", BUCKET_CREDENTIALS)
    (init,) = commands("Start the first node")
    output = first.run(init + endpoint)

    # The first machine also stands for the operator's own.
    copy, delete, add_context = commands("Save the keys")
    assert all(command in output for command in (copy, delete, add_context))
    first.run(copy.replace("scp", "cp").replace(f"root@{NODES[0]}:", ""))
    first.run(delete.replace(f"ssh root@{NODES[0]}", ""))
    first.run(add_context)
    printed = re.findall(r"bascule-setup join .*", output)
    shown = re.sub(r"bascule-recovery-public-\S+", "KEY", re.sub(r"bascule1\.\S+", "TOKEN", printed[0]))
    assert shown.replace(endpoint, "") == commands("Join the other nodes")[0]
    for machine, join in zip(others, printed, strict=True):
        machine.run(join)
    wait_for_margin(first)

    (check,) = commands("Check")
    wait_for("the status shows no problems", lambda: "no problems found" in first.run(check))
    nodes = status(first)["Nodes"]
    assert [node["Zone"] for node in nodes] == ["zone-1", "zone-2", "zone-3"]
    add_route(first.bascule)
    expect_event(first.bascule, put_event(first.bascule))

    bucket = f"s3://bascule-backups/prod --set backup.endpoint={url} --set backup.region=eu-central-1"
    verify = f"bascule backup verify {bucket} --set backup.credentials_file=/etc/bascule/backup-credentials"
    wait_for("the recovery key opens a backup", lambda: first.succeeds(f"{verify} --recovery-key prod/recovery.key"))
    for machine in machines:
        assert_sealed(machine)
    others[0].run(manual("operate/production.md", "Connect operators and applications")[1])

    others[0].shut_down()
    others[0].power_on()
    others[0].wait_for_boot()
    assert others[0].service("ActiveState") == "active"
    wait_for_margin(first)
    first.run("systemctl stop basculed")
    expect_event(first.bascule, put_event(first.bascule))

    # All nodes are lost, and the first is restored from the bucket under its old seal.
    for machine in others:
        machine.shut_down()
    move_aside, _, restore, _ = manual("operate/backup.md", "Restore")
    restore = restore.replace("/backups/monday.backup", "s3://bascule-backups/prod --set seal.secret_file=/run/seal")
    restore = restore.replace("--root-key /safe/root.key", "--recovery-key /root/prod/recovery.key")
    # Without the kernel's resource manager, the simulated TPM runs out of sessions.
    first.run("systemctl restart tpm")
    first.run(move_aside + manual("security/seal.md", "Commands on a stopped node")[0] + restore)
    first.run("rm /run/seal; systemctl start basculed")
    first.run(manual("security/seal.md", "A new node")[0])
    assert "default" in first.bascule("--context", "/dev/shm/operator/context.toml", "bus", "list")
    assert_sealed(first)


def test_a_supplied_secret_seals_a_node_that_backs_up_to_a_folder(lan: Lan, package: Path) -> None:
    machine = new_machine(lan, package)
    machine.run("umask 077; head -c 32 /dev/urandom | base64 >/run/secret; install -d -o bascule -m 700 /srv/backups")
    (key,) = re.findall(r'"(.*)"', machine.run("basculed recovery-key create recovery.key"))
    options = f"--seal secret:/run/secret --recovery-public-key {key} --backup /srv/backups --backup-keep 3"
    assert "recovery.key" not in machine.run(f"bascule-setup init {SCOPE} {options} --backup-interval 1h {NODES[0]}")
    machine.run("mv /run/bascule-handover prod; bascule context add prod --file prod/context.toml --use")
    assert_sealed(machine)
    verify = "bascule backup verify /srv/backups --recovery-key recovery.key"
    wait_for("the recovery key opens a backup", lambda: machine.succeeds(verify))
    assert {"keep = 3", 'interval = "1h"'} <= set(machine.run(f"cat {CONFIG}").splitlines())

    machine.run("mv /run/secret /run/late; systemctl restart basculed || true")
    assert not machine.succeeds("basculed health")
    machine.run("mv /run/late /run/secret")
    wait_for("the node starts once the secret is there", lambda: machine.succeeds("bascule whoami"))


def test_a_node_without_its_peers_does_not_hold_up_the_boot(lan: Lan, package: Path) -> None:
    first, second, third = three_nodes(lan, package)
    add_route(first.bascule)
    for machine in (third, second, first):
        machine.shut_down()

    first.power_on()
    first.wait_for_boot()
    assert first.service("ActiveState") == "active"
    assert re.search("wait|majority|peer|leader", first.service("StatusText"))
    assert not first.succeeds("basculed health")

    second.power_on()
    wait_for("the node serves", lambda: first.service("StatusText") == "serving")
    assert first.service("NRestarts") == "0"
    expect_event(first.bascule, put_event(first.bascule))


def test_a_refused_setup_changes_nothing(lan: Lan, package: Path) -> None:
    first, second = new_machine(lan, package), new_machine(lan, package)

    def check(machine: Machine, arguments: str, code: int, message: str) -> None:
        before = machine.run(MACHINE_STATE)
        assert message in machine.run(f"bascule-setup {arguments}", code=code)
        assert machine.run(MACHINE_STATE) == before, arguments

    node1, node2 = "node1.example.internal", "node2.example.internal"
    bucket = "--backup s3://backups/a --backup-endpoint http://127.0.0.1:9"
    first.write("credentials", BUCKET_CREDENTIALS)
    first.run("touch /etc/empty.toml /run/open; chmod 644 /etc/empty.toml /run/open")
    first.run("echo short >/run/short; chmod 600 /run/short")
    for arguments, code, message in [
        ("", 2, "must be init or join"),
        (f"init {node1}", 2, "--region is missing"),
        (f"init {SCOPE}", 2, "name or address is missing"),
        (f"init {SCOPE} {node1} --region", 2, "--region needs a value"),
        (f"init {SCOPE} {node1} {node1}", 2, "is named twice"),
        (f"init {SCOPE} {node1} --token x", 2, "takes no token"),
        (f"init {SCOPE} {node1}:6473", 2, "without a port"),
        (f"init {SCOPE} '{node1}=a\"b'", 2, "is not a valid zone"),
        (f"init {SCOPE} localhost", 2, "cannot reach"),
        (f"join {SCOPE} {node1} --token x", 2, "name this node's zone"),
        (f"init {SCOPE} node9.example.internal", 1, "has no IPv4 address"),
        (f"init {SCOPE} {node2} {node1}", 1, "not an address of this machine"),
        (f"init {SCOPE} --account 12 {node1}", 1, "node.account"),
        (f"init {SCOPE} --allow-private 10.0.0.0/99 {node1}", 1, "delivery.allow_private"),
        (f"join {SCOPE} {node1}=a --token x", 1, "the node was not created"),
        (f"init {SCOPE} {node1} --seal yes", 2, "--seal must be"),
        (f"init {SCOPE} {node1} --seal provider:vault", 2, "needs --providers"),
        (f"init {SCOPE} {node1} --providers /root/a.toml", 2, "the service cannot see"),
        (f"join {SCOPE} {node1}=a --token x --seal tpm", 2, "--recovery-public-key is missing"),
        (f"init {SCOPE} {node1} --backup backups", 2, "needs an absolute path"),
        (f"init {SCOPE} {node1} --backup /tmp/a", 2, "the service cannot see"),
        (f"init {SCOPE} {node1} --backup s3://backups/a", 2, "needs --backup-credentials"),
        (f"init {SCOPE} {node1} --backup /srv --backup-ca a", 2, "no options for a bucket"),
        (f"init {SCOPE} {node1} --backup /srv --backup-keep x", 2, "--backup-keep"),
        (f"init {SCOPE} {node1} --backup-keep 3", 2, "--backup is missing"),
        (f"init {SCOPE} {node1} --seal tpm", 1, "cannot use a TPM"),
        (f"init {SCOPE} {node1} --seal secret:/run/none", 1, "is not a file"),
        (f"init {SCOPE} {node1} --seal secret:/etc/hosts", 1, "is on a disk"),
        (f"init {SCOPE} {node1} --seal secret:/run/open", 1, "open to all users"),
        (f"init {SCOPE} {node1} --seal secret:/run/short", 1, "needs at least 32"),
        (f"init {SCOPE} {node1} --seal provider:a --providers /etc/empty.toml", 1, "does not define it"),
        (f"init {SCOPE} {node1} --recovery-public-key a", 1, "not a public recovery key"),
        (f"init {SCOPE} {node1} --backup /srv", 1, "no backup can be saved"),
        (f"init {SCOPE} {node1} {bucket} --backup-credentials none", 1, "is not a file"),
        (f"init {SCOPE} {node1} {bucket} --backup-credentials credentials", 1, "no backup can be saved"),
    ]:
        check(first, arguments, code, message)

    first.run("systemd-run --unit other --socket-property ListenStream=0.0.0.0:6470 true")
    check(first, f"init {SCOPE} {node1}", 1, "grpc_port")
    first.run(f"systemctl stop other.socket; echo '# mine' >>{CONFIG}")
    check(first, f"init {SCOPE} {node1}", 1, "has other settings")

    first.run(f"rm {CONFIG}")
    printed = first.run(f"bascule-setup init {SCOPE} --allow-private 10.0.0.0/8 192.0.2.1=east {node2}=west")
    assert "already runs a node" in first.run(f"bascule-setup init {SCOPE} {node1}", code=1)
    ((join, token),) = re.findall(r"bascule-setup (join .* --token) (\S+)", printed)
    check(second, f"{join} {token} --region eu-west-1", 1, "the cluster requires `eu-central-1`")
    second.run(f"bascule-setup {join} -", input=token)
    assert {'zone = "west"', 'allow_private = ["10.0.0.0/8"]'} <= set(second.run(f"cat {CONFIG}").splitlines())


@pytest.mark.parametrize("root_key", ["file", "credential", "sealed"])
def test_a_reload_fails_if_the_configuration_is_invalid(lan: Lan, package: Path, root_key: str) -> None:
    machine = single_node(lan, package)
    if root_key == "credential":
        restart_with(machine, *re.findall(r"^#(\w+=.*)", machine.run("systemctl cat basculed"), re.MULTILINE))
    if root_key == "sealed":
        seal(machine)
    valid, process = machine.run(f"cat {CONFIG}"), machine.service("MainPID")

    with steady_puts(machine):
        for mistake, cause in [
            ('[log]\nlevle = "debug"\n', "unknown key `levle`"),
            ('[log]\nlevel = "loud"\n', "loud"),
        ]:
            machine.write(CONFIG, valid + mistake)
            machine.run("systemctl reload basculed", code=1)
            assert cause in machine.journal()
        machine.write(CONFIG, valid)
        machine.run(f"chmod 600 {CONFIG}")
        machine.run("systemctl reload basculed", code=1)
        assert "Permission denied" in machine.journal()
        assert "log level set" not in machine.journal()

        machine.run(f"chmod 644 {CONFIG}; systemctl reload basculed")
        wait_for("the node has reloaded", lambda: "log level set" in machine.journal())
    assert (machine.service("ActiveState"), machine.service("MainPID")) == ("active", process)


def test_an_unattended_upgrade_from_0_3_0_keeps_the_configuration(lan: Lan, package: Path, old_package: Path) -> None:
    first, *others = machines = [new_machine(lan, old_package) for _ in range(3)]
    init, join = manual("operate/production.md", "Create the nodes")
    for machine in machines:
        configure_by_hand(machine)
    first.run(init)
    for machine in others:
        machine.run(join.replace("TOKEN", new_token(first, machine)))
    wait_for_margin(first)
    first.run("cp /etc/bascule/pki/authority.pem /etc/bascule/pki/operator.* .")
    first.run(manual("operate/production.md", "Connect operators and applications")[0])
    add_route(first.bascule)

    with steady_puts(first):
        for number, machine in enumerate(machines, start=1):
            before = machine.run(f"cat {CONFIG}"), machine.service("MainPID")
            install(machine, package)
            assert (machine.run(f"cat {CONFIG}"), machine.service("MainPID")) == before
            first.bascule("cluster", "drain", str(number))
            machine.run("systemctl restart basculed")
            first.bascule("cluster", "resume", str(number))
            wait_for_margin(first)
    version = first.run("basculed version").split()[1]
    nodes = status(first)["Nodes"]
    assert {node["Build"] for node in nodes} == {version} != {"0.3.0"}

    written = first.run(f"cat {CONFIG}")
    first.run(f"apt-get install --yes --allow-downgrades /mnt/{old_package.name}")
    assert first.run(f"cat {CONFIG}") == written


def test_only_a_purge_removes_the_configuration(lan: Lan, package: Path) -> None:
    machine = single_node(lan, package)
    # dpkg asks about a changed conffile as soon as a later package changes it too.
    assert not machine.run("dpkg-query --show --showformat '${Conffiles}' bascule")
    written, order = machine.run(f"cat {CONFIG}"), put_event(machine.bascule)

    machine.run("apt-get remove --yes bascule")
    assert machine.service("ActiveState") == "inactive"
    install(machine, package)
    assert machine.run(f"cat {CONFIG}") == written

    machine.run(f"apt-get purge --yes bascule; test ! -e {CONFIG}")
    install(machine, package)
    assert machine.run(f"cat {CONFIG}") == (TREE / "config/basculed.toml").read_text()
    machine.write(CONFIG, written)
    machine.run("systemctl start basculed")
    expect_event(machine.bascule, order)


@pytest.mark.parametrize("place", ["same machine", "new machine"])
def test_a_backup_is_restored_as_the_manual_says(lan: Lan, package: Path, place: str) -> None:
    first, second = single_node(lan, package), new_machine(lan, package)
    first.run("install -d -m 700 /mnt/safe /mnt/backups")
    add_recovery_key(first, "/mnt/safe/recovery.key")
    first.run("systemctl restart basculed")
    first.bascule("encryption-key", "create", "orders")
    first.bascule("queue", "update", "orders", "--kms-key-identifier", "orders")
    order = put_event(first.bascule)
    first.bascule("backup", "create", "/mnt/backups/monday.backup")
    first.run("cp -r /etc/bascule/keys/root.key /etc/bascule/keys/managed /mnt/safe")

    move_aside, copy_keys, restore, start = manual("operate/backup.md", "Restore")
    if place == "same machine":
        restored, other = first, second
        restored.run(move_aside)
    else:
        restored, other = second, first
        restore = restore.replace("--root-key /safe/root.key", "--recovery-key /safe/recovery.key")
        configure_by_hand(restored)
        other.run(f"{move_aside}rm {CONFIG}")
    restored.run("cp -a /mnt/safe /mnt/backups /")
    assert not restored.succeeds("runuser -u bascule -- cat /backups/monday.backup")
    restored.run(copy_keys + restore + start)
    assert not restored.run("find /var/lib/bascule /etc/bascule/keys /etc/bascule/pki ! -user bascule")
    expect_event(restored.bascule, order)

    node = f"{other.name}.example.internal={zone(other)}"
    other.run(f"bascule-setup join {SCOPE} {node} --token {new_token(restored, other)}")
    wait_for("the other node is ready", lambda: other.succeeds("basculed health"))
