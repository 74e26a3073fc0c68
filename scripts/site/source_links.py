"""An mdBook preprocessor that replaces each link to a file outside `docs/` with that file's path.

Such links work in a checkout, but the site is shipped without the source. It also corrects links to `README.md`, which
mdBook renames to `index.md`.
"""

import json
import posixpath
import re
import sys
from typing import Any

LINK = re.compile(r"\[([^\]]+)\]\((\.\./[^)#\s]+)[^)\s]*\)")


def without_source_links(page: str, text: str) -> str:
    def replace(link: re.Match[str]) -> str:
        label, path = link[1], posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), link[2]))
        if path.startswith("docs/"):
            return link[0]
        # The name of a test is enough to find it.
        if re.fullmatch(r"\w+_\w+", label):
            return f"`{label}`"
        return f"`{path}`" if path.endswith(label.strip("`").rstrip("/")) else f"{label} (`{path}`)"

    return LINK.sub(replace, text).replace("README.md)", "index.md)")


def rewrite(items: list[Any]) -> None:
    for item in items:
        if isinstance(item, dict) and (chapter := item.get("Chapter")):
            chapter["content"] = without_source_links(chapter["path"], chapter["content"])
            rewrite(chapter["sub_items"])


# mdBook first asks with arguments whether its output format is supported.
if __name__ == "__main__" and len(sys.argv) == 1:
    _, book = json.load(sys.stdin)
    rewrite(book["items"])
    json.dump(book, sys.stdout)
