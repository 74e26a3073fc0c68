"""Puts the same events on one node, first with boto3 over HTTPS, then with grpcio, and prints both rates.

Every event is stored in a queue. Clients do not retry: any error, or a wrong message count, fails the run.
"""

import argparse
import json
import multiprocessing
import os
import sys
import tempfile
import time
from importlib import resources
from pathlib import Path

import boto3
import grpc
from botocore.config import Config
from grpc_tools import protoc

from harness import eventually
from harness.daemon import Daemon, isolate
from harness.routing import EVERYTHING, Inbox, entry

BATCH = 10
DETAIL = json.dumps({"padding": "x" * 241})
CALL_SECONDS = 30


def https_client(env, folder, address):
    os.environ.update(env)
    config = Config(retries={"total_max_attempts": 1}, read_timeout=CALL_SECONDS)
    events = boto3.client("events", endpoint_url=env["AWS_ENDPOINT_URL"], config=config)

    def put(count):
        response = events.put_events(Entries=[entry("default", Detail=DETAIL)] * count)
        assert response["FailedEntryCount"] == 0, response["Entries"]

    return put


def grpc_client(env, folder, address):
    sys.path.insert(0, str(folder.parent))
    from bascule.v1 import events_pb2, events_pb2_grpc

    files = [(folder / "pki" / name).read_bytes() for name in ["authority.pem", "operator.key", "operator.pem"]]
    events = events_pb2_grpc.EventsStub(grpc.secure_channel(address, grpc.ssl_channel_credentials(*files)))

    def put(count):
        entries = [{"source": "shop", "detail_type": "order", "detail": DETAIL}] * count
        response = events.PutEvents(events_pb2.PutEventsRequest(entries=entries), timeout=CALL_SECONDS)
        assert response.failed_entry_count == 0, response.entries

    return put


def generate_stubs(folder):
    proto, include = Path(__file__).resolve().parents[2] / "proto", resources.files("grpc_tools") / "_proto"
    flags = [f"-I{proto}", f"-I{include}", f"--python_out={folder}", f"--grpc_python_out={folder}"]
    assert protoc.main(["protoc", *flags, *map(str, proto.glob("bascule/v1/*.proto"))]) == 0


def publish(connect, node, batches, start):
    """Runs in each client process. Returns the duration of each call."""
    put, durations = connect(*node), []
    start.wait()
    for count in batches:
        began = time.monotonic()
        try:
            put(count)
        except Exception as error:
            # The clients' own exceptions cannot be passed between processes.
            raise RuntimeError(repr(error)) from None
        durations.append(time.monotonic() - began)
    return durations


def cpu_seconds(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure(daemon, connect, options):
    events, sqs = daemon.client("events"), daemon.client("sqs")
    inbox = Inbox(sqs)
    events.put_rule(Name="all", EventPattern=EVERYTHING)
    events.put_targets(Rule="all", Targets=[{"Id": "inbox", "Arn": inbox.arn}])
    batches = [min(BATCH, options.events - sent) for sent in range(0, options.events, BATCH)]
    node, spawn = (daemon.env, daemon.folder, daemon.ready["grpc"]), multiprocessing.get_context("spawn")
    with spawn.Manager() as manager, spawn.Pool(options.processes) as pool:
        start = manager.Barrier(options.processes + 1, timeout=options.timeout)
        work = [(connect, node, batches[n :: options.processes], start) for n in range(options.processes)]
        running = pool.starmap_async(publish, work, chunksize=1)
        start.wait()
        began, cpu = time.monotonic(), cpu_seconds(daemon.process.pid)
        durations = sorted(duration for part in running.get(options.timeout) for duration in part)
        seconds, cpu = time.monotonic() - began, cpu_seconds(daemon.process.pid) - cpu

    # Only a queue with a size limit is counted exactly, from its next delivery on.
    daemon.bascule("queue", "update", inbox.arn, "--max-messages", str(2 * options.events))
    events.put_events(Entries=[entry("default")])
    eventually(lambda: daemon.bascule("queue", "describe", inbox.arn).get("MessageCount") == options.events + 1)
    p50, p99 = (1000 * durations[int(len(durations) * share)] for share in (0.5, 0.99))
    return f"{options.events / seconds:,.0f} | {p50:.1f} ms | {p99:.1f} ms | {1e6 * cpu / options.events:.0f} µs"


def main():
    parser = argparse.ArgumentParser(prog="./x bench aws", description=__doc__)
    parser.add_argument("--events", type=int, default=100_000, help="events per protocol (default: %(default)s)")
    parser.add_argument("--processes", type=int, default=16, help="client processes (default: %(default)s)")
    parser.add_argument("--timeout", type=int, default=300, help="seconds per protocol (default: %(default)s)")
    options = parser.parse_args()
    if not (1 <= options.events <= 1_000_000 and 1 <= options.processes <= 64):
        parser.error("--events must be 1 to 1000000, and --processes 1 to 64")
    isolate()
    print(f"{options.events:,} events of {len(DETAIL)} bytes, {BATCH} per call, from {options.processes} processes.")
    print(f"The clients and one node share {len(os.sched_getaffinity(0))} cores.\n")
    print("| Client | Events/s | Call p50 | Call p99 | Node CPU per event |\n|---|---|---|---|---|")
    for name, connect in [("boto3, HTTPS", https_client), ("grpcio, gRPC", grpc_client)]:
        with tempfile.TemporaryDirectory() as folder, Daemon(folder, groups=12) as daemon:
            generate_stubs(folder)
            print(f"| {name} | {measure(daemon, connect, options)} |", flush=True)
    print("\nNo errors; the queue held every event.")


if __name__ == "__main__":
    main()
