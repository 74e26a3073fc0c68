"""Installs the chart on a control plane, and acts on it as an operator and as a client."""

import base64
import json
import shutil
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from chart import IMAGE, helm
from containers import Container
from control_plane import NAMESPACE
from kubelet import Kubelet, Pod
from support import Document, Word, add_route, put_event, run, wait_for

# Fewer groups need less processor time.
CONFIG = "node.groups = 2\n"
ROLLOUT_SECONDS = 300


class Installation:
    def __init__(self, chart: Path, kubelet: Kubelet) -> None:
        self.chart, self.kubelet, self.api, self.network = chart, kubelet, kubelet.api, kubelet.api.network

    def helm(self, *words: Word, values: Document, **options: Any) -> str:
        where = ("--kubeconfig", self.api.kubeconfig, "--namespace", NAMESPACE, f"--timeout={ROLLOUT_SECONDS}s")
        options |= {"input": json.dumps(values), "timeout": 2 * ROLLOUT_SECONDS}
        return helm(*words, *where, *(("--values", "-") if values else ()), **options)

    def install(self, *words: Word, **values: Any) -> None:
        self.helm("install", "bascule", self.chart, *IMAGE, *words, values={"config": CONFIG, **values})

    def upgrade(self, *words: Word, code: int = 0, **values: Any) -> str:
        return self.helm("upgrade", "bascule", self.chart, "--reuse-values", *words, values=values, code=code)

    def form(self, **values: Any) -> None:
        self.install("--wait", **values)
        self.wait_until_ready()
        add_route(self.cli)

    def add_secret(self, name: str, entries: dict[str, str]) -> None:
        data = {key: base64.b64encode(text.encode()).decode() for key, text in entries.items()}
        self.api.create("secrets", {"metadata": {"name": name}, "data": data})

    def named(self, name: str) -> list[Pod]:
        """Returns the pods whose names start so, including deleted ones, oldest first."""
        return [pod for pod in list(self.kubelet.pods.values()) if pod.name.startswith(name)]

    def pod(self, index: int) -> Pod:
        wait_for(f"pod {index} exists", lambda: any(not pod.is_deleted for pod in self.named(f"bascule-{index}")))
        return self.named(f"bascule-{index}")[-1]

    def run(self, index: int, *words: Word, **options: Any) -> str:
        """In place of `kubectl exec`."""
        return self.pod(index).container.run(*words, timeout=ROLLOUT_SECONDS, **options)

    def cli(self, *words: Word, index: int = 0) -> str:
        return self.run(index, "/etc/bascule/cli", *words)

    def status(self, index: int = 0) -> Document:
        return dict(json.loads(self.cli("cluster", "status", "--output", "json", index=index)))

    def node(self, index: int) -> Document:
        status = self.status(index)
        return next(dict(node) for node in status["Nodes"] if node["Id"] == status["SeenFromNodeId"])

    def is_whole(self, count: int = 3) -> bool:
        status = self.status()
        is_settled = [node["State"] for node in status["Nodes"]] == ["ACTIVE"] * count and not status["Plan"]["Steps"]
        return is_settled and all(int(group["QuorumMargin"]) >= 1 for group in status["Groups"])

    def wait_until_ready(self) -> None:
        def is_done() -> bool:
            found = self.api.get(f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/bascule")
            status, count = found["status"], found["spec"]["replicas"]
            counts = {status.get(key) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            return counts == {count} and bool(status["observedGeneration"] == found["metadata"]["generation"])

        wait_for("all pods are current and ready", is_done, ROLLOUT_SECONDS)

    def wait_for_log(self, index: int, text: str) -> None:
        wait_for(f"pod {index} logs `{text}`", lambda: text in self.pod(index).log())

    def may_evict(self, index: int) -> bool:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": f"bascule-{index}"}}
        code, text = self.api.call("POST", f"pods/bascule-{index}/eviction?dryRun=All", eviction)
        assert code in (201, 429), text
        return code == 201

    def recreate(self, index: int) -> None:
        old = self.pod(index)
        self.api.delete(f"pods/{old.name}")
        wait_for("the pod is replaced", lambda: self.named(old.name)[-1] is not old, ROLLOUT_SECONDS)

    def lose(self, index: int, *volumes: str) -> None:
        """Crashes a pod and gives it new volumes."""
        self.kubelet.down.add(name := f"bascule-{index}")
        for volume in volumes:
            self.api.delete(f"persistentvolumeclaims/{volume}-{name}")
        self.recreate(index)
        self.kubelet.down.remove(name)

    def has_node(self, index: int) -> bool:
        return (self.pod(index).volumes["data"] / "data/identity").exists()

    def workstation(self, *endpoints: str, ca: str = "") -> Container:
        """Returns another host on which `bascule` runs as the administrator. `ca` replaces the cluster's."""
        issue = ("basculed", "issue", "--config", "/etc/bascule/basculed.toml", "--name", "operator")
        self.run(0, *issue, "--out", "/tmp/operator")
        host, address = self.network.add_host()
        issued, home = self.pod(0).volumes["tmp"] / "operator", self.network.folder / address
        run("cp", "--archive", issued, home)
        shutil.rmtree(issued)
        if ca:
            (home / "authority.pem").write_text(ca)
        lines = (home / "context.toml").read_text().splitlines()
        urls = json.dumps([f"https://{endpoint}" for endpoint in endpoints])
        lines = [f"endpoint = {urls}" if line.startswith("endpoint") else line for line in lines]
        (home / "context.toml").write_text("\n".join(lines).replace("/tmp/operator/", ""))
        context = {"BASCULE_CONTEXT": "/tmp/context.toml", "ADDRESS": address}
        return Container(self.pod(0).container.image, self.network, host, {"/tmp": (home, False)}, context)

    @contextmanager
    def traffic(self) -> Iterator[None]:
        """Puts events meanwhile. No put may fail, and each event must arrive."""
        client = self.workstation(*(f"{self.pod(index).host_name}:6470" for index in range(3)))
        done, orders, failures = threading.Event(), set[str](), list[AssertionError]()

        def put() -> None:
            while not done.wait(0.2):
                try:
                    orders.add(put_event(lambda *words: client.run("bascule", *words)))
                except AssertionError as error:
                    failures.append(error)

        def receive() -> bool:
            words = ("queue", "receive", "orders", "--max-messages=10", "--visibility-timeout=3600", "--output=jsonl")
            while "paid" in (text := client.run("bascule", *words)):
                orders.difference_update([order for order in orders if order in text])
            return not orders

        thread, start = threading.Thread(target=put), time.monotonic()
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
        print(f"{len(orders)} puts in {time.monotonic() - start:.0f} s")
        assert orders and not failures, failures
        wait_for("all events are in the queue", receive)
