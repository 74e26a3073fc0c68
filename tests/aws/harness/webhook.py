"""A webhook on loopback whose answers a test decides, with or without TLS."""

import contextlib
import http.server
import ssl
import subprocess
import threading


@contextlib.contextmanager
def webhook(answer=lambda _: (200, {}, ""), certificate=None):
    """Yields the URL and the list of requests. `answer` gets a request, and returns status, headers and body."""
    requests = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
            requests.append(self)
            status, headers, body = answer(self)
            self.send_response(status)
            for name, value in (headers | {"content-length": len(body.encode())}).items():
                self.send_header(name, value)
            self.end_headers()
            with contextlib.suppress(OSError):
                self.wfile.write(body.encode())

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if certificate:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"{'https' if certificate else 'http'}://localhost:{server.server_port}", requests
        finally:
            server.shutdown()


def self_signed(path, name="localhost", *options):
    """Writes a certificate as most people make one, which also marks it as that of a CA."""
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", path.with_suffix(".key")]
    command = ["openssl", "req", "-x509", *key, "-out", path, "-subj", f"/CN={name}", *options]
    subprocess.run(command, check=True, capture_output=True)
    return path
