// Tests the parsing of context files.
import assert from "node:assert/strict";
import { test } from "node:test";
import { BasculeError } from "../src/error.js";
import { parseSettings } from "../src/settings.js";

const FILES = 'ca = "pki/ca.pem"\ncertificate = "/etc/me.pem"\nkey = "~/me.key"\n';
const ENDPOINT = 'endpoint = "https://a:1"\n';
const parse = (text: string) => parseSettings("/app/context.toml", text, "/home/me");

test("paths are relative to the file or to the home folder", () => {
  const { ca, certificate, key } = parse(ENDPOINT + FILES);
  assert.deepEqual([ca, certificate, key], ["/app/pki/ca.pem", "/etc/me.pem", "/home/me/me.key"]);
});

test("endpoints are an array or a comma-separated string", () => {
  const rows: [string, string[]][] = [
    ['endpoint = "https://a:1/"', ["https://a:1"]],
    ['endpoint = "https://a:1, https://[::1]:2"', ["https://a:1", "https://[::1]:2"]],
    ['endpoints = ["https://a:1", "https://b:65535"]', ["https://a:1", "https://b:65535"]],
  ];
  for (const [line, endpoints] of rows) assert.deepEqual(parse(`${line}\r\n${FILES}`).endpoints, endpoints, line);
});

test("an error names the file and the key, but no value", () => {
  const rows: [string, string][] = [
    [FILES, "`endpoint` is missing"],
    [`endpoints = []\n${FILES}`, "`endpoints` is missing"],
    [`endpoint = "http://SECRET:1"\n${FILES}`, "address 1 of `endpoint`"],
    [`endpoint = "https://a:1,https://me:SECRET@b:1"\n${FILES}`, "address 2 of `endpoint`"],
    [`endpoint = "https://a:65536"\n${FILES}`, "address 1 of `endpoint`"],
    [`endpoint = 7\n${FILES}`, "address 1 of `endpoint`"],
    [`${ENDPOINT}endpoints = []\n${FILES}`, "both `endpoint` and `endpoints`"],
    [`${ENDPOINT}${FILES}role = "SECRET"`, "`role`"],
    [`${ENDPOINT}${FILES}cert = "SECRET"`, "`cert` is unknown"],
    [ENDPOINT, "`ca` is missing"],
    [`${ENDPOINT}ca = 1`, "`ca` is not a path"],
    [`${ENDPOINT}ca = "-----BEGIN SECRET"`, "`ca` is not a path"],
    [`${ENDPOINT}SECRET SECRET`, "line 2 is not valid TOML"],
  ];
  for (const [text, problem] of rows) {
    assert.throws(
      () => parse(text),
      (error) => {
        assert.ok(error instanceof BasculeError && error.kind === "context");
        assert.ok(error.message.includes("/app/context.toml") && error.message.includes(problem), error.message);
        return !error.message.includes("SECRET");
      },
    );
  }
});
