"""Reads a log in the C2SP tlog-tiles layout, with the hashes of RFC 6962."""

from functools import lru_cache, reduce
from hashlib import sha256

WIDTH = 256


def read(path):
    """A missing file reads as empty, which no valid file is."""
    return path.read_bytes() if path.is_file() else b""


def node_hash(left, right):
    return sha256(b"\x01" + left + right).digest()


@lru_cache(maxsize=8192)
def subtree_root(hashes):
    """The root over concatenated hashes, whose number is a power of two."""
    half = len(hashes) // 2
    return hashes if half == 16 else node_hash(subtree_root(hashes[:half]), subtree_root(hashes[half:]))


def tree_root(size, tiles):
    """Combines the complete subtrees, one for each bit of `size`. Returns None if a tile is missing."""
    roots = []
    for bit in (bit for bit in range(size.bit_length()) if size >> bit & 1):
        level, height = divmod(bit, 8)
        index, start = divmod(((size >> bit) - 1) << height, WIDTH)
        if not (tile := tiles.get((level, index))):
            return None
        roots.append(subtree_root(tile[32 * start : 32 * (start + (1 << height))]))
    return reduce(lambda right, left: node_hash(left, right), roots) if roots else sha256().digest()


def split_bundle(data):
    """Returns the entries, and whether the last one is complete."""
    entries, offset = [], 0
    while offset < len(data):
        start = offset + 2
        offset = start + int.from_bytes(data[offset:start], "big")
        entries.append(data[start:offset])
    return entries, offset == len(data)


class Tiles:
    """The tiles of one log that lead to its signed root."""

    def __init__(self, folder, first, head):
        self.folder, self.first, self.size = folder, first, head.size
        self.paths, self.wrong_layout = [], False
        levels = range((self.size.bit_length() + 7) // 8)
        counts = {level: divmod(self.size >> 8 * level, WIDTH) for level in reversed(levels)}
        partial = {(level, full): self.tile(level, full, rest) for level, (full, rest) in counts.items() if rest}
        self.damaged = tree_root(self.size, partial) != head.root
        self.valid = {} if self.damaged else partial
        for level, (full, _) in counts.items():
            for index in range(first >> 8 * (level + 1), full):
                tile = self.tile(level, index, WIDTH)
                if tile and subtree_root(tile) == self.hash(level + 1, index):
                    self.valid[level, index] = tile
                else:
                    self.damaged = True
        self.leaves = {index: leaf for index in range(first, self.size) if (leaf := self.hash(0, index))}

    def file(self, level, index, width):
        *upper, last = (part.zfill(3) for part in f"{index:,}".split(","))
        name = "".join(f"x{part}/" for part in upper) + last + (f".p/{width}" if width < WIDTH else "")
        self.paths.append(self.folder / f"tile/{level}/{name}")
        return read(self.paths[-1])

    def tile(self, level, index, width):
        data = self.file(level, index, width)
        return data if len(data) == 32 * width else None

    def hash(self, level, position):
        index, offset = divmod(position, WIDTH)
        return self.valid.get((level, index), b"")[32 * offset : 32 * offset + 32]

    def entries(self):
        """The leaf hashes of the records in the bundles of all valid tiles. Also sets `wrong_layout`."""
        hashes = []
        for index in sorted(index for level, index in self.valid if level == 0):
            positions = range(index * WIDTH, min((index + 1) * WIDTH, self.size))
            entries, complete = split_bundle(self.file("entries", index, len(positions)))
            kept = [position >= self.first for position in positions]
            self.wrong_layout |= not complete or list(map(bool, entries)) != kept
            hashes += [sha256(b"\x00" + entry).digest() for entry in entries if entry]
        return hashes

    def contradicts(self, head):
        return head.size > self.size or tree_root(head.size, self.valid) not in (head.root, None)
