"""Runs helm on the packaged chart."""

import os
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from support import Document, Word, run, tool

REPOSITORY = "registry.example/bascule"
IMAGE = ("--set", f"image.repository={REPOSITORY}")

# By kind and name.
Manifests = dict[tuple[str, str], Document]


def helm(*words: Word, **options: Any) -> str:
    # Without a kubeconfig, helm cannot find a cluster of the developer's.
    environment = {"KUBECONFIG": os.devnull, "HOME": "/nonexistent", "AWS_EC2_METADATA_DISABLED": "true"}
    return run(tool("helm"), *words, env=environment, **options)


def template(chart: Path, *words: Word, **options: Any) -> str:
    return helm("template", "bascule", chart, "--namespace", "events", *words, **options)


def manifests(chart: Path, *words: Word) -> Manifests:
    documents = filter(None, yaml.safe_load_all(template(chart, *IMAGE, *words)))
    return {(document["kind"], document["metadata"]["name"]): document for document in documents}
