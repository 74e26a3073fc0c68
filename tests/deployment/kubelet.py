"""Stands in for the kubelet and the cluster's DNS: runs the pods that the scheduler has placed, on the image's files.

Like a kubelet, it restarts containers, runs the readiness probe and the preStop hook, and updates the files of
ConfigMaps and Secrets in running pods.
"""

import base64
import re
import signal
import subprocess
import threading
import time
from pathlib import Path

from containers import Container, Image, Process, send_signal
from control_plane import ADDRESS, NAMESPACE, PORT, ControlPlane
from support import Document, run

RESTART_SECONDS = 5


class Pod:
    def __init__(self, kubelet: Kubelet, manifest: Document) -> None:
        self.kubelet, self.api, self.network = kubelet, kubelet.api, kubelet.api.network
        self.metadata, self.spec = manifest["metadata"], manifest["spec"]
        self.name: str = self.metadata["name"]
        self.uid: str = self.metadata["uid"]
        self.host_name = f"{self.name}.{self.spec.get('subdomain')}.{NAMESPACE}.svc"
        self.host, self.address = self.network.add_host()
        self.network.set_name(self.host_name, self.address)
        self.log_name = f"{self.name}-{self.network.count}"
        self.volumes = {volume["name"]: self.make_volume(volume) for volume in self.spec["volumes"]}
        self.is_deleted = self.is_ready = False
        # If false, the files of ConfigMaps and Secrets stay as they are.
        self.follows_api = True
        self.probe_output = self.pre_stop_output = self.token = ""
        self.thread = threading.Thread(target=self.run)

    def make_volume(self, volume: Document) -> Path:
        claim = volume.get("persistentVolumeClaim")
        name = self.api.get(f"persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"] if claim else None
        folder = self.network.folder / "volumes" / (name or f"{self.log_name}-{volume['name']}")
        (folder / "lost+found" if claim else folder).mkdir(parents=True, exist_ok=True)
        # `fsGroup` can do this at any start.
        run("chgrp", "-R", str(self.spec["securityContext"]["fsGroup"]), folder)
        run("chmod", "-R", "g+rwX", folder)
        run("find", folder, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")
        return folder

    def field(self, path: str) -> str:
        if found := re.fullmatch(r"metadata\.(\w+)\['(.+)'\]", path):
            return str(self.metadata[found[1]][found[2]])
        return str(self.metadata[path.removeprefix("metadata.")])

    def entries(self, kind: str, name: str) -> dict[str, bytes] | None:
        found = self.api.get(f"{kind}s/{name}")
        decode = base64.b64decode if kind == "secret" else str.encode
        return {key: decode(text) for key, text in found.get("data", {}).items()} if found else None

    def files(self, source: Document) -> dict[str, bytes] | None:
        """Returns None if an object is missing that the volume needs."""
        for kind in ("configMap", "secret"):
            if reference := source.get(kind):
                entries = self.entries(kind.lower(), reference.get("name") or reference["secretName"])
                return {} if entries is None and reference.get("optional") else entries
        if token := source.get("serviceAccountToken"):
            path = f"serviceaccounts/{self.spec['serviceAccountName']}/token"
            self.token = self.token or self.api.create(path, {"spec": {}})["status"]["token"]
            return {token["path"]: self.token.encode()}
        return {it["path"]: self.field(it["fieldRef"]["fieldPath"]).encode() for it in source["downwardAPI"]["items"]}

    def update_volumes(self) -> bool:
        """Returns whether all volumes could be filled. One that cannot be keeps its files."""
        is_complete = True
        for volume in self.spec["volumes"] if self.follows_api else []:
            if not (settings := volume.get("projected") or volume.get("configMap") or volume.get("secret")):
                continue
            parts = [self.files(source) for source in settings.get("sources", [volume])]
            if None in parts:
                is_complete = False
                continue
            files = {name: content for part in parts if part for name, content in part.items()}
            folder = self.volumes[volume["name"]]
            for path in folder.iterdir():
                if path.name not in files:
                    path.unlink()
            for name, content in files.items():
                if not (folder / name).exists() or (folder / name).read_bytes() != content:
                    (folder / ".new").write_bytes(content)
                    (folder / ".new").chmod(settings["defaultMode"])
                    (folder / ".new").rename(folder / name)
        return is_complete

    def environment(self, container: Document) -> dict[str, str]:
        found = {"KUBERNETES_SERVICE_HOST": ADDRESS, "KUBERNETES_SERVICE_PORT": PORT}
        for source in container.get("envFrom", []):
            entries = self.entries("secret", source["secretRef"]["name"]) or {}
            found |= {name: value.decode() for name, value in entries.items()}
        for it in container["env"]:
            if "valueFrom" in it:
                found[it["name"]] = self.field(it["valueFrom"]["fieldRef"]["fieldPath"])
            else:
                found[it["name"]] = expand(it["value"], found)
        return found

    def report(self, phase: str, is_ready: bool = False) -> None:
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
        status = {"phase": phase, "podIP": self.address, "conditions": [ready]}
        self.api.call("PATCH", f"pods/{self.name}/status", {"metadata": {"uid": self.uid}, "status": status})
        self.is_ready = is_ready

    def try_command(self, action: Document, seconds: int) -> tuple[bool, str]:
        command = ["timeout", "--signal=KILL", str(seconds), *self.container.command(*action["exec"]["command"])]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        return done.returncode == 0, done.stdout

    def is_leaving(self) -> bool:
        return self.is_deleted or self.kubelet.closing.is_set()

    def is_down(self) -> bool:
        return self.name in self.kubelet.down or self.kubelet.closing.is_set()

    def supervise(self, container: Document, process: Process, phase: str) -> None:
        probe, failures, due = container.get("readinessProbe"), 0, time.monotonic()
        while process.poll() is None and not self.is_leaving() and not self.is_down():
            if time.monotonic() >= due:
                due = time.monotonic() + (probe["periodSeconds"] if probe else 2)
                self.update_volumes()
                if probe:
                    has_passed, self.probe_output = self.try_command(probe, probe["timeoutSeconds"])
                    failures = 0 if has_passed else failures + 1
                    if has_passed != self.is_ready and not 0 < failures < probe["failureThreshold"]:
                        self.report(phase, has_passed)
            time.sleep(0.2)

    def run_container(self, container: Document, phase: str) -> int:
        mounts = {it["mountPath"]: (self.volumes[it["name"]], it.get("readOnly")) for it in container["volumeMounts"]}
        image, environment = self.kubelet.images[container["image"]], self.environment(container)
        self.container = Container(image, self.network, self.host, mounts, environment)
        process = self.container.start(self.log_name, *(expand(word, environment) for word in container["command"]))
        self.report(phase)
        self.supervise(container, process, phase)
        if not self.kubelet.closing.is_set():
            self.report(phase)
        grace = self.spec["terminationGracePeriodSeconds"]
        if process.poll() is None and not self.is_down() and "lifecycle" in container:
            _, self.pre_stop_output = self.try_command(container["lifecycle"]["preStop"], grace)
        send_signal(process, signal.SIGKILL if self.is_down() else signal.SIGTERM)
        return process.wait(grace)

    def run(self) -> None:
        waiting = [*self.spec.get("initContainers", []), *self.spec["containers"]]
        while not self.is_leaving() and not self.update_volumes():
            time.sleep(1)
        while waiting and not self.is_leaving():
            if self.is_down():
                time.sleep(0.2)
                continue
            code = self.run_container(waiting[0], "Pending" if waiting[1:] else "Running")
            if code == 0 and waiting[1:]:
                del waiting[0]
            elif self.spec["restartPolicy"] == "Never":
                self.report("Failed" if code else "Succeeded")
                waiting.clear()
            elif not self.is_leaving():
                self.kubelet.closing.wait(RESTART_SECONDS)
        while not self.is_leaving():
            time.sleep(0.2)
        if not self.kubelet.closing.is_set():
            self.network.set_name(self.host_name, None)
            self.api.call("DELETE", f"pods/{self.name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def log(self) -> str:
        path = self.network.folder / f"{self.log_name}.log"
        return path.read_text() if path.exists() else ""


def expand(text: str, variables: dict[str, str]) -> str:
    """Replaces `$(NAME)` and `$$` as Kubernetes does."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda match: variables.get(match[1], match[0]) if match[1] else "$", text)


class Kubelet:
    def __init__(self, api: ControlPlane, images: dict[str, Image]) -> None:
        self.api, self.images = api, images
        # Every pod that has ever run, by its uid.
        self.pods: dict[str, Pod] = {}
        # The names of the pods whose containers are killed and not started again, as on a machine without power.
        self.down: set[str] = set()
        self.closing = threading.Event()
        self.thread = threading.Thread(target=self.watch)
        self.thread.start()

    def watch(self) -> None:
        while not self.closing.wait(0.5):
            listed = {it["metadata"]["uid"]: it for it in self.api.get("pods")["items"] if "nodeName" in it["spec"]}
            for uid in listed.keys() - self.pods.keys():
                self.pods[uid] = Pod(self, listed[uid])
                self.pods[uid].thread.start()
            for uid, pod in self.pods.items():
                pod.is_deleted = uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]

    def close(self) -> None:
        self.closing.set()
        self.thread.join()
        for pod in self.pods.values():
            pod.thread.join()
            # pytest shows this if the test failed.
            print(f"--- {pod.log_name}: probe: {pod.probe_output.strip()}; preStop: {pod.pre_stop_output.strip()}")
