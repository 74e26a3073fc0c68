// Tests what is reported for a handler's error, and the delays of a backoff.
import assert from "node:assert/strict";
import { test } from "node:test";
import { backoffOf, backoffSeconds, type Failure, failureOf, GiveUp, RetryAfter } from "../src/failure.js";

class CarrierDown extends Error {}

test("what is reported", () => {
  const cases: [unknown, number | undefined, Failure][] = [
    [new TypeError("no id"), undefined, { error: "TypeError: no id" }],
    [new CarrierDown("503"), 2.1, { error: "CarrierDown: 503", retryDelaySeconds: 3 }],
    [new Error(), 1e9, { error: "Error", retryDelaySeconds: 43_200 }],
    ["a\ud800b", undefined, { error: "a\ufffdb" }],
    [undefined, undefined, { error: "undefined" }],
    [Object.create(null), undefined, { error: "an object" }],
    [new RetryAfter(0.001, "busy"), 60, { error: "busy", retryDelaySeconds: 1 }],
    [new RetryAfter(-5), 60, { error: "the handler asked for a retry", retryDelaySeconds: 0 }],
    [new RetryAfter(Infinity, "far"), undefined, { error: "far", retryDelaySeconds: 43_200 }],
    [new GiveUp(`a${"😀".repeat(2_000)}`), 60, { error: `a${"😀".repeat(1_023)}`, giveUp: true }],
    [new GiveUp(), undefined, { error: "the handler gave up", giveUp: true }],
  ];
  for (const [thrown, delaySeconds, expected] of cases) assert.deepEqual(failureOf(thrown, delaySeconds), expected);
});

test("a backoff doubles up to its maximum", () => {
  const backoff = backoffOf(true);
  assert.ok(backoff);
  const cases = { 0: 1, 1: 1, 2: 2, 5: 16, 10: 512, 11: 900, 4_000_000_000: 900 };
  for (const [count, longest] of Object.entries(cases)) {
    const delays: number[] = [0, 0.5, 1].map((chance) => backoffSeconds(backoff, Number(count), chance));
    assert.deepEqual(delays, [longest, longest * 0.75, longest / 2]);
  }
});

test("a bad time is refused", () => {
  assert.throws(() => new RetryAfter("busy" as never), /delaySeconds is a string/);
  assert.throws(() => new RetryAfter(NaN), /delaySeconds is NaN/);
  assert.throws(() => backoffOf({ initialMs: 0 }), /initialMs is 0/);
  assert.throws(() => backoffOf({ initialMs: 10, maxMs: 5 }), /initialMs is 10.*\(5\)/);
  assert.throws(() => backoffOf({ initial: 1 } as never), /backoff.initial is unknown/);
  assert.throws(() => backoffOf(5 as never), /backoff is the number 5/);
});
