// Tests the order in which endpoints are tried.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Health, inOrder } from "../src/health.js";

test("endpoints take turns, with the busy and then the failed ones last", () => {
  const rows: [turn: number, failed: string, busy: string, now: number, order: string][] = [
    [0, "", "", 0, "abc"],
    [4, "", "", 0, "bca"],
    [0, "a", "", 249, "bca"],
    [0, "a", "", 250, "abc"],
    [0, "a", "b", 0, "cba"],
  ];
  for (const [turn, failed, busy, now, order] of rows) {
    const endpoints = ["a", "b", "c"].map((name) => ({ name, health: new Health() }));
    for (const { name, health } of endpoints) {
      if (name === failed) health.failed(0);
      if (name === busy) health.callsInFlight = 1;
    }
    assert.equal(
      inOrder(endpoints, turn, now)
        .map((it) => it.name)
        .join(""),
      order,
    );
  }
});

test("an endpoint is avoided for longer after each failure, until it succeeds", () => {
  const health = new Health();
  for (const expected of [250, 500, 1_000, 2_000, 4_000, 4_000]) {
    health.failed(7);
    assert.equal(health.avoidForMs(7), expected);
  }
  health.succeeded();
  health.failed(7);
  assert.equal(health.avoidForMs(7), 250);
});
