"""Verifies an export of `bascule audit export-tiles`, independently of the Rust code.

It follows C2SP signed-note, tlog-checkpoint and tlog-tiles, RFC 6962 and docs/reference/calls/audit-proofs.md.
It holds all hashes in memory.

    verify.py FOLDER PUBLIC_KEY_FILE [EARLIER_MANIFEST_OR_CHECKPOINT ...]
    verify.py --batch    reads {"dir", "key", "earlier"} per line, and answers each with one line
"""

import json
import sys
from collections import namedtuple
from itertools import groupby
from pathlib import Path

from notes import decode_base64, open_note
from tiles import Tiles, read

HEADER = "bascule audit manifest v1"
RESTORED_STEP = 1_000_000
Head = namedtuple("Head", "origin size root")
Log = namedtuple("Log", "name state first head anchor mismatch")


def parse_head(origin, size, root):
    head = Head(origin, int(size), decode_base64(root))
    if str(abs(head.size)) != size or len(head.root) != 32:
        raise ValueError("malformed tree head")
    return head


def parse_checkpoint(lines):
    origin, size, root = lines
    return parse_head(origin, size, root)


def parse_manifest(lines):
    header, prefix, _time, *rows = lines
    if header != HEADER:
        raise ValueError("not a manifest")
    logs = []
    for row in rows:
        name, state, first, size, root, anchor_size, anchor_root, mismatch = row.split(" ")
        origin = f"{prefix}/{name}"
        head, anchor = parse_head(origin, size, root), parse_head(origin, anchor_size, anchor_root)
        if state == "unavailable" and logs and logs[-1].name == name:
            state = "gap"
        logs.append(Log(name, state, int(first), head, anchor, int(mismatch)))
    return logs


def earlier_heads(path, key):
    lines = open_note(Path(path).read_bytes(), key)
    if lines[0] != HEADER:
        return [parse_checkpoint(lines)]
    return [log.head for log in parse_manifest(lines) if log.state == "present"]


def after_restore(head, logs):
    """Gives the head of an earlier incarnation's log the origin that a restore has given that log."""
    cluster, incarnation, node, kind = head.origin.rsplit("/", 3)
    number = int(node.removeprefix("node-"))
    name = f"node-{number if number >= RESTORED_STEP else number + RESTORED_STEP * int(incarnation)}/{kind}"
    for log in logs:
        own_cluster, own_incarnation, _, _ = log.head.origin.rsplit("/", 3)
        if log.name == name and own_cluster == cluster and own_incarnation != incarnation:
            return head._replace(origin=log.head.origin)
    return head


def checkpoint_problem(folder, log, key):
    path = folder / log.name / "checkpoint"
    if log.state == "gap":
        return "gap"
    if log.state != "present" or not path.is_file():
        return "missing-log"
    try:
        head = parse_checkpoint(open_note(read(path), key))
    except ValueError:
        return "bad-signature"
    differences = zip(("swapped", "old-head", "forked"), head, log.head, strict=True)
    return next((kind for kind, found, expected in differences if found != expected), None)


def check_entries(log, tiles, owners):
    """Yields (kind, first, last). `owners` maps the leaf hashes of the whole export to their logs."""
    entries = tiles.entries()
    if entries == list(tiles.leaves.values()):
        return
    positions = {}
    for index, leaf in tiles.leaves.items():
        positions.setdefault(leaf, []).append(index)
    # An entry that is not in the tree is kept under the index that follows the last known entry.
    unknown, expected = {}, log.first
    for leaf in entries:
        if positions.get(leaf):
            index = positions[leaf].pop(0)
            if index < expected:
                yield "reordered", index, index
            expected = index + 1
        else:
            unknown.setdefault(expected, []).append(leaf)
    missing = sorted(index for indexes in positions.values() for index in indexes)
    for _, run in groupby(enumerate(missing), lambda pair: pair[1] - pair[0]):
        indexes = [index for _, index in run]
        first, last = indexes[0], indexes[-1]
        yield missing_kind(log, first, last, unknown.pop(first, []), owners), first, last
    for index, leaves in unknown.items():
        yield "swapped" if is_foreign(log, leaves, owners) else "inserted", index, index


def is_foreign(log, leaves, owners):
    return any(owners.get(leaf, log.name) != log.name for leaf in leaves)


def missing_kind(log, first, last, replacements, owners):
    if replacements:
        return "swapped" if is_foreign(log, replacements, owners) else "changed"
    if last == log.head.size - 1:
        return "truncated"
    return "prefix-dropped" if first == log.first else "dropped"


def check_history(log, tiles, earlier):
    if log.mismatch or (log.anchor.size >= log.first and tiles.contradicts(log.anchor)):
        yield "anchor-mismatch", None, None
    for head in (head for head in earlier if head.origin == log.head.origin):
        if head.size > log.head.size:
            yield "old-head", None, None
        elif head.size < log.first:
            yield "prefix-dropped", head.size, log.first - 1
        elif tiles.contradicts(head):
            yield "forked", None, None


def finding(log, kind, first=None, last=None):
    return {"kind": kind, "log": log, "first": first, "last": last}


def check_files(folder, trees):
    expected = {path for tiles in trees.values() for path in (*tiles.paths, tiles.folder / "checkpoint")}
    strays = (path for path in folder.glob("node-*/**/*") if path not in expected and not path.is_dir())
    return [finding("/".join(path.relative_to(folder).parts[:2]), "inserted") for path in strays]


def verify(folder, key, earlier_paths):
    earlier = [head for path in earlier_paths for head in earlier_heads(path, key)]
    try:
        logs = parse_manifest(open_note(read(folder / "manifest"), key))
    except ValueError:
        return [finding("", "bad-signature")]
    earlier = [after_restore(head, logs) for head in earlier]
    absent = {head.origin for head in earlier} - {log.head.origin for log in logs}
    findings = [finding("/".join(origin.split("/")[-2:]), "missing-log") for origin in sorted(absent)]
    trees = {}
    for log in (log for log in logs if log.state != "removed" or log.first < log.anchor.size):
        if problem := checkpoint_problem(folder, log, key):
            findings.append(finding(log.name, problem))
        else:
            trees[log] = Tiles(folder / log.name, log.first, log.head)
    owners = {leaf: log.name for log, tiles in trees.items() for leaf in tiles.leaves.values()}
    for log, tiles in trees.items():
        found = [*check_entries(log, tiles, owners), *check_history(log, tiles, earlier)]
        if tiles.damaged or (tiles.wrong_layout and not found):
            found.append(("bad-tile",))
        findings += [finding(log.name, *problem) for problem in found]
    return findings or check_files(folder, trees)


def main(arguments):
    if arguments == ["--batch"]:
        for case in map(json.loads, sys.stdin):
            print(json.dumps({"findings": verify(Path(case["dir"]), case["key"], case["earlier"])}), flush=True)
        return 0
    if len(arguments) < 2:
        return __doc__
    folder, key_file, *earlier = arguments
    findings = verify(Path(folder), Path(key_file).read_text("utf-8-sig"), earlier)
    print(json.dumps({"findings": findings}))
    return int(bool(findings))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
