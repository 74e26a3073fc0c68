// Tests the methods of received messages.
import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary, toJson } from "@bufbuild/protobuf";
import { QueueMessageSchema } from "../src/generated/bascule/v1/queues_pb.js";
import { withReceipt } from "../src/message.js";

const plain = (body: string) => create(QueueMessageSchema, { messageId: "m", receiptHandle: "h", body });

function received(body: string) {
  const calls: unknown[][] = [];
  const record = (...values: unknown[]) => Promise.resolve(void calls.push(values));
  return { calls, message: withReceipt(plain(body), { delete: record, change: record, fail: record }) };
}

test("a message compares, spreads and serializes as a plain one", () => {
  const [{ message }, other] = [received("{}"), plain("{}")];
  for (const it of [message, { ...message }, structuredClone(message)]) assert.deepEqual(it, other);
  assert.deepEqual(toBinary(QueueMessageSchema, message), toBinary(QueueMessageSchema, other));
  assert.deepEqual(toJson(QueueMessageSchema, message), toJson(QueueMessageSchema, other));
});

test("the methods use the message's receipt handle", async () => {
  const { calls, message } = received("{}");
  await Promise.all([message.ack(), message.nack(), message.nack(3), message.extend(9)]);
  await assert.rejects(message.extend(undefined as never), /seconds is undefined/);
  assert.deepEqual(calls, [["h"], ["h", 0], ["h", 3], ["h", 9]]);
});

test("a message reports its failure", async () => {
  const { calls, message } = received("{}");
  await Promise.all([message.retryAfter(1.5, "busy"), message.giveUp("bad")]);
  await assert.rejects(message.retryAfter(undefined as never), /delaySeconds is undefined/);
  assert.deepEqual(calls, [
    ["h", { error: "busy", retryDelaySeconds: 2 }],
    ["h", { error: "bad", giveUp: true }],
  ]);
});

test("json parses the body, and never quotes it", () => {
  assert.deepEqual(received('{"a":1}').message.json(), { a: 1 });
  assert.throws(() => received("SECRET").message.json(), /^SyntaxError: the body of message m is not JSON(?!.*SECRET)/);
});
