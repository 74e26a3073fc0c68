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
  return { calls, message: withReceipt(plain(body), { delete: record, change: record }) };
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

test("json parses the body, and never quotes it", () => {
  assert.deepEqual(received('{"a":1}').message.json(), { a: 1 });
  assert.throws(() => received("SECRET").message.json(), /^SyntaxError: the body of message m is not JSON(?!.*SECRET)/);
});
