"""Splits the tests into parts that run side by side, and joins their records for docs/reference/compatibility.md.

Each part that passes stores its record. A part that then finds the records of all parts checks the page, so the last
one to end always does. Records are stored under a hash of the tests and programs, so older ones never count.
"""

import hashlib
import os
from pathlib import Path

from . import coverage

OTHERS = "others"


def of(path, parts):
    """Returns the part of a test file: `test_sqs.py` and `test_sqs_query.py` belong to `sqs`, if that is a part."""
    word = path.stem.split("_")[1]
    return word if word in parts else OTHERS


def version():
    tests, digest = Path(__file__).parents[1], hashlib.sha256()
    for path in sorted([*tests.glob("*.py"), *tests.glob("harness/*.py"), tests / "requirements.txt"]):
        digest.update(path.read_bytes())
    for program in ("BASCULED", "BASCULE"):
        digest.update(str(os.stat(os.environ[program]).st_mtime_ns).encode())
    return digest.hexdigest()[:16]


def join(folder, part, parts):
    """Stores this part's record. If all parts have stored theirs, adds them to it and returns true."""
    folder.mkdir(parents=True, exist_ok=True)
    # Another part must not read half a file.
    unfinished = folder / f"{part}.{os.getpid()}"
    unfinished.write_text(coverage.dumps())
    unfinished.replace(folder / f"{part}.json")
    records = [folder / f"{name}.json" for name in parts]
    if not all(record.exists() for record in records):
        return False
    for record in records:
        coverage.merge(record.read_text())
    return True
