"""Writes the container image as an OCI archive with one layer, without a container engine."""

import argparse
import gzip
import hashlib
import io
import json
import subprocess
import sys
import tarfile
from datetime import UTC, datetime
from pathlib import Path

from image_files import USER, BuildError, Entry, image_files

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


def image(files: bytes, version: str, architecture: str, time: int) -> bytes:
    layer = gzip.compress(files, compresslevel=6, mtime=0)
    created = datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    platform = {"os": "linux", "architecture": architecture}
    config = encode(
        {
            **platform,
            "created": created,
            "config": run_settings(version),
            "rootfs": {"type": "layers", "diff_ids": [digest(files)]},
            "history": [{"created": created, "created_by": "deploy/release/build"}],
        }
    )
    manifest = encode(
        {
            "schemaVersion": 2,
            "mediaType": MEDIA_TYPE + "manifest.v1+json",
            "config": descriptor("config.v1+json", config),
            "layers": [descriptor("layer.v1.tar+gzip", layer)],
        }
    )
    # A name without a host would stand for a public registry, where anybody could publish an image under it.
    name = f"localhost/bascule:{version}"
    names = {"org.opencontainers.image.ref.name": version, "io.containerd.image.name": name}
    listed = descriptor("manifest.v1+json", manifest) | {"platform": platform, "annotations": names}
    # `docker load` reads manifest.json instead of the index, unless it stores its images in containerd.
    for_docker = {"Config": blob_path(config), "RepoTags": [name], "Layers": [blob_path(layer)]}
    contents = {blob_path(blob): blob for blob in (layer, config, manifest)} | {
        "oci-layout": encode({"imageLayoutVersion": "1.0.0"}),
        "index.json": encode({"schemaVersion": 2, "mediaType": MEDIA_TYPE + "index.v1+json", "manifests": [listed]}),
        "manifest.json": encode([for_docker]),
    }
    folders = {"blobs": Entry(mode=0o755), "blobs/sha256": Entry(mode=0o755)}
    return archive(folders | {path: Entry(content) for path, content in contents.items()}, time)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, required=True, help="the folder with basculed and bascule")
    parser.add_argument("--version", required=True, help="the image's tag")
    parser.add_argument("--architecture", choices=("amd64", "arm64"), required=True)
    parser.add_argument("--time", type=int, required=True, help="the time of all files, in seconds since 1970")
    parser.add_argument("--out", type=Path, required=True, help="the archive to write")
    options = parser.parse_args()
    try:
        files = archive(image_files(options.programs), options.time)
        options.out.write_bytes(image(files, options.version, options.architecture, options.time))
    except (BuildError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"release: cannot build the image: {error}")


if __name__ == "__main__":
    main()
