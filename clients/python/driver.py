"""Lets the conformance suite use the Python client. ../conformance/README.md has the protocol."""

import json
import sys
import threading
import time
from datetime import UTC, datetime, timedelta
from typing import Any

from bascule import Backoff, Client, Context, Error, GiveUp, Repeat, RetryAfter, Subscription
from bascule.v1.events_pb2 import PutEventsRequestEntry
from bascule.v1.queues_pb2 import DescribeQueueRequest, QueueMessage
from bascule.v1.queues_pb2_grpc import QueuesStub

Json = dict[str, Any]

MESSAGE_FIELDS = ("body", "receipt_handle", "receive_count", "event_id", "last_error")


def fields(message: object, *names: str) -> Json:
    return {name: getattr(message, name) for name in names}


def failure(error: Error) -> Json:
    return {"error": fields(error, "kind", "reason", "outcome_unknown") | {"message": str(error)}}


class Worker(threading.Thread):
    def __init__(self, client: Client, request: Json) -> None:
        super().__init__(daemon=True)
        self.client, self.request, self.stop = client, request, threading.Event()
        self.handled: list[Json] = []
        self.result: Json = {"error": "consume did not return"}

    def run(self) -> None:
        backoff = self.request["backoff"]
        try:
            self.client.consume(
                self.request["queue"],
                self.handle,
                concurrency=self.request["concurrency"],
                stop=self.stop,
                max_extension=self.request["max_extension_ms"] / 1000,
                drain_timeout=self.request["drain_ms"] / 1000,
                backoff=backoff and Backoff(backoff["initial_ms"] / 1000, backoff["max_ms"] / 1000),
            )
            self.result = {}
        except Error as error:
            self.result = failure(error)

    def handle(self, message: QueueMessage) -> None:
        self.handled.append(fields(message, *MESSAGE_FIELDS))
        time.sleep(self.request["handler_ms"] / 1000)
        match message.body.split() if message.receive_count == 1 else []:
            case ["fail"]:
                raise RuntimeError("the message asked for a failure")
            case ["fail", "long"]:
                raise RuntimeError("😀" * 2000)
            case ["retry", delay_ms]:
                raise RetryAfter(int(delay_ms) / 1000, "the message asked for a retry")
            case ["give", "up"]:
                raise GiveUp("the message asked to give up")


class Driver:
    worker: Worker
    subscription: Subscription

    def __init__(self, client: Client) -> None:
        self.client = client

    def answer(self, request: Json) -> Json:
        match request["op"]:
            case "put":
                put = self.client.put_events(PutEventsRequestEntry(**entry) for entry in request["entries"])
                entries = [fields(entry, "event_id", "error_code", "error_message") for entry in put.entries]
                return {"failed_entry_count": put.failed_entry_count, "entries": entries}
            case "describe_queue":
                describe = DescribeQueueRequest(queue_name=request["queue"])
                found = self.client.call(lambda channel: QueuesStub(channel).DescribeQueue, describe, Repeat.FREELY)
                return {"arn": found.queue.arn}
            case "subscribe":
                self.subscription = self.client.subscribe(
                    request["queue"], credits=request["credits"], visibility_timeout=request["visibility_timeout"]
                )
                return {}
            case "receive":
                message = self.subscription.receive(request["wait_ms"] / 1000)
                return {"message": message and fields(message, *MESSAGE_FIELDS)}
            case "close":
                self.subscription.close()
                return {}
            case "consume":
                self.worker = Worker(self.client, request)
                self.worker.start()
                return {}
            case "handled":
                return {"messages": list(self.worker.handled)}
            case "stop" | "join":
                if request["op"] == "stop":
                    self.worker.stop.set()
                self.worker.join()
                return self.worker.result
            case "remind":
                at, delay = request["at_ms"], request["delay_ms"]
                when = timedelta(milliseconds=delay) if at is None else datetime.fromtimestamp(at / 1000, UTC)
                self.client.remind(request["queue"], request["name"], when, request["body"])
                return {}
            case "cancel_reminder":
                return {"existed": self.client.cancel_reminder(request["queue"], request["name"])}
            case _:
                return {"error_code": self.settle(request)}

    def settle(self, request: Json) -> str:
        try:
            if request["op"] == "ack":
                self.subscription.ack(request["receipt_handle"])
            elif request["op"] == "retry_after":
                self.subscription.retry_after(request["receipt_handle"], request["delay_ms"] / 1000, request["reason"])
            elif request["op"] == "give_up":
                self.subscription.give_up(request["receipt_handle"], request["reason"])
            else:
                change = {"nack": self.subscription.nack, "extend": self.subscription.extend}[request["op"]]
                change(request["receipt_handle"], request["seconds"])
        except Error as error:
            if not error.reason.startswith("RECEIPT_HANDLE_"):
                raise
            return error.reason
        return ""


def main(file: str, attempt_ms: str, call_ms: str) -> None:
    try:
        client = Client(Context.load(file), attempt_timeout=int(attempt_ms) / 1000, call_timeout=int(call_ms) / 1000)
    except Error as error:
        print(json.dumps(failure(error)))
        return
    with client:
        driver = Driver(client)
        print("{}", flush=True)
        for line in sys.stdin:
            try:
                answer = driver.answer(json.loads(line))
            except Error as error:
                answer = failure(error)
            print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
