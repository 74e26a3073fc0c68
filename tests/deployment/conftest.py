"""Finds the files of the release, and provides its image and a network to run it in."""

import hashlib
import json
import os
import tarfile
from pathlib import Path

import pytest

from containers import Image, Network
from support import run


@pytest.fixture(scope="session")
def release():
    assert "BASCULE_RELEASE" in os.environ, "there is no release to test. Start these tests with `./x deployment`"
    return Path(os.environ["BASCULE_RELEASE"])


@pytest.fixture(scope="session")
def release_file(release):
    def find(pattern):
        (path,) = release.glob(pattern)
        return path

    return find


@pytest.fixture(scope="session")
def image(release_file, tmp_path_factory):
    folder = tmp_path_factory.mktemp("image")
    with tarfile.open(release_file("*.oci.tar")) as archive:

        def blob(descriptor):
            content = archive.extractfile("blobs/" + descriptor["digest"].replace(":", "/")).read()
            assert "sha256:" + hashlib.sha256(content).hexdigest() == descriptor["digest"]
            assert len(content) == descriptor["size"]
            return content

        (listed,) = json.load(archive.extractfile("index.json"))["manifests"]
        manifest = json.loads(blob(listed))
        (layer,) = manifest["layers"]
        (folder / "layer").write_bytes(blob(layer))
        settings = json.loads(blob(manifest["config"]))["config"]
    (folder / "root").mkdir()
    run("tar", "--extract", "--numeric-owner", "--file", folder / "layer", "--directory", folder / "root")
    return Image(folder / "root", settings)


@pytest.fixture
def network(tmp_path):
    if not os.environ.get("BASCULE_NAMESPACES"):
        pytest.skip("SKIP: this test needs root, namespaces and iproute2")
    made = Network(tmp_path)
    yield made
    made.close()
