// Tests what a consumer does with the value that a handler returns.
import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { consume, type Handler } from "../src/consumer.js";
import { type Failure, GiveUp, RetryAfter } from "../src/failure.js";
import type { Feed } from "../src/feed.js";
import { QueueMessageSchema } from "../src/generated/bascule/v1/queues_pb.js";

type Outcome = Failure | "deleted";

/** Consumes one message, and records in `settled` what happens to it. */
function consumeOne(handler: Handler, settled: Outcome[]): Promise<void> {
  const leases = [{ message: create(QueueMessageSchema) }];
  const ignore = () => undefined;
  const feed = {
    queueName: "q",
    inbox: { hold: ignore, forget: ignore, forgetRunning: ignore },
    receipts: { delete: () => Promise.resolve(settled.push("deleted")) },
    take: () => Promise.resolve(leases.pop()),
    fail: (_: unknown, failure: Failure) => Promise.resolve(settled.push(failure)),
    close: ignore,
  };
  return consume(() => Promise.resolve(feed as unknown as Feed), handler, {});
}

test("a returned error counts as thrown", async (context) => {
  context.mock.method(console, "warn", () => undefined);
  const cases: [unknown, Outcome][] = [
    [new GiveUp("bad"), { error: "bad", giveUp: true }],
    [Promise.resolve(new RetryAfter(5, "busy")), { error: "busy", retryDelaySeconds: 5 }],
    [new TypeError("no id"), { error: "TypeError: no id" }],
    [undefined, "deleted"],
    [false, "deleted"],
    [[1].values(), "deleted"],
  ];
  for (const [result, expected] of cases) {
    const settled: Outcome[] = [];
    await consumeOne(() => result, settled);
    assert.deepEqual(settled, [expected]);
  }
});

test("a generator is refused, and its message is kept", async () => {
  function* generator() {
    yield;
  }
  async function* asyncGenerator() {
    yield await Promise.resolve(1);
  }
  for (const handler of [generator, asyncGenerator, () => Promise.resolve(generator())]) {
    const settled: Outcome[] = [];
    await assert.rejects(consumeOne(handler, settled), /TypeError: .*generator/);
    assert.deepEqual(settled, []);
  }
});
