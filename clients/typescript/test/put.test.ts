// Tests how the results of a put's attempts are combined.
import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { BasculeError, refusal } from "../src/error.js";
import { PutEventsRequestSchema, PutEventsResponseSchema } from "../src/generated/bascule/v1/events_pb.js";
import { PutResults } from "../src/put.js";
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
    [["OUTCOME_UNKNOWN", "ACCESS_DENIED", "NEWER"], ""],
    [["DRAINING"], "a"],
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
