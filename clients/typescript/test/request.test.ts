// Tests which values a request and an event's detail take, and how the others are refused.
import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type DescMessage } from "@bufbuild/protobuf";
import { WireType } from "@bufbuild/protobuf/wire";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { detailText } from "../src/detail.js";
import { entryOf } from "../src/entry.js";
import { PutEventsRequestSchema } from "../src/generated/bascule/v1/events_pb.js";
import { SubscribeRequestSchema, TagQueueRequestSchema } from "../src/generated/bascule/v1/queues_pb.js";
import { messageOf } from "../src/request.js";

const check = (schema: DescMessage, request: unknown) => messageOf(schema, request as never);
const entry = (fields: object) => messageOf(PutEventsRequestSchema, { entries: [fields] }).entries[0];

function assertRefused(run: () => unknown, start: string): void {
  assert.throws(run, (error) => {
    assert.ok(error instanceof TypeError && error.message.startsWith(start), `${String(error)}, not ${start}`);
    return !error.message.includes("SECRET");
  });
}

test("a Date becomes a Timestamp, and the caller's object stays as it is", () => {
  for (const ms of [1_700_000_000_123, 0, -1500]) {
    const request = Object.freeze({ entries: [Object.freeze({ time: new Date(ms) })] });
    assert.deepEqual(messageOf(PutEventsRequestSchema, request).entries[0]?.time, timestampFromMs(ms));
  }
});

test("what protobuf has always taken keeps its meaning", () => {
  const fields = { entries: [{ source: "a", resources: ["b"], time: { seconds: 5n } }], minControlIndex: 7n };
  const message = create(PutEventsRequestSchema, fields);
  assert.deepEqual(check(PutEventsRequestSchema, fields), message);
  message.$unknown = [{ no: 99, wireType: WireType.Varint, data: new Uint8Array([1]) }];
  assert.deepEqual(check(PutEventsRequestSchema, message), message);
  for (const seconds of [5, "5"]) assert.equal(entry({ time: { seconds } })?.time?.seconds, seconds);
  const it = entry({ source: 7, detail: Buffer.from("{}"), resources: [new URL("a:b")], time: null, other: 1 });
  assert.deepEqual([it?.source, it?.detail, it?.resources, it?.time], ["7", "{}", ["a:b"], undefined]);
});

test("a misfit is refused by its field", () => {
  const rows: [object, string][] = [
    [{ time: 1700000000 }, "time is the number 1700000000;"],
    [{ time: "2024-01-02T03:04:05Z" }, 'time is the string "2024-01-02T03:04:05Z";'],
    [{ time: "SECRET" }, "time is a string;"],
    [{ time: new Date(NaN) }, "time is an invalid Date;"],
    [{ time: { $d: new Date() } }, "time is an object;"],
    [{ time: { seconds: () => 1 } }, "time is an object;"],
    [{ time: { seconds: 1.5 } }, "time is an object;"],
    [{ time: [] }, "time is an array;"],
    [{ detail: { a: "SECRET" } }, "detail is an object;"],
    [{ detail: Object.create(null) as object }, "detail is an object;"],
    [{ detail: [{}] }, "detail is an array;"],
    [{ detail: new Uint8Array(1) }, "detail is an instance of Uint8Array;"],
    [{ detail: Promise.resolve("{}") }, "detail is an instance of Promise;"],
    [{ resources: "SECRET" }, "resources is a string;"],
    [{ resources: ["a", undefined] }, "resources[1] is undefined;"],
  ];
  for (const [fields, start] of rows) assertRefused(() => entry(fields), `entries[0].${start}`);
  assertRefused(() => check(PutEventsRequestSchema, { entries: ["SECRET"] }), "entries[0] is a string;");
  assertRefused(() => check(PutEventsRequestSchema, []), "the request is an array;");
  assertRefused(() => check(TagQueueRequestSchema, { tags: new Map() }), "tags is an instance of Map;");
  const start = { case: "start", value: { queueName: {} } };
  assertRefused(() => check(SubscribeRequestSchema, { action: start }), "action.value.queueName is an object;");
  assertRefused(() => check(SubscribeRequestSchema, { action: { start: {} } }), "action is an object without");
});

test("a detail is written as JSON", () => {
  const shared = { a: [1, null] };
  const detail = { x: shared, y: shared, at: new Date(0), url: new URL("a:b"), absent: undefined };
  assert.equal(detailText(detail), JSON.stringify(detail));
  assert.equal(detailText('{ "a": 1 }'), '{ "a": 1 }');
});

test("what JSON would change is refused by its path", () => {
  const cycle = { list: [] as unknown[] };
  cycle.list.push(cycle);
  const rows: [unknown, string][] = [
    [{ a: { b: 1 }, c: [0, { d: NaN }] }, "detail.c[1].d is NaN;"],
    [{ a: -Infinity }, "detail.a is -Infinity;"],
    [{ a: 1n }, "detail.a is the bigint 1;"],
    [{ a: new Map() }, "detail.a is an instance of Map;"],
    [{ a: new Error("SECRET") }, "detail.a is an instance of Error;"],
    [{ a: Buffer.from("SECRET") }, "detail.a is an instance of Uint8Array;"],
    [{ a: new Date(NaN) }, "detail.a is an invalid Date;"],
    [{ a: [undefined] }, "detail.a[0] is undefined;"],
    [{ a: () => 1 }, "detail.a is a function;"],
    [cycle, "detail.list[0] refers back to detail;"],
    [[], "detail is an array;"],
    [new Date(), "detail is a Date;"],
    [undefined, "detail is undefined;"],
  ];
  for (const [detail, start] of rows) assertRefused(() => detailText(detail), start);
});

test("the arguments of a put are checked", () => {
  assertRefused(() => entryOf("a", "b", {}, { eventBusName: "c" } as never), "the option eventBusName is unknown;");
  assertRefused(() => entryOf("a", "b", {}, "bus" as never), "options is a string;");
  assertRefused(() => entryOf("a", "b", {}, { bus: {} as never }), "bus is an object;");
  assertRefused(() => entryOf("a", undefined as never, {}, {}), "detailType is undefined;");
});
