"""Checks a built site: every link leads to a file and a heading, and no page loads anything from elsewhere."""

import os
import re
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, text: str) -> None:
        super().__init__()
        self.ids: set[str | None] = {""}
        self.links: list[str] = []
        self.loads: list[str] = []
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = dict(attrs)
        self.ids.add(values.get("id"))
        if tag != "base" and (address := values.get("href") or values.get("src")):
            (self.links if tag == "a" else self.loads).append(address)


def read(file: Path) -> Page:
    page = Page(file.read_text() if file.suffix != ".css" else "")
    if file.suffix == ".css":
        page.loads = re.findall(r"""url\(['"]?(?!data:)([^'")]+)""", file.read_text())
    return page


def problems(site: Path) -> list[str]:
    pages = {file: read(file) for file in sorted(site.rglob("*")) if file.suffix in (".html", ".css", ".svg")}
    found = []
    for file, page in pages.items():
        for address in page.links + page.loads:
            url = urlsplit(address)
            target = Path(os.path.normpath(file.parent / unquote(url.path))) if url.path else file
            if url.scheme or url.netloc:
                if address in page.loads:
                    found.append(f"{file.relative_to(site)} loads {address} from elsewhere")
            elif not (target.is_relative_to(site) and target.is_file()) or (
                target in pages and unquote(url.fragment) not in pages[target].ids
            ):
                found.append(f"{file.relative_to(site)} has the broken link {address}")
    return found if pages else [f"{site} has no pages"]


if __name__ == "__main__":
    sys.exit("\n".join(problems(Path(sys.argv[1]).resolve())) or 0)
