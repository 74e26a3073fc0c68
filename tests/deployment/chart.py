"""Runs helm on the packaged chart."""

import os

import yaml

from support import run, tool

IMAGE = ("--set", "image.repository=registry.example/bascule")


def helm(*words, **options):
    # Without a kubeconfig, helm cannot find a cluster of the developer's.
    environment = {"KUBECONFIG": os.devnull, "HOME": "/nonexistent", "AWS_EC2_METADATA_DISABLED": "true"}
    return run(tool("helm"), *words, env=environment, **options)


def template(chart, *words, **options):
    return helm("template", "bascule", chart, "--namespace", "events", *words, **options)


def manifests(chart, *words):
    """Returns the rendered manifests by kind and name."""
    documents = filter(None, yaml.safe_load_all(template(chart, *IMAGE, *words)))
    return {(document["kind"], document["metadata"]["name"]): document for document in documents}
