"""Uses the installed TypeScript package from plain JavaScript, for what the driver's protocol does not cover."""

import json
import subprocess
from pathlib import Path
from typing import Any

import grpc
from conftest import Starter

from drivers import ENVIRONMENT, FOLDER, LANGUAGE
from nodes import TIMEOUT_SECONDS, Cluster, wait_until
from scripted import WARM_UP_QUEUE, Status

# For other languages, pytest collects nothing here, so nothing counts as skipped.
__test__ = LANGUAGE == "typescript"

PRELUDE = """
import assert from "node:assert/strict";
import { BasculeError, Client, loadContext } from "bascule-client";
const queue = process.argv[1];
const client = await Client.fromContext(undefined, JSON.parse(process.argv[2]));
"""


def node_js(script: str, queue: str, variables: dict[str, str], **options: int) -> subprocess.CompletedProcess[str]:
    program = f"{PRELUDE}{script}\nawait client.close();"
    command = ["node", "--input-type=module", "-e", program, queue, json.dumps(options)]
    environment = {"PATH": ENVIRONMENT["PATH"]} | variables
    return subprocess.run(command, cwd=FOLDER, env=environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)


def check(script: str, context: Path, queue: str = "", **options: int) -> Any:
    """Runs a script that has `client` and `queue`, and returns the JSON that it prints."""
    done = node_js(script, queue, {"BASCULE_CONTEXT": str(context)}, **options)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout or "null")


def test_put_and_the_methods_of_a_message(node: Cluster, queue: str) -> None:
    script = """
        const options = { bus: "default", time: new Date("2024-05-06T07:08:09.5Z"), resources: ["r"] };
        Object.assign(options, { orderingKey: "k", clientToken: "t" });
        const id = await client.put(queue, "Order", { id: 1 }, options);
        assert.equal(await client.put(queue, "Order", '{"id":1}', options), id);
        const messages = await client.subscribe(queue);
        await (await messages.receive()).nack();
        const message = await messages.receive();
        await message.extend(60);
        await message.ack();
        assert.deepEqual([message.json().id, message.receiveCount], [id, 2]);
        console.log(JSON.stringify(message.json()));
    """
    event = check(script, node.context, queue)
    assert (event["time"], event["resources"], event["detail"]) == ("2024-05-06T07:08:09Z", ["r"], {"id": 1})
    assert node.counts(queue) == (0, 0)


def test_put_events_uses_a_date_and_refuses_misfits(node: Cluster, queue: str) -> None:
    script = """
        const entry = { source: queue, detailType: "Order", detail: "{}" };
        const put = (fields) => client.putEvents({ entries: [{ ...entry, ...fields }] });
        await assert.rejects(put({ time: Date.now() }), /entries.0..time is the number/);
        await assert.rejects(put({ detail: {} }), /entries.0..detail is an object/);
        await assert.rejects(client.subscribe({ queue }), /queueName is an object/);
        await put({ time: new Date("2024-05-06T07:08:09Z") });
        const stop = new AbortController();
        const handle = (message) => (console.log(JSON.stringify(message.json().time)), stop.abort());
        await client.consume(queue, handle, { signal: stop.signal });
    """
    assert check(script, node.context, queue) == "2024-05-06T07:08:09Z"


def test_a_refused_put_rejects_with_its_reason(node: Cluster) -> None:
    script = """
        const refused = (reason) => ({ name: "BasculeError", kind: "refused", reason, outcomeUnknown: false });
        await assert.rejects(client.put("aws.s3", "T", {}), refused("ENTRY_SOURCE_RESERVED"));
        await assert.rejects(client.put("a", "T", "[1]"), refused("ENTRY_DETAIL_MALFORMED"));
        for (const bytes of [2e6, 5e6]) {
          await assert.rejects(client.put("a", "T", { text: "x".repeat(bytes) }), { outcomeUnknown: false });
        }
    """
    check(script, node.context)


def test_a_put_says_when_its_outcome_is_unknown(start: Starter) -> None:
    context, _ = start.scripted({"entries": [{"error_code": "OUTCOME_UNKNOWN"}]}, count=1)
    script = 'await assert.rejects(client.put("a", "T", {}), { reason: "OUTCOME_UNKNOWN", outcomeUnknown: true });'
    check(script, context)


def test_load_context_does_not_fall_back_to_the_current_context(node: Cluster) -> None:
    script = """
        await assert.rejects(loadContext(process.env.UNSET), /file is undefined/);
        await loadContext(process.env.BASCULE_CONTEXT);
    """
    check(script, node.context)


def test_the_context_is_the_one_that_the_cli_has_saved(node: Cluster, tmp_path: Path) -> None:
    home = {"HOME": str(tmp_path)}
    script = "await client.sessions.getCallerIdentity();"
    assert f"{tmp_path}/.config/bascule/context.toml" in node_js(script, "", home).stderr
    command = [ENVIRONMENT["BASCULE"], "context", "add", "dev", "--file", str(node.context)]
    subprocess.run(command, env=home, check=True, timeout=TIMEOUT_SECONDS)
    for variables in (home, home | {"BASCULE_CONTEXT": "dev"}):
        done = node_js(script, "", variables)
        assert done.returncode == 0, done.stderr


def test_named_operations(node: Cluster, queue: str) -> None:
    script = """
        const name = `${queue}-own`;
        await client.queues.createQueue({ name, requestId: queue });
        assert.ok((await client.queues.listQueues({})).queues.some((it) => it.arn.endsWith(name)));
        await client.queues.deleteQueue({ queueName: name });
        await assert.rejects(client.queues.describeQueue({ queueName: name }), { reason: "RESOURCE_NOT_FOUND" });
        assert.equal((await client.cluster.describeCluster()).$typeName, "bascule.admin.v1.DescribeClusterResponse");
        const entries = [{ source: queue, detailType: "T", detail: "{}" }];
        assert.equal((await client.events.putEvents({ entries })).failedEntryCount, 0);
    """
    check(script, node.context, queue)


def test_a_long_poll_may_outlast_an_attempt(node: Cluster, queue: str) -> None:
    script = "await client.queues.receiveMessage({ queueName: queue, waitSeconds: 11 });"
    check(script, node.context, queue, attemptMs=10_000)


def test_a_named_read_is_repeated_after_an_unknown_outcome(start: Starter) -> None:
    context, servers = start.scripted(Status(grpc.StatusCode.UNAVAILABLE, "OUTCOME_UNKNOWN"), {})
    script = 'for (const queueName of [queue, "q"]) await client.queues.describeQueue({ queueName });'
    check(script, context, WARM_UP_QUEUE)
    assert len(servers.requests) == 2


def test_a_publisher_keeps_order_and_is_flushed_by_the_client(node: Cluster, queue: str) -> None:
    script = """
        const publisher = client.publisher({ maxEntries: 100 });
        const puts = [];
        for (let n = 0; n < 205; n++) {
          await publisher.ready();
          puts.push(publisher.put(queue, "T", { n }, { orderingKey: `k${n % 3}` }));
        }
        await client.close();
        const ids = await Promise.all(puts);
        const reader = await Client.fromContext();
        const events = [];
        for await (const message of await reader.subscribe(queue, { credits: 100 })) {
          if (events.push(message.json()) === ids.length) break;
        }
        await reader.close();
        assert.ok(events.every((event) => ids[event.detail.n] === event.id));
        console.log(JSON.stringify(events.map((event) => event.detail.n)));
    """
    target = ["--rule", queue, "--id", "queue", "--arn", node.cli("queue", "describe", queue)["Arn"]]
    node.cli("target", "put", *target, "--ordered")
    numbers = check(script, node.context, queue)
    for key in range(3):
        assert [n for n in numbers if n % 3 == key] == list(range(key, 205, 3))


def test_a_publisher_fails_only_the_bad_entries_and_their_keys(node: Cluster, queue: str) -> None:
    script = """
        const publisher = client.publisher();
        const put = (source, detail, orderingKey) =>
          publisher.put(source, "T", detail, { orderingKey }).then(() => "ok", (error) => error.reason);
        const large = { text: "x".repeat(400_000) };
        const puts = [put("aws.s3", {}, "k"), put(queue, {}, "k"), ...[1, 2, 3].map(() => put(queue, large))];
        await publisher.flush();
        puts.push(put(queue, {}, "k"));
        publisher.resume("k");
        puts.push(put(queue, {}, "k"));
        console.log(JSON.stringify(await Promise.all(puts)));
    """
    stopped = "ENTRY_PREDECESSOR_FAILED"
    assert check(script, node.context, queue) == ["ENTRY_SOURCE_RESERVED", stopped, "ok", "ok", "ok", stopped, "ok"]
    wait_until("the queue has the good events", lambda: node.counts(queue) == (4, 0))


def test_reminders_and_the_failures_of_a_message(node: Cluster, queue: str) -> None:
    node.dead_letter_queue(queue)
    node.cli("reminder", "setup", queue)
    script = """
        await client.remind(queue, "later", Temporal.Duration.from({ hours: 24 }), "text");
        await client.remind(queue, "now", Temporal.Now.instant(), { id: 1 });
        const messages = await client.subscribe(queue);
        await (await messages.receive()).retryAfter(0, "busy");
        const message = await messages.receive();
        assert.deepEqual([message.json(), message.lastError], [{ id: 1 }, "busy"]);
        await message.giveUp("bad");
        assert.ok(await client.cancelReminder(queue, "later"));
        const { status } = await client.queues.describeQueueStatus({ queueName: queue });
        assert.match(status.consumers[0].userAgent, /^bascule-typescript/);
        assert.ok((await client.metrics.getMetricTotals({ metricNames: ["NumberOfMessagesFailed"] })).seconds > 0);
        const peeked = await client.queues.peekMessages({ queueName: `${queue}-failed` });
        console.log(JSON.stringify(peeked.messages.map((it) => it.message.lastError)));
    """
    assert check(script, node.context, queue) == ["bad"]
