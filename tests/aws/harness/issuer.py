"""The parts of an OpenID Connect issuer on loopback, whose tokens are signed by OpenSSL."""

import base64
import contextlib
import http.server
import json
import ssl
import subprocess
import threading

from pyasn1.codec.der.decoder import decode as decode_der

from . import unique


def encode(value):
    data = value if isinstance(value, bytes) else json.dumps(value).encode()
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def openssl(*arguments, data=b""):
    return subprocess.run(["openssl", *arguments], input=data, capture_output=True, check=True).stdout


class Key:
    def __init__(self, folder, algorithm):
        self.path, self.algorithm, self.bits = folder / unique(), algorithm, int(algorithm[2:])
        self.jwk = {"kid": self.path.name}
        if algorithm.startswith("RS"):
            openssl("genrsa", "-out", self.path, "2048")
            modulus = openssl("rsa", "-in", self.path, "-noout", "-modulus").decode().partition("=")[2]
            self.jwk |= {"kty": "RSA", "n": encode(bytes.fromhex(modulus)), "e": "AQAB"}
        else:
            curve, size = ("P-521", 66) if self.bits == 512 else (f"P-{self.bits}", self.bits // 8)
            self.size = size
            openssl("ecparam", "-genkey", "-name", curve, "-out", self.path)
            point = openssl("pkey", "-in", self.path, "-pubout", "-outform", "DER")[-2 * size :]
            self.jwk |= {"kty": "EC", "crv": curve, "x": encode(point[:size]), "y": encode(point[size:])}

    def sign(self, claims, **header):
        text = encode({"alg": self.algorithm, "kid": self.jwk["kid"]} | header) + "." + encode(claims)
        signature = openssl("dgst", f"-sha{self.bits}", "-sign", self.path, data=text.encode())
        if self.algorithm.startswith("ES"):
            signature = b"".join(int(decode_der(signature)[0][n]).to_bytes(self.size) for n in (0, 1))
        return f"{text}.{encode(signature)}"


class Documents(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append(self.path)
        body = json.dumps(self.server.documents[self.path]).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)


@contextlib.contextmanager
def serve(daemon, handler, listening=None):
    """Serves HTTPS with a certificate that the daemon trusts. `listening` is a server that is already bound."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(daemon.folder / "pki/receiver.pem", daemon.folder / "pki/receiver.key")
    with listening or http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()
