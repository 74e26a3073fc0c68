"""Builds the programs that the guides show for one language, and runs each on a node that its guide has set up."""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path

import pytest

import projects
from guide_pages import DETAILS, DOCS, blocks, free_ports, pages_under, script, shell, with_ports
from nodes import TIMEOUT_SECONDS, dev_node, wait_until

LANGUAGE = os.environ["BASCULE_CLIENT_LANGUAGE"]
WEBHOOKS = "guides/send-webhooks.md"


@dataclass
class Reader:
    """Someone who has followed a guide up to its programs, and has built one."""

    home: Path
    env: dict[str, str]
    ports: dict[str, str]
    command: list[str]

    def types(self, commands: str) -> str:
        with shell(commands, self.home, self.env) as printed:
            return printed

    def waits_for(self, text: str, commands: str) -> None:
        wait_until(f"`{commands}` prints `{text}`", lambda: text in self.types(commands))

    def runs(self, **env: str) -> str:
        done = subprocess.run(
            self.command, cwd=self.home, env=self.env | env, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    @contextlib.contextmanager
    def starts(self) -> Iterator[None]:
        """Runs the program in the background, with its output in the file `output`."""
        with (self.home / "output").open("w") as output:
            with subprocess.Popen(self.command, cwd=self.home, env=self.env, stdout=output) as program:
                try:
                    yield
                finally:
                    program.kill()


def puts_on_the_imported_bus(reader: Reader) -> None:
    reader.runs()
    reader.waits_for('"detail":{"state":"paid"}', "bascule queue receive billing")


def passes_on_the_emulator(reader: Reader) -> None:
    assert reader.runs() == "passed\n"


def ships_retries_and_gives_up(reader: Reader) -> None:
    with reader.starts():
        for order in {"order": 1}, {"order": 2, "address": "a", "hold": True}, {"order": 3, "address": "a"}:
            reader.types(f"bascule event put --source shipping --detail-type Order --detail '{json.dumps(order)}'")
        reader.waits_for("the order has no address", "bascule queue peek shipments-failed -o json")
        reader.waits_for("the order is on hold", "bascule queue peek shipments -o json")
        reader.waits_for("shipping order 3", "cat output")
    assert reader.types("cat output") == "shipping order 3\n"


def accepts_only_signed_requests(reader: Reader) -> None:
    def status_of_forged_request() -> int | None:
        headers = {"webhook-id": "1", "webhook-timestamp": str(int(time.time())), "webhook-signature": "v1,AAAA"}
        connection = HTTPConnection("127.0.0.1", int(reader.ports["8080"]), timeout=TIMEOUT_SECONDS)
        with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
            connection.request("POST", "/", "{}", headers)
            return connection.getresponse().status
        return None

    with reader.starts():
        wait_until("the receiver listens", status_of_forged_request)
        assert status_of_forged_request() == 401
        reader.types("""bascule event put --source signups --detail-type Signup --detail '{"customer":43}'""")
        reader.waits_for('"detail":{"customer":43}', "cat output")


def puts_each_step_once_and_in_order(reader: Reader) -> None:
    reader.runs()
    reader.types("""bascule queue consume tracking.fifo --count 3 -- sh -c 'printf %s "$(cat)" >>received'""")
    assert (reader.home / "received").read_text() == "123"


def puts_and_reads_a_typed_event(reader: Reader) -> None:
    # With a validator, the put also shows that the generated type writes what the schema allows.
    reader.types("bascule validator create refunds --schema-arn refunds/Refund --source refunds")
    assert reader.runs() == "refund of 250 cents for A-17\n"


def puts_on_the_other_teams_bus(reader: Reader) -> None:
    reader.runs(BASCULE_CONTEXT=str(reader.home / "shop/context.toml"))
    reader.waits_for('"detail":{"order":"A-17"}', "bascule --context billing queue receive invoices")


CHECKS: dict[str, Callable[[Reader], None]] = {
    "guides/move-from-eventbridge.md": puts_on_the_imported_bus,
    "guides/test-in-ci.md": passes_on_the_emulator,
    "guides/write-a-worker.md": ships_retries_and_gives_up,
    WEBHOOKS: accepts_only_signed_requests,
    "guides/keep-order.md": puts_each_step_once_and_in_order,
    "guides/typed-events.md": puts_and_reads_a_typed_event,
    "guides/share-a-cluster.md": puts_on_the_other_teams_bus,
}


def programs(page: str) -> dict[str, str]:
    return {language.lower(): text for language, text in DETAILS.findall((DOCS / page).read_text())}


def test_every_program_has_a_check_and_no_language_is_missing() -> None:
    shown = {page: set(programs(page)) for page in pages_under("Guides") if "<details" in (DOCS / page).read_text()}
    # That guide's main example is in Python.
    shown[WEBHOOKS].add("python")
    assert shown == {page: set(projects.LANGUAGES) for page in CHECKS}


@pytest.mark.parametrize("page", [page for page in CHECKS if LANGUAGE in programs(page)])
def test_the_program_works_as_printed(page: str, tmp_path: Path) -> None:
    *preparation, program = blocks(programs(page)[LANGUAGE])
    if LANGUAGE == "rust" and "npx " in script(preparation) and not shutil.which("npx"):
        pytest.skip("the generator needs Node.js")
    if LANGUAGE == "rust" and "BASCULE_RUST_BUILD" not in os.environ:
        pytest.skip("BASCULE_RUST_BUILD is not set; ./x clients builds the libraries and sets it")
    # The AWS tools are not installed here. tests/aws/test_guides.py runs their blocks.
    before = blocks((DOCS / page).read_text().split("<details>")[0])
    setup = script(block for block in before if "aws.env" not in block.text and "AWS_" not in block.text)
    setup = f"bascule context add dev --file ~/bascule-dev/context.toml\n{setup}"

    home = tmp_path / "home"
    (home / "bin").mkdir(parents=True)
    (home / "bascule-dev").symlink_to(tmp_path / "dev")
    for name in "bascule", "basculed":
        (home / "bin" / name).symlink_to(os.environ[name.upper()])
    path = os.pathsep.join([str(home / "bin"), str(Path(sys.executable).parent), os.environ["PATH"]])
    env = {"HOME": str(home), "PATH": path}

    with dev_node(tmp_path), free_ports() as ports, shell(with_ports(setup, ports), home, env):
        source, schemas = with_ports(program.text, ports), list(home.glob("*.json"))
        command = projects.build(LANGUAGE, tmp_path / "project", script(preparation), source, schemas)
        CHECKS[page](Reader(home, env, ports, command))
