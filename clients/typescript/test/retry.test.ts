// Tests which failures are retried, and after how long.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { status } from "@grpc/grpc-js";
import { BasculeError, refusal } from "../src/error.js";
import { LATER_REASONS, mayRepeat, pauseMs, waitMs } from "../src/retry.js";
import { timedOut, unreachable } from "../src/status.js";

const transport = (code: status) => new BasculeError("transport", status[code], { code });

test("the reasons to retry are those of the server", () => {
  const source = readFileSync(new URL("../../../../crates/api/src/reasons.rs", import.meta.url), "utf8");
  assert.deepEqual(LATER_REASONS, new Set([...source.matchAll(/"([A-Z_]+)" \w+ "\w+" Later;/g)].map((it) => it[1])));
});

test("an unknown outcome is retried only where that is safe", () => {
  const rows: [BasculeError, ifRefused: boolean, freely: boolean, stream: boolean][] = [
    [unreachable("a", "refused"), true, true, true],
    [refusal("NO_LEADER", ""), true, true, true],
    [refusal("OUTCOME_UNKNOWN", ""), false, true, true],
    [refusal("DEADLINE_EXCEEDED", ""), false, true, true],
    [timedOut("a"), false, true, true],
    [transport(status.UNAVAILABLE), false, true, true],
    [transport(status.INTERNAL), false, false, true],
    [transport(status.RESOURCE_EXHAUSTED), false, false, false],
    [refusal("ACCESS_DENIED", ""), false, false, false],
    [refusal("NEWER", "", { code: status.UNAVAILABLE }), false, false, false],
  ];
  for (const [error, ...expected] of rows) {
    const found = [mayRepeat(error, "ifRefused"), mayRepeat(error, "freely"), mayRepeat(error, "stream")];
    assert.deepEqual(found, expected, error.message);
  }
});

test("the server sets the wait", () => {
  const rows: [string, retryAfterMs: number | undefined, atZero: number | undefined, atOne: number | undefined][] = [
    ["NO_LEADER", undefined, 0, 0],
    ["THROTTLED", undefined, 100, 50],
    ["THROTTLED", 0, 0, 50],
    ["OVERLOADED", 20_000, 20_000, 20_050],
    ["OVERLOADED", 20_001, undefined, undefined],
    ["OVERLOADED", Infinity, undefined, undefined],
    ["ACCESS_DENIED", 10, undefined, undefined],
  ];
  for (const [reason, retryAfterMs, ...expected] of rows) {
    const found = [0, 1].map((random) => waitMs(refusal(reason, "", { retryAfterMs }), "ifRefused", 1, random));
    assert.deepEqual(found, expected, `${reason} ${String(retryAfterMs)}`);
  }
});

test("the pause doubles up to a limit", () => {
  const rows: [number, number][] = [
    [1, 100],
    [2, 200],
    [3, 400],
    [7, 5_000],
    [1_000_000, 5_000],
  ];
  for (const [round, longest] of rows) assert.deepEqual([pauseMs(round, 0), pauseMs(round, 1)], [longest, longest / 2]);
});
