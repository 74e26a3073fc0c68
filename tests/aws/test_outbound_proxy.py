"""The node's own calls through an HTTP proxy. The tests in Rust cover targets and backups."""

import contextlib
import http.server
import select
import socket
import threading

from harness import eventually
from harness.daemon import Daemon
from harness.issuer import Documents, serve
from harness.workload import Workload


class Tunnels(http.server.BaseHTTPRequestHandler):
    """Opens tunnels, but only to loopback."""

    def do_CONNECT(self):
        port = int(self.path.rpartition(":")[2])
        self.server.asked.add(self.path)
        with socket.create_connection(("127.0.0.1", port)) as other, contextlib.suppress(OSError):
            self.send_response(200)
            self.end_headers()
            ends = {self.connection: other, other: self.connection}
            while ready := select.select(ends, [], [], 60)[0]:
                if not (data := ready[0].recv(65536)):
                    break
                ends[ready[0]].sendall(data)
        self.close_connection = True


@contextlib.contextmanager
def listen(handler):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_issuers_key_providers_and_the_collector_are_called_through_it(tmp_path):
    with listen(Tunnels) as proxy, listen(Documents) as vault, listen(Documents) as collector:
        proxy.asked = set()
        (token := tmp_path / "vault-token").write_text("token")
        token.chmod(0o600)
        lines = ["[vault]", 'type = "vault"', 'accounts = ["*"]', f'token_file = "{token}"']
        (tmp_path / "providers").write_text("\n".join([*lines, f'endpoint = "https://127.0.0.1:{vault.server_port}"']))
        settings = [f"proxy.url=http://127.0.0.1:{proxy.server_port}", f"keys.providers={tmp_path}/providers"]
        settings.append(f"otlp.endpoint=http://127.0.0.1:{collector.server_port}")
        with Daemon(tmp_path, *(f"--set={it}" for it in settings)) as node, serve(node, Documents) as issuer:
            pod = Workload(node, tmp_path, f"127.0.0.1:{issuer.server_port}")
            discovery = {"issuer": f"https://{pod.issuer}", "jwks_uri": f"https://{pod.issuer}/keys"}
            issuer.documents = {"/.well-known/openid-configuration": discovery, "/keys": {"keys": [pod.key.jwk]}}
            issuer.requests = []
            pod.log_in()
            # The other two do not speak their protocols, so only their connections count.
            with contextlib.suppress(AssertionError):
                node.bascule("encryption-key", "create", "orders", "--provider", "vault")
            expected = {f"127.0.0.1:{server.server_port}" for server in (issuer, vault, collector)}
            eventually(lambda: proxy.asked == expected, seconds=120)
