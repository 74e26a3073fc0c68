"""Runs the section "Example" of each guide against a development node, and compares the output with the page's.

`sh` blocks run in one shell. A block after a line that ends with "`NAME.EXT`:" is saved as that file. Each line of a
`text` block must be in the output, where `…` stands for any text.
"""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from harness.daemon import ISOLATION, Daemon

TREE = Path(__file__).parents[2]
BLOCK = re.compile(r"(?:`([\w./-]+\.\w+)`:\n\n)?^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
GUIDES = re.findall(r"\]\((.+?)\)", (TREE / "docs/SUMMARY.md").read_text().split("# Guides\n")[1].split("\n# ")[0])
# A client that ignores its endpoint then fails, instead of calling AWS.
NO_WAY_OUT = {
    "https_proxy": "http://127.0.0.1:1",
    "http_proxy": "http://127.0.0.1:1",
    "no_proxy": "127.0.0.1,localhost",
}


def example(page):
    """Returns the script of a page's example, and the output that the page shows."""
    section = (TREE / "docs" / page).read_text().split("\n## Example\n")[1].split("\n## ")[0]
    script, shown = "set -eo pipefail\n", ""
    for name, language, text in BLOCK.findall(section):
        if language == "text":
            shown += text
        elif name:
            script += f"mkdir -p $(dirname {name}); cat >{name} <<'END_OF_FILE'\n{text}END_OF_FILE\n"
        else:
            assert language == "sh", f"a `{language}` block is neither run nor saved"
            script += text
    return script, shown


def run(script, home):
    """Runs the script, ends what it left in the background, and returns its output."""
    programs = [Path(os.environ["BASCULE"]).parent, Path(sys.executable).parent, os.environ["PATH"]]
    env = ISOLATION | NO_WAY_OUT | {"HOME": str(home), "PATH": os.pathsep.join(map(str, programs))}
    with (home / "output").open("w") as output:
        streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        shell = subprocess.Popen(["bash", "-c", script], cwd=home, env=env, start_new_session=True, **streams)
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(300)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    printed = (home / "output").read_text()
    assert shell.wait() == 0, printed
    return printed


@pytest.mark.parametrize("page", GUIDES)
def test_the_example_works_as_printed(page, tmp_path):
    script, shown = example(page)
    assert shown, "the example shows no output"
    emulator = ["--emulator"] if "127.0.0.1:4566" in script else []
    with Daemon(tmp_path, *emulator) as daemon, socket.socket() as receiver:
        # Holds the port for the example's receiver, which can still bind it.
        receiver.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        receiver.bind(("127.0.0.1", 0))
        ports = {"8080": str(receiver.getsockname()[1]), "4566": daemon.endpoint.rsplit(":", 1)[1]}
        script = re.sub(r"\b(8080|4566)\b", lambda port: ports[port[0]], script)
        (tmp_path / "bascule-dev").symlink_to(daemon.folder)
        printed = run(f"bascule context add dev --file ~/bascule-dev/context.toml\n{script}", tmp_path)
    for part in re.split("[\n…]", shown):
        assert part.strip() in printed, printed
