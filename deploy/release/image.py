"""Writes the container image without a container engine: an OCI archive for each architecture, and one with all."""

import argparse
import gzip
import hashlib
import io
import json
import subprocess
import sys
import tarfile
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

from image_files import USER, BuildError, Debian, Entry, image_files

MEDIA_TYPE = "application/vnd.oci.image."
CONFIG = ["--config", "/etc/bascule/basculed.toml"]
SECOND_NS = 10**9


def archive(entries: dict[str, Entry], time: int) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for path, entry in sorted(entries.items()):
            info = tarfile.TarInfo(path)
            info.mode, info.uid, info.gid, info.mtime = entry.mode, entry.owner, entry.owner, time
            if entry.content is None:
                info.type, info.linkname = tarfile.SYMTYPE if entry.target else tarfile.DIRTYPE, entry.target
                tar.addfile(info)
            else:
                info.size = len(entry.content)
                tar.addfile(info, io.BytesIO(entry.content))
    return buffer.getvalue()


def run_settings(version: str) -> dict[str, object]:
    """Returns how to run the image: the same as deploy/container/Containerfile declares."""
    return {
        "User": f"{USER}:{USER}",
        "Env": ["PATH=/usr/bin"],
        "Entrypoint": ["/usr/bin/basculed"],
        "Cmd": CONFIG,
        "Volumes": {"/var/lib/bascule": {}},
        "ExposedPorts": {"6470/tcp": {}},
        "StopSignal": "SIGTERM",
        "Healthcheck": {
            "Test": ["CMD", "/usr/bin/basculed", "health", *CONFIG],
            "Interval": 10 * SECOND_NS,
            "Timeout": 5 * SECOND_NS,
            "StartPeriod": 120 * SECOND_NS,
            "Retries": 3,
        },
        "Labels": {
            "org.opencontainers.image.title": "Bascule",
            "org.opencontainers.image.description": "A self-hosted event backbone",
            "org.opencontainers.image.licenses": "Apache-2.0",
            "org.opencontainers.image.version": version,
        },
    }


def digest(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def blob_path(content: bytes) -> str:
    return "blobs/" + digest(content).replace(":", "/")


def descriptor(kind: str, content: bytes) -> dict[str, object]:
    return {"mediaType": MEDIA_TYPE + kind, "digest": digest(content), "size": len(content)}


def encode(document: object) -> bytes:
    return json.dumps(document, sort_keys=True).encode()


@dataclass(frozen=True)
class Image:
    """The image for one architecture."""

    platform: dict[str, str]
    layer: bytes
    config: bytes

    @property
    def manifest(self) -> bytes:
        return encode(
            {
                "schemaVersion": 2,
                "mediaType": MEDIA_TYPE + "manifest.v1+json",
                "config": descriptor("config.v1+json", self.config),
                "layers": [descriptor("layer.v1.tar+gzip", self.layer)],
            }
        )

    @property
    def descriptor(self) -> dict[str, object]:
        return descriptor("manifest.v1+json", self.manifest) | {"platform": self.platform}

    @property
    def blobs(self) -> dict[str, bytes]:
        return {blob_path(blob): blob for blob in (self.layer, self.config, self.manifest)}


def image(files: bytes, version: str, architecture: str, time: int) -> Image:
    created = datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    platform = {"os": "linux", "architecture": architecture}
    config = {
        **platform,
        "created": created,
        "config": run_settings(version),
        "rootfs": {"type": "layers", "diff_ids": [digest(files)]},
        "history": [{"created": created, "created_by": "deploy/release/build"}],
    }
    return Image(platform, gzip.compress(files, compresslevel=6, mtime=0), encode(config))


def index(manifests: list[dict[str, object]]) -> bytes:
    return encode({"schemaVersion": 2, "mediaType": MEDIA_TYPE + "index.v1+json", "manifests": manifests})


def oci_archive(images: list[Image], version: str, time: int) -> bytes:
    # A name without a host would stand for a public registry, where anybody could publish an image under it.
    name = f"localhost/bascule:{version}"
    contents = {path: blob for image in images for path, blob in image.blobs.items()}
    if len(images) == 1:
        [only] = images
        listed = only.descriptor
        # `docker load` reads manifest.json instead of the index, unless it stores its images in containerd.
        for_docker = {"Config": blob_path(only.config), "RepoTags": [name], "Layers": [blob_path(only.layer)]}
        contents["manifest.json"] = encode([for_docker])
    else:
        # Tools take each entry of index.json for an image of its own, so the architectures need an index below it.
        platforms = index([image.descriptor for image in images])
        listed = descriptor("index.v1+json", platforms)
        contents[blob_path(platforms)] = platforms
    names = {"org.opencontainers.image.ref.name": version, "io.containerd.image.name": name}
    contents["index.json"] = index([listed | {"annotations": names}])
    contents["oci-layout"] = encode({"imageLayoutVersion": "1.0.0"})
    folders = {"blobs": Entry(mode=0o755), "blobs/sha256": Entry(mode=0o755)}
    return archive(folders | {path: Entry(content) for path, content in contents.items()}, time)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--platform",
        nargs=3,
        action="append",
        required=True,
        metavar=("ARCHITECTURE", "PROGRAMS", "PACKAGES"),
        help="amd64 or arm64, the folder with basculed and bascule, and the folder that download-packages has filled",
    )
    parser.add_argument("--version", required=True, help="the image's tag")
    parser.add_argument("--time", type=int, required=True, help="the time of all files, in seconds since 1970")
    parser.add_argument("--out", type=Path, required=True, help="the folder to write the archives to")
    options = parser.parse_args()

    def write(suffix: str, images: list[Image]) -> None:
        path = options.out / f"bascule-{options.version}{suffix}.oci.tar"
        path.write_bytes(oci_archive(images, options.version, options.time))

    images = []
    try:
        for architecture, programs, packages in sorted(options.platform):
            with TemporaryDirectory() as root:
                files = archive(image_files(Path(programs), Debian(Path(packages), Path(root))), options.time)
            images.append(image(files, options.version, architecture, options.time))
            write(f"-linux-{architecture}", images[-1:])
        if len(images) > 1:
            write("", images)
    except (BuildError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"release: cannot build the image: {error}")


if __name__ == "__main__":
    main()
