"""Runs Kubernetes' real control plane in the tests' network namespace: etcd, API server, controllers and scheduler."""

import json
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request

from containers import Network
from support import Document, Word, run, tool, wait_for

ADDRESS, PORT = "192.0.2.254", "6443"
NAMESPACE = "events"
ZONES = ("a", "b", "c")
ZONE_LABEL = "topology.kubernetes.io/zone"
VOLUMES_PER_ZONE = 12
CONTROLLERS = (
    "disruption,garbagecollector,job,persistentvolume-binder,pv-protection,pvc-protection,root-ca-cert-publisher,"
    "serviceaccount,statefulset"
)


class ControlPlane:
    """Has one machine in each zone, with local volumes, and a namespace that admits only `restricted` pods."""

    def __init__(self, network: Network) -> None:
        self.network, self.folder = network, network.folder / "kubernetes"
        self.folder.mkdir()
        self.token, self.ca = secrets.token_hex(), self.folder / "apiserver.crt"
        self.url, self.kubeconfig = f"https://{ADDRESS}:{PORT}", self.folder / "kubeconfig"
        run("ip", "address", "add", f"{ADDRESS}/24", "dev", "bridge0")
        self.write_credentials()
        self.start_servers()
        self.add_machines()

    def write_credentials(self) -> None:
        run("openssl", "genrsa", "-out", self.folder / "accounts.key", "2048")
        (self.folder / "tokens").write_text(f"{self.token},admin,1,system:masters\n")
        config = {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": str(self.ca)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
        }
        self.kubeconfig.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", **config}))
        self.kubeconfig.chmod(0o600)

    def start(self, program: str, *words: Word) -> None:
        command, environment = (tool(program), *words), {"AWS_EC2_METADATA_DISABLED": "true"}
        with open(self.folder / f"{program}.log", "w") as log:
            process = subprocess.Popen(command, cwd=self.folder, env=environment, stdout=log, stderr=log)
        self.network.processes.append(process)

    def start_servers(self) -> None:
        etcd = "http://127.0.0.1:2379"
        self.start("etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}", "--unsafe-no-fsync")
        self.start(
            "kube-apiserver",
            *(f"--etcd-servers={etcd}", f"--bind-address={ADDRESS}", f"--advertise-address={ADDRESS}", "--cert-dir=."),
            *("--token-auth-file=tokens", "--authorization-mode=RBAC", f"--service-account-issuer={self.url}"),
            *("--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"),
            *("--service-cluster-ip-range=10.96.0.0/24", "--disable-admission-plugins=TaintNodesByCondition"),
        )
        wait_for("the API server is ready", self.is_ready, 300)
        client = (f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self.start("kube-scheduler", *client)
        more = (f"--controllers={CONTROLLERS}", f"--root-ca-file={self.ca}", "--flex-volume-plugin-dir=plugins")
        self.start("kube-controller-manager", *client, *more)

    def is_ready(self) -> bool:
        try:
            return self.call("GET", "/readyz")[0] == 200
        except OSError:
            return False

    def add_machines(self) -> None:
        restricted = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.create("/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": restricted}})
        default = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        binding = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        self.create("/apis/storage.k8s.io/v1/storageclasses", {"metadata": default, **binding})
        for zone in ZONES:
            metadata = {"name": f"machine-{zone}", "labels": {ZONE_LABEL: zone}}
            capacity = {"cpu": "16", "memory": "64Gi", "pods": "50"}
            self.create("/api/v1/nodes", {"metadata": metadata, "status": {"capacity": capacity}})
            in_zone = {"matchExpressions": [{"key": ZONE_LABEL, "operator": "In", "values": [zone]}]}
            volume = {
                "storageClassName": "local",
                "capacity": {"storage": "50Gi"},
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": "/unused"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [in_zone]}},
            }
            for number in range(VOLUMES_PER_ZONE):
                self.create("/api/v1/persistentvolumes", {"metadata": {"name": f"{zone}{number}"}, "spec": volume})
        wait_for("the controllers run", lambda: self.get("serviceaccounts/default"))

    def call(self, method: str, path: str, body: Document | None = None) -> tuple[int, bytes]:
        """A relative path names an object of the core API in the namespace."""
        path = path if path.startswith("/") else f"/api/v1/namespaces/{NAMESPACE}/{path}"
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca))
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        try:
            with opener.open(
                urllib.request.Request(self.url + path, data, headers, method=method), timeout=60
            ) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()

    def get(self, path: str) -> Document:
        """Returns an empty document if the object does not exist."""
        code, text = self.call("GET", path)
        assert code in (200, 404), text
        return dict(json.loads(text)) if code == 200 else {}

    def create(self, path: str, body: Document) -> Document:
        code, text = self.call("POST", path, body)
        assert code == 201, text
        return dict(json.loads(text))

    def delete(self, path: str) -> None:
        code, text = self.call("DELETE", path)
        assert code in (200, 202), text
