"""Runs a pod of the rendered chart in place of a kubelet, with the commands, variables and volumes of its manifest."""

import base64
import json
import re
import shutil
from typing import Self

from chart import Manifests
from containers import Container, Image, Network, stop
from support import Document, Word, run, succeeds, wait_for


class Pod:
    def __init__(self, index: int, manifests: Manifests, image: Image, network: Network) -> None:
        self.index, self.manifests, self.image, self.network = index, manifests, image, network
        self.set = manifests["StatefulSet", "bascule"]["spec"]
        self.spec = self.set["template"]["spec"]
        (self.init,), (self.main,) = self.spec["initContainers"], self.spec["containers"]
        self.name = f"bascule-{index}"
        self.host_name = f"{self.name}.{self.set['serviceName']}.events.svc"
        self.folder = network.folder / self.name

    def environment(self, container: Document) -> dict[str, str]:
        fields = {"metadata.name": self.name, "metadata.labels['apps.kubernetes.io/pod-index']": str(self.index)}
        found: dict[str, str] = {}
        for variable in container["env"]:
            if "valueFrom" in variable:
                found[variable["name"]] = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            else:
                found[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda match: found[match[1]], variable["value"])
        return found

    def volume_files(self, volume: Document) -> tuple[dict[str, bytes], int]:
        if source := volume.get("configMap"):
            data = self.manifests["ConfigMap", source["name"]]["data"]
            return {name: text.encode() for name, text in data.items()}, source["defaultMode"]
        if source := volume.get("secret"):
            data = self.manifests.get(("Secret", source["secretName"]), {}).get("data", {})
            return {name: base64.b64decode(text) for name, text in data.items()}, source["defaultMode"]
        return {}, 0

    def make_volumes(self) -> None:
        for claim in self.set["volumeClaimTemplates"]:
            folder = self.folder / claim["metadata"]["name"]
            (folder / "lost+found").mkdir(parents=True, exist_ok=True)
            # `fsGroup` can do this at any start.
            run("chmod", "-R", "g+rwX", folder)
            run("find", folder, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")
        for volume in self.spec["volumes"]:
            folder = self.folder / volume["name"]
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            folder.chmod(0o2777)
            files, mode = self.volume_files(volume)
            for name, content in files.items():
                (folder / name).write_bytes(content)
                (folder / name).chmod(mode)
        run("chgrp", "-R", str(self.spec["securityContext"]["fsGroup"]), self.folder)

    def launch(self, container: Document) -> None:
        mounts = {it["mountPath"]: (self.folder / it["name"], it.get("readOnly")) for it in container["volumeMounts"]}
        self.running = container
        self.container = Container(self.image, self.network, self.host, mounts, self.environment(container))
        self.process = self.container.start(self.name, *container["command"])

    def create(self) -> None:
        """Starts the init container. As in Kubernetes, a new pod has a new address."""
        self.make_volumes()
        self.host, self.address = self.network.add_host()
        self.network.set_name(self.host_name, self.address)
        (self.network.folder / f"{self.name}.log").write_text("")
        self.launch(self.init)

    def is_ready(self) -> bool:
        """Also starts the main container once the init container has succeeded."""
        if self.running is self.init and self.process.poll() == 0:
            self.launch(self.main)
        assert self.process.poll() in (None, 0), f"{self.name} exited with {self.process.returncode}"
        probe = self.main["readinessProbe"]["exec"]["command"]
        return self.running is self.main and succeeds(*self.container.command(*probe))

    def pre_stop(self) -> str:
        return self.container.run(*self.main["lifecycle"]["preStop"]["exec"]["command"])

    def stop(self) -> None:
        assert stop(self.process) == (0 if self.running is self.main else 143)

    def lose(self, *volumes: str) -> None:
        for volume in volumes:
            shutil.rmtree(self.folder / volume)

    def has_node(self) -> bool:
        return (self.folder / "data/data/identity").exists()

    def log(self) -> str:
        return (self.network.folder / f"{self.name}.log").read_text()

    def wait_for_log(self, text: str) -> None:
        wait_for(f"{self.name} logs `{text}`", lambda: text in self.log())

    def bascule(self, *words: Word) -> str:
        return self.container.run("/etc/bascule/cli", *words)

    def status(self) -> Document:
        status: Document = json.loads(self.bascule("cluster", "status", "--output", "json"))
        return status

    def node(self, seen_from: Self) -> Document:
        nodes: list[Document] = seen_from.status()["Nodes"]
        return max((node for node in nodes if node["Address"].startswith(self.host_name)), key=lambda node: node["Id"])


def wait_until_ready(*pods: Pod) -> None:
    wait_for("the pods are ready", lambda: all([pod.is_ready() for pod in pods]))
