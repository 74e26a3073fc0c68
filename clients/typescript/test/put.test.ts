// Tests how the results of a put's attempts are combined.
import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { status } from "@grpc/grpc-js";
import { BasculeError, refusal } from "../src/error.js";
import {
  PutEventsRequestSchema,
  type PutEventsResponse,
  PutEventsResponseSchema,
} from "../src/generated/bascule/v1/events_pb.js";
import { PutResults } from "../src/put.js";
import { mayRepeat } from "../src/retry.js";
import { timedOut, unreachable } from "../src/status.js";

const start = () =>
  new PutResults(
    create(PutEventsRequestSchema, {
      entries: [{ source: "a" }, { source: "b" }, { source: "c" }],
      minControlIndex: 7n,
    }),
  );
const answer = (...codes: string[]) =>
  create(PutEventsResponseSchema, { entries: codes.map((errorCode) => ({ errorCode })) });
const codes = (results: PutResults) => results.response().entries.map((it) => it.errorCode);

test("only entries that were certainly not stored are sent again", () => {
  const rows: [string[], again: string][] = [
    [["", "", ""], ""],
    [["THROTTLED", "", "NO_LEADER"], "ac"],
    [["ENTRY_INVALID", "ACCESS_DENIED", "NEWER"], ""],
    [["DRAINING", "", ""], "a"],
  ];
  for (const [first, again] of rows) {
    const results = start();
    assert.equal(results.record(answer(...first)) !== undefined, again !== "");
    const next = results.nextRequest();
    assert.deepEqual([next.entries.map((it) => it.source).join(""), next.minControlIndex], [again, 7n]);
  }
});

test("results keep the order of the request, and a missing one is unknown", () => {
  const results = start();
  results.record(answer("THROTTLED", "ENTRY_INVALID", "THROTTLED"));
  results.record(answer(""));
  assert.deepEqual(codes(results), ["", "ENTRY_INVALID", "OUTCOME_UNKNOWN"]);
  assert.equal(results.response().failedEntryCount, 2);
});

test("a failed attempt gives its reason to its own entries, or is thrown if it had all", () => {
  const rows: [BasculeError, string][] = [
    [refusal("ACCESS_DENIED", ""), "ACCESS_DENIED"],
    [unreachable("a", "refused"), "NO_LEADER"],
    [timedOut("a"), "DEADLINE_EXCEEDED"],
    [new BasculeError("transport", ""), "OUTCOME_UNKNOWN"],
  ];
  for (const [error, code] of rows) {
    const results = start();
    assert.throws(() => {
      results.fail(error);
    }, error);
    results.record(answer("", "THROTTLED", ""));
    results.fail(error);
    assert.deepEqual(codes(results), ["", code, ""]);
  }
});

test("entries that are refused to the end keep their own reasons", () => {
  const results = start();
  const last = results.record(answer("THROTTLED", "NO_LEADER", "DRAINING"));
  assert.ok(last);
  results.fail(last);
  assert.deepEqual(codes(results), ["THROTTLED", "NO_LEADER", "DRAINING"]);
});

/** `ok` is a stored entry, `-` an empty result, `?` an unknown outcome, and any other word a reason. */
function reply(words: string, resolved = false): PutEventsResponse {
  const all = words.replaceAll("-", "").replaceAll("?", "OUTCOME_UNKNOWN").split(" ");
  const entries = all.map((errorCode) => (errorCode === "ok" ? { eventId: "id" } : { errorCode }));
  return create(PutEventsResponseSchema, { entries, resolved });
}

const outcomes = (response: PutEventsResponse): string[][] => response.entries.map((it) => [it.eventId, it.errorCode]);

test("resolving decides what is sent again", (context) => {
  const rows: [first: string, second: string, resolved: boolean, seconds: number, again: string, expected: string][] = [
    ["? ? ?", "ok ok ok", true, 0, "", "ok ok ok"],
    ["? ? ?", "ok - -", true, 0, "bc", "ok NO_LEADER NO_LEADER"],
    ["ok ? THROTTLED", "- - -", true, 0, "bc", "ok NO_LEADER THROTTLED"],
    ["ENTRY_INVALID ? THROTTLED", "- ok -", true, 0, "c", "ENTRY_INVALID ok THROTTLED"],
    ["DRAINING ? THROTTLED", "- - -", false, 0, "a", "DRAINING ? THROTTLED"],
    ["DRAINING ? THROTTLED", "- - -", true, 91, "a", "DRAINING ? THROTTLED"],
    ["DRAINING ? THROTTLED", "-", true, 0, "a", "DRAINING ? THROTTLED"],
    ["? DRAINING THROTTLED", "- - -", false, 0, "", "? DRAINING THROTTLED"],
  ];
  let now = 0;
  context.mock.method(performance, "now", () => now);
  for (const [first, second, resolved, seconds, again, expected] of rows) {
    const results = start();
    const id = results.nextRequest().attemptId;
    assert.ok(results.record(reply(first)));
    const asked = results.nextRequest();
    assert.deepEqual([asked.attemptId, asked.resolve, asked.validateOnly, asked.entries.length], [id, true, true, 3]);
    now += seconds * 1000;
    assert.equal(results.record(reply(second, resolved)) !== undefined, again !== "");
    const rest = results.nextRequest();
    assert.equal(rest.entries.map((it) => it.source).join(""), again);
    assert.ok(!rest.resolve && !rest.validateOnly && rest.attemptId !== id);
    assert.deepEqual(outcomes(results.response()), outcomes(reply(expected)));
  }
});

test("a failure to resolve changes no result", () => {
  const results = start();
  results.record(reply("ok ? THROTTLED"));
  results.recordFailure(timedOut("a"));
  assert.ok(results.nextRequest().resolve);
  results.fail(timedOut("a"));
  assert.deepEqual(codes(results), ["", "OUTCOME_UNKNOWN", "THROTTLED"]);
});

test("a reset is resolved", () => {
  for (const code of [status.INTERNAL, status.UNKNOWN]) {
    const reset = new BasculeError("transport", "reset", { code });
    assert.ok(mayRepeat(reset, "stream"));
    const results = start();
    results.recordFailure(reset);
    assert.ok(results.nextRequest().resolve);
    results.fail(unreachable("a", "refused"));
    assert.throws(() => results.response(), reset);
  }
});
