"""Runs Getting started and the guides on a development node, and compares the output with the pages'."""

import os
import re
import sys
from pathlib import Path

import pytest

from guide_pages import DOCS, blocks, free_ports, pages_under, script, shell, with_ports
from harness.daemon import ISOLATION, Daemon

START = "start/getting-started.md"
GUIDES = pages_under("Guides")
# A client that ignores its endpoint then fails, instead of calling AWS.
NO_WAY_OUT = {
    "https_proxy": "http://127.0.0.1:1",
    "http_proxy": "http://127.0.0.1:1",
    "no_proxy": "127.0.0.1,localhost",
}
ADD_CONTEXT = "bascule context add dev --file ~/bascule-dev/context.toml\n"
END_OF_PAGE = "the page has ended"
# A reader pauses between pages, so the messages that a page has left hidden come back.
PAUSE = f"""
while bascule queue list -o json | grep -E '"(InFlight|Delayed)MessageCount": [1-9]' >/dev/null; do sleep 1; done
echo '{END_OF_PAGE}'
"""


def blocks_of(page):
    """The tests start the development node themselves."""
    return [it for it in blocks((DOCS / page).read_text()) if it.text != "basculed dev --data ~/bascule-dev\n"]


def follow(pages, daemon, home):
    """Follows the pages in one shell, and checks the output of each."""
    (home / "bascule-dev").symlink_to(daemon.folder)
    programs = [Path(os.environ["BASCULE"]).parent, Path(sys.executable).parent, os.environ["PATH"]]
    env = ISOLATION | NO_WAY_OUT | {"HOME": str(home), "PATH": os.pathsep.join(map(str, programs))}
    commands = ("" if START in pages else ADD_CONTEXT) + "".join(script(blocks_of(page)) + PAUSE for page in pages)
    with free_ports() as ports, shell(with_ports(commands, ports), home, env) as output:
        for page, printed in zip(pages, output.split(END_OF_PAGE)[:-1], strict=True):
            shown = "".join(block.text for block in blocks_of(page) if block.language == "text")
            assert shown, f"{page} shows no output"
            for part in re.split("[\n…]", shown):
                assert part.strip() in printed, f"the output of {page} lacks `{part}`:\n{printed}"


@pytest.mark.parametrize("page", GUIDES)
def test_each_guide_works_alone(page, tmp_path):
    with Daemon(tmp_path) as daemon:
        follow([page], daemon, tmp_path)


def test_the_guides_work_one_after_another_on_one_node(tmp_path):
    with Daemon(tmp_path) as daemon:
        follow([START, *GUIDES], daemon, tmp_path)
        # Each page consumes its own events, so a message that is left came from another page.
        queues = daemon.bascule("queue", "list")["Queues"]
        assert queues
        assert [queue["Name"] for queue in queues if queue["VisibleMessageCount"]] == []


def claimed(page):
    """Returns what a page creates in the reader's account, and the sources that it selects on the default bus."""
    commands = "".join(block.text for block in blocks((DOCS / page).read_text()) if block.language == "sh")
    lines = [line for line in commands.replace("\\\n", "").splitlines() if not re.search(r"--bus (?!default)", line)]
    text = "\n".join(lines)
    names = re.findall(r"^bascule (?!event |target )([\w-]+) (?:create|put) ([\w./-]+)", text, re.MULTILINE)
    sources = re.findall(r""" rule put .*"source":\["(\w+)"\]""", text)
    return {*names, *(("source", source) for source in sources)}


@pytest.mark.parametrize("guide", GUIDES)
def test_no_other_page_takes_the_names_or_events_of_a_guide(guide):
    assert ("queue", "orders") in claimed(START)
    others = [page for page in [START, *GUIDES, *pages_under("Features")] if page != guide]
    assert {page: both for page in others if (both := claimed(guide) & claimed(page))} == {}
