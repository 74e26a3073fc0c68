"""Servers that answer from a script and record their requests, for failures that a daemon cannot show on demand."""

import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.protobuf.message import Message
from google.rpc import error_details_pb2, status_pb2

from nodes import TIMEOUT_SECONDS, Json

PROTO = Path(__file__).resolve().parents[2] / "proto"
# A DescribeQueue for this queue is not part of any script, and is not recorded.
WARM_UP_QUEUE = "warm-up"
SCRIPTED_METHODS = (
    ("Events", "PutEvents"),
    ("Queues", "DescribeQueue"),
    ("Queues", "Subscribe"),
    ("Queues", "FailMessage"),
)


@dataclass(frozen=True)
class Status:
    """Ends a call with this status."""

    code: grpc.StatusCode
    reason: str = ""
    retry_ms: int | None = None
    pushback: str | None = None


class Silence:
    """Never responds."""


class Crash:
    """Stops the server that has the request."""


Step = Json | Status | Silence | Crash


class Request(NamedTuple):
    time: float
    seconds_left: float
    fields: Json
    user_agent: str


class Change(NamedTuple):
    """A ChangeMessageVisibility, with the time of its response."""

    time: float
    fields: Json


def load_api(folder: Path) -> descriptor_pool.DescriptorPool:
    file = folder / "api.pb"
    options = [f"-I{PROTO}", "--include_imports", f"--descriptor_set_out={file}"]
    files = ["bascule/v1/events.proto", "bascule/v1/queues.proto"]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *options, *files], check=True, timeout=TIMEOUT_SECONDS)
    api = descriptor_pool.DescriptorPool()
    for descriptor in descriptor_pb2.FileDescriptorSet.FromString(file.read_bytes()).file:
        api.AddSerializedFile(descriptor.SerializeToString())
    return api


class Servers:
    """Servers with one script. Each call takes the next list of steps; the last list is used again and again."""

    def __init__(self, api: descriptor_pool.DescriptorPool, pki: Path, script: list[list[Step]]) -> None:
        self.api, self.script = api, script
        self.requests: list[Request] = []
        self.changes: list[Change] = []
        self.change_seconds = 0.0
        """How long a ChangeMessageVisibility takes."""
        self.servers: list[grpc.Server] = []
        self.reached: set[grpc.Server] = set()
        self.lock = threading.Lock()
        key, certificate, ca = ((pki / name).read_bytes() for name in ("server.key", "server.pem", "authority.pem"))
        self.tls = grpc.ssl_server_credentials([(key, certificate)], ca, require_client_auth=True)

    def start(self, address: str = "127.0.0.1") -> str:
        """Starts one more server, and returns its endpoint."""
        server = grpc.server(ThreadPoolExecutor(8))
        self.servers.append(server)
        for service, method in SCRIPTED_METHODS:
            # On the wire, a unary call is a stream of one message.
            handler: grpc.RpcMethodHandler[bytes, bytes]
            handler = grpc.stream_stream_rpc_method_handler(self._handler(server, method))
            generic = grpc.method_handlers_generic_handler(f"bascule.v1.{service}", {method: handler})
            server.add_generic_rpc_handlers([generic])
        # A subscription extends its unread messages whenever it needs to, so that is not part of any script.
        succeed: grpc.RpcMethodHandler[bytes, bytes] = grpc.unary_unary_rpc_method_handler(self._change)
        changes = grpc.method_handlers_generic_handler("bascule.v1.Queues", {"ChangeMessageVisibility": succeed})
        server.add_generic_rpc_handlers([changes])
        port = server.add_secure_port(f"{address}:0", self.tls)
        server.start()
        return f"https://{address}:{port}"

    def stop(self) -> None:
        for server in self.servers:
            server.stop(0).wait(TIMEOUT_SECONDS)

    def _message(self, name: str) -> Message:
        return message_factory.GetMessageClass(self.api.FindMessageTypeByName(f"bascule.v1.{name}"))()

    def _fields(self, method: str, request: bytes) -> Json:
        message = self._message(f"{method}Request").FromString(request)
        return json_format.MessageToDict(message, preserving_proto_field_name=True)

    def _change(self, request: bytes, _: grpc.ServicerContext) -> bytes:
        time.sleep(self.change_seconds)
        self.changes.append(Change(time.monotonic(), self._fields("ChangeMessageVisibility", request)))
        return b""

    def _next_steps(self, server: grpc.Server, request: Request) -> list[Step]:
        if request.fields.get("queue_name") == WARM_UP_QUEUE:
            # Refusing sends the client on, until it has a connection to every server.
            self.reached.add(server)
            is_last = len(self.reached) == len(self.servers)
            return [{} if is_last else Status(grpc.StatusCode.UNAVAILABLE, "NO_LEADER")]
        self.requests.append(request)
        return self.script[min(len(self.requests), len(self.script)) - 1]

    def _handler(self, server: grpc.Server, method: str) -> Callable[[Iterator[bytes], Any], Iterator[bytes]]:
        def handle(requests: Iterator[bytes], call: grpc.ServicerContext) -> Iterator[bytes]:
            ended = threading.Event()
            call.add_callback(ended.set)
            fields = self._fields(method, next(requests))
            agent = next((str(value) for key, value in call.invocation_metadata() if key == "user-agent"), "")
            with self.lock:
                steps = self._next_steps(server, Request(time.monotonic(), call.time_remaining(), fields, agent))
            for step in steps:
                if isinstance(step, dict):
                    yield json_format.ParseDict(step, self._message(f"{method}Response")).SerializeToString()
                elif isinstance(step, Status):
                    call.set_trailing_metadata(_trailers(step))
                    call.abort(step.code, "scripted")
                else:
                    if isinstance(step, Crash):
                        server.stop(0)
                    ended.wait(TIMEOUT_SECONDS)

        return handle


def _trailers(step: Status) -> tuple[tuple[str, Any], ...]:
    status = status_pb2.Status(code=step.code.value[0], message="scripted")
    if step.reason:
        status.details.add().Pack(error_details_pb2.ErrorInfo(domain="bascule", reason=step.reason))
    if step.retry_ms is not None:
        retry = error_details_pb2.RetryInfo()
        retry.retry_delay.FromMilliseconds(step.retry_ms)
        status.details.add().Pack(retry)
    pushback = () if step.pushback is None else (("grpc-retry-pushback-ms", step.pushback),)
    return (("grpc-status-details-bin", status.SerializeToString()), *pushback)
