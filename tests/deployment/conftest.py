"""Finds the files of the release, and provides its image and a network to run it in."""

import hashlib
import json
import os
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from containers import Image, Network
from support import Document, ReleaseFile, run


@pytest.fixture(scope="session")
def release() -> Path:
    assert "BASCULE_RELEASE" in os.environ, "there is no release to test. Start these tests with `./x deployment`"
    return Path(os.environ["BASCULE_RELEASE"])


@pytest.fixture(scope="session")
def release_file(release: Path) -> ReleaseFile:
    def find(pattern: str) -> Path:
        (path,) = release.glob(pattern)
        return path

    return find


@pytest.fixture(scope="session")
def image(release_file: ReleaseFile, tmp_path_factory: pytest.TempPathFactory) -> Image:
    folder = tmp_path_factory.mktemp("image")
    with tarfile.open(release_file("*.oci.tar")) as archive:

        def read(name: str) -> bytes:
            file = archive.extractfile(name)
            assert file, f"{name} is not a file"
            return file.read()

        def blob(descriptor: Document) -> bytes:
            content = read("blobs/" + descriptor["digest"].replace(":", "/"))
            assert "sha256:" + hashlib.sha256(content).hexdigest() == descriptor["digest"]
            assert len(content) == descriptor["size"]
            return content

        (listed,) = json.loads(read("index.json"))["manifests"]
        manifest = json.loads(blob(listed))
        (layer,) = manifest["layers"]
        (folder / "layer").write_bytes(blob(layer))
        settings = json.loads(blob(manifest["config"]))["config"]
    (folder / "root").mkdir()
    run("tar", "--extract", "--numeric-owner", "--file", folder / "layer", "--directory", folder / "root")
    return Image(folder / "root", settings)


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    if not os.environ.get("BASCULE_NAMESPACES"):
        pytest.skip("SKIP: this test needs root, namespaces and iproute2")
    made = Network(tmp_path)
    yield made
    made.close()
