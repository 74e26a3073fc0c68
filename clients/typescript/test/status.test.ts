// Tests how gRPC statuses become errors.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Metadata, status } from "@grpc/grpc-js";
import { errorOf } from "../src/status.js";

/** Encodes a length-delimited field of fewer than 128 bytes. */
function field(number: number, ...parts: (string | Buffer)[]): Buffer {
  const value = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.concat([Buffer.of(number * 8 + 2, value.length), value]);
}

const detail = (name: string, ...value: Buffer[]) => field(3, field(1, `type/google.rpc.${name}`), field(2, ...value));
const info = (domain: string) =>
  detail("ErrorInfo", field(1, "DRAINING"), field(2, domain), field(3, field(1, "k"), field(2, "v")));
/** Two seconds and one nanosecond. */
const RETRY = detail("RetryInfo", field(1, Buffer.of(8, 2, 16, 1)));

function read(code: status, sent: boolean, details: Buffer[], pushback?: string) {
  const metadata = new Metadata();
  if (details.length > 0) metadata.set("grpc-status-details-bin", Buffer.concat([Buffer.of(8, code), ...details]));
  if (pushback !== undefined) metadata.set("grpc-retry-pushback-ms", pushback);
  return errorOf({ code, details: "no", metadata }, "https://a:1", sent);
}

test("a refusal has the server's details", () => {
  const error = read(status.UNAVAILABLE, true, [info("bascule"), detail("RequestInfo", field(1, "9f"))]);
  assert.deepEqual(
    [error.message, error.reason, error.metadata, error.requestId],
    ["no (DRAINING)", "DRAINING", { k: "v" }, "9f"],
  );
});

test("only a reason or an unsent request makes the outcome known", () => {
  const rows: [status, sent: boolean, Buffer[], kind: string, outcomeUnknown: boolean][] = [
    [status.UNAVAILABLE, true, [info("bascule")], "refused", false],
    [status.UNAVAILABLE, true, [info("example.com")], "transport", true],
    [status.UNAVAILABLE, true, [info("bascule"), Buffer.of(0xff)], "transport", true],
    [status.UNAVAILABLE, true, [], "transport", true],
    [status.UNAVAILABLE, false, [], "unreachable", false],
    [status.DEADLINE_EXCEEDED, true, [], "deadline", true],
    [status.DEADLINE_EXCEEDED, false, [], "unreachable", false],
  ];
  for (const [at, [code, sent, details, ...expected]] of rows.entries()) {
    const error = read(code, sent, details);
    assert.deepEqual([error.kind, error.outcomeUnknown], expected, `row ${at}`);
  }
});

test("RetryInfo comes before the pushback header, unless that forbids a retry", () => {
  const rows: [Buffer[], pushback: string | undefined, retryAfterMs: number | undefined][] = [
    [[], undefined, undefined],
    [[RETRY], undefined, 2_001],
    [[], "700", 700],
    [[RETRY], "700", 2_001],
    [[RETRY], "-1", Infinity],
    [[], "soon", Infinity],
  ];
  for (const [details, pushback, expected] of rows) {
    assert.equal(read(status.UNAVAILABLE, true, [info("bascule"), ...details], pushback).retryAfterMs, expected);
  }
});

test("a broken connection has one code, however grpc-js reports it", () => {
  const rows: [status, details: string, status][] = [
    [status.INTERNAL, "Received RST_STREAM with code 2", status.UNAVAILABLE],
    [status.CANCELLED, "Call cancelled", status.UNAVAILABLE],
    [status.INTERNAL, "from a proxy", status.INTERNAL],
  ];
  for (const [code, details, expected] of rows) {
    const error = errorOf({ code, details, metadata: new Metadata() }, "https://a:1", true);
    assert.deepEqual([error.code, error.outcomeUnknown], [expected, true], details);
  }
});
