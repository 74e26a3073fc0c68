"""Finds the files of the release, and provides its image and a network to run it in."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from containers import Image, Network
from oci import unpack
from support import NATIVE, ReleaseFile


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
def architectures(release: Path) -> list[str]:
    """Only a release that is given with --release can have more than this machine's."""
    return sorted(path.stem.rpartition("_")[2] for path in release.glob("*.deb"))


@pytest.fixture(scope="session")
def image(release_file: ReleaseFile, tmp_path_factory: pytest.TempPathFactory) -> Image:
    return unpack(release_file(f"*-{NATIVE}.oci.tar"), tmp_path_factory.mktemp("image"))


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    if not os.environ.get("BASCULE_NAMESPACES"):
        pytest.skip("SKIP: this test needs root, namespaces and iproute2")
    made = Network(tmp_path)
    yield made
    made.close()
