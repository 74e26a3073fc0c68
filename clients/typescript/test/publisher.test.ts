// Tests a publisher whose calls the test answers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { create } from "@bufbuild/protobuf";
import { BasculeError, refusal } from "../src/error.js";
import { PutEventsResponseSchema } from "../src/generated/bascule/v1/events_pb.js";
import { Publisher, type PublisherOptions } from "../src/publisher.js";
import { timedOut } from "../src/status.js";

const STOPPED = "ENTRY_PREDECESSOR_FAILED";

/** An event's source is also its id. The delay is too long to end in a test. */
function start(options: PublisherOptions = {}) {
  const calls: { sources: string[]; answer: (failure?: Error | string[]) => void }[] = [];
  const publisher = new Publisher(
    (entries) =>
      new Promise((resolve, reject) => {
        const sources = entries.map((it) => it.source);
        const answer = (failure: Error | string[] = []) => {
          if (failure instanceof Error) reject(failure);
          else {
            const results = sources.map((eventId, at) => (failure[at] ? { errorCode: failure[at] } : { eventId }));
            resolve(create(PutEventsResponseSchema, { entries: results }));
          }
        };
        calls.push({ sources, answer });
      }),
    () => undefined,
    { delayMs: 1e9, ...options },
  );
  return {
    publisher,
    open: () => calls.map((it) => it.sources.join("")),
    put: (source: string, orderingKey = "", detail: object = {}) =>
      publisher
        .put(source, "T", detail, { orderingKey })
        .catch((error: unknown) => (error instanceof BasculeError ? error.reason || error.kind : "bad input")),
    answer: (failure?: Error | string[]) => {
      calls.shift()?.answer(failure);
      return turn();
    },
    flush: () => void publisher.flush(),
  };
}

test("a batch leaves when it is full, and each put gets its own result", async () => {
  const { put, open, answer, flush } = start();
  const results = Array.from("abcdefghijk", (source) => put(source));
  assert.deepEqual(open(), ["abcdefghij"]);
  const large = { text: "ü".repeat(300_000) };
  results.push(put("l", "", large), put("m", "", large));
  assert.deepEqual(open(), ["abcdefghij", "kl"]);
  flush();
  for (const failure of [["", "ENTRY_INVALID"], [], []]) await answer(failure);
  assert.equal((await Promise.all(results)).join(""), "aENTRY_INVALIDcdefghijklm");
});

test("a batch leaves after the delay", (context) => {
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const { put, open } = start({ delayMs: 5 });
  void put("a");
  context.mock.timers.tick(4);
  void put("b");
  assert.deepEqual(open(), []);
  context.mock.timers.tick(1);
  assert.deepEqual(open(), ["ab"]);
});

test("a key is in one call at most, and stops after a failure until it is resumed", async () => {
  const { publisher, put, open, answer, flush } = start();
  const results = [put("a", "k")];
  flush();
  results.push(put("b", "k"), put("c", "other"));
  flush();
  assert.deepEqual(open(), ["a", "c"]);
  await answer(timedOut("node"));
  results.push(put("d", "k"));
  publisher.resume("k");
  results.push(put("e", "k"));
  flush();
  await answer().then(() => answer());
  assert.deepEqual(await Promise.all(results), ["deadline", STOPPED, "c", STOPPED, "e"]);
});

test("resume does nothing to a key that is not stopped", async () => {
  const { publisher, put, answer, flush } = start();
  const results = [put("a", "k")];
  flush();
  results.push(put("b", "k"));
  publisher.resume("k");
  results.push(put("c", "k"));
  flush();
  await answer(["ENTRY_INVALID"]).then(() => answer());
  assert.deepEqual(await Promise.all(results), ["ENTRY_INVALID", STOPPED, STOPPED]);
});

test("resume does not save the entries that were put before it", async () => {
  const { publisher, put, answer, flush } = start();
  const results = [put("a", "k")];
  flush();
  results.push(put("b", "k"), put("x", "k", { n: NaN }));
  publisher.resume("k");
  results.push(put("c", "k"));
  flush();
  await answer(["ENTRY_INVALID"]).then(() => answer());
  assert.deepEqual(await Promise.all(results), ["ENTRY_INVALID", STOPPED, "bad input", "c"]);
});

test("bad input stops its key, but not the entries before it", async () => {
  const { put, answer, flush } = start();
  const results = [put("a", "k"), put("b", "k", { n: NaN }), put("c", "k")];
  flush();
  await answer();
  assert.deepEqual(await Promise.all([...results, put("d", "k")]), ["a", "bad input", STOPPED, STOPPED]);
});

test("the entries of a refused call are sent again one by one", async () => {
  const { put, open, answer, flush } = start();
  const results = [put("a", "k"), put("b", "k"), put("c", "k"), put("d")];
  const refused = refusal("VALIDATION_FAILED", "no");
  flush();
  await answer(refused);
  assert.deepEqual(open(), ["a", "d"]);
  for (const failure of [[], [], refused]) await answer(failure);
  assert.deepEqual(await Promise.all(results), ["a", "VALIDATION_FAILED", STOPPED, "d"]);
});

test("a full publisher refuses a put, but not one that has waited for room", async () => {
  for (const limit of [{ maxEntries: 1 }, { maxBytes: 1 }]) {
    const { publisher, put, open, answer, flush } = start(limit);
    const results = [put("a"), put("x")];
    for (const source of "bcd") results.push(publisher.ready().then(() => put(source)));
    for (const source of "abcd") {
      flush();
      assert.deepEqual(open(), [source]);
      await answer();
    }
    assert.deepEqual(await Promise.all(results), ["a", "PUBLISHER_FULL", "b", "c", "d"]);
  }
});

test("close waits for the results, and refuses later puts", async () => {
  const { publisher, put, answer } = start();
  const result = put("a");
  const closed = publisher.close().then(() => "closed");
  assert.equal(await Promise.race([closed, turn("open")]), "open");
  await answer();
  assert.deepEqual(await Promise.all([result, closed, put("b")]), ["a", "closed", "unreachable"]);
});

test("options are checked", () => {
  assert.throws(() => start({ maxEntries: 0 }), /maxEntries is the number 0/);
  assert.throws(() => start({ delayMs: NaN }), /delayMs is NaN/);
  assert.throws(() => start({ delay: 1 } as never), /the option delay is unknown/);
});
