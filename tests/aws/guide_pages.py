"""Reads the code blocks of the manual's guides, and runs them as a reader would. `clients/guides` uses this too.

`sh` blocks run in one shell. A block after a line that ends with "`NAME.EXT`:" is saved as that file. A `text` block
is output, in which `…` stands for any text. A `<details>` element holds the example in one client's language.
"""

import contextlib
import os
import re
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).resolve().parents[2] / "docs"
BLOCK = re.compile(r"(?:`([\w./-]+\.\w+)`:\n\n)?^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
DETAILS = re.compile(r"^<details><summary>(\w+)</summary>\n\n(.*?)\n\n</details>$", re.MULTILINE | re.DOTALL)
# Those of the webhook's receiver and of the emulator.
PORTS = ("8080", "4566")
TIMEOUT_SECONDS = 600


class Block(NamedTuple):
    file: str
    language: str
    text: str


def pages_under(heading: str) -> list[str]:
    """Returns the pages of one part of the table of contents, in order."""
    part = (DOCS / "SUMMARY.md").read_text().split(f"# {heading}\n")[1].split("\n# ")[0]
    return re.findall(r"\]\((.+?)\)", part)


def blocks(text: str) -> list[Block]:
    """Returns the blocks outside `<details>`."""
    return [Block(*found) for found in BLOCK.findall(DETAILS.sub("", text))]


def script(page_blocks: Iterable[Block]) -> str:
    """Returns what the reader types. It lacks the blocks that need Docker or an event of the reader's own."""
    typed = ""
    for file, language, text in page_blocks:
        if language == "text" or text.startswith("docker ") or "EVENT_ID" in text:
            continue
        assert language == "sh" or file, f"a `{language}` block is neither run nor saved"
        typed += text if language == "sh" else f"cat >{file} <<'END_OF_FILE'\n{text}END_OF_FILE\n"
    return typed


@contextlib.contextmanager
def free_ports() -> Iterator[dict[str, str]]:
    """Holds a free port for each of `PORTS`. A server that sets SO_REUSEADDR can still bind it."""
    with contextlib.ExitStack() as stack:
        ports = {}
        for printed in PORTS:
            holder = stack.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind(("127.0.0.1", 0))
            ports[printed] = str(holder.getsockname()[1])
        yield ports


def with_ports(text: str, ports: Mapping[str, str]) -> str:
    return re.sub(rf"\b({'|'.join(ports)})\b", lambda port: ports[port[0]], text)


@contextlib.contextmanager
def shell(commands: str, folder: Path, env: Mapping[str, str]) -> Iterator[str]:
    """Runs the commands and yields their output. Afterwards, it ends what they have left in the background."""
    with tempfile.NamedTemporaryFile() as output:
        process = subprocess.Popen(
            ["bash", "-c", f"set -eo pipefail\n{commands}"],
            cwd=folder,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(TIMEOUT_SECONDS)
            printed = Path(output.name).read_text()
            assert process.returncode == 0, f"the exit code is {process.returncode}:\n{printed}"
            yield printed
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
