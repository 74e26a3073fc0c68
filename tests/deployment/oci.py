"""Reads OCI archives, and checks the digests of what it reads."""

import hashlib
import json
import tarfile
from pathlib import Path

from containers import Image
from support import Document, run


def read(archive: Path, name: str) -> bytes:
    with tarfile.open(archive) as tar:
        file = tar.extractfile(name)
        assert file, f"{name} is not a file"
        return file.read()


def blob(archive: Path, descriptor: Document) -> bytes:
    content = read(archive, "blobs/" + descriptor["digest"].replace(":", "/"))
    assert "sha256:" + hashlib.sha256(content).hexdigest() == descriptor["digest"]
    assert len(content) == descriptor["size"]
    return content


def only_entry(archive: Path) -> Document:
    entries: list[Document] = json.loads(read(archive, "index.json"))["manifests"]
    (listed,) = entries
    return listed


def unpack(archive: Path, folder: Path) -> Image:
    """Unpacks the image of an archive for one architecture."""
    manifest = json.loads(blob(archive, only_entry(archive)))
    (layer,) = manifest["layers"]
    (folder / "root").mkdir(parents=True)
    (folder / "layer").write_bytes(blob(archive, layer))
    run("tar", "--extract", "--numeric-owner", "--file", folder / "layer", "--directory", folder / "root")
    return Image(folder / "root", json.loads(blob(archive, manifest["config"]))["config"])
