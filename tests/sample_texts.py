"""Draws 100 comments, error messages and help texts for a readability check. Usage: ./x sample SEED"""

import pathlib
import random
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
SHARES = {"comment": 50, "message": 30, "help": 20}
COMMENT = re.compile(r"((?:^ *//.*\n)+)(?: *#\[.*\n)*(.*)", re.M)
MESSAGE = re.compile(r'(?:#\[error|\b(?:error|warn|info)!)\([^";]*"((?:[^"\\]|\\.)*)"', re.S)
CLAP_TYPE = re.compile(r"^#\[derive\([^)]*(?:Args|Parser|Subcommand).*?^}", re.M | re.S)


def texts(source):
    """Yields kind, offset and text. A comment comes with the line that it describes."""
    clap_types = [found.span() for found in CLAP_TYPE.finditer(source)]
    for found in COMMENT.finditer(source):
        is_help = any(start < found.start() < end for start, end in clap_types)
        text = " ".join(re.sub(r"^ *//[/!]?", "", found[1], flags=re.M).split())
        yield "help" if is_help else "comment", found.start(), f"{text}\n    {found[2].strip()}"
    for found in MESSAGE.finditer(source):
        if re.search(r"\w \w", found[1]):
            yield "message", found.start(), re.sub(r"\\\n\s*", "", found[1])


def main(seed):
    pools = {kind: [] for kind in SHARES}
    for path in sorted(path for top in ("crates", "tests") for path in (ROOT / top).rglob("*.rs")):
        source = path.read_text()
        for kind, offset, text in texts(source):
            line = source.count("\n", 0, offset) + 1
            pools[kind].append(f"{kind} at {path.relative_to(ROOT)}:{line}\n    {text}")
    rng = random.Random(seed)
    drawn = [text for kind, count in SHARES.items() for text in rng.sample(pools[kind], count)]
    for number, text in enumerate(drawn, 1):
        print(f"{number}. {text}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
