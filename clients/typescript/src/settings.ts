// Parses the text of a context file. No error quotes a value, because a misplaced private key could be one.
import { dirname, join, resolve } from "node:path";
import { parse, TomlError } from "smol-toml";
import { BasculeError } from "./error.js";

/** The values of a context file, with absolute paths. */
export interface Settings {
  endpoints: string[];
  ca: string;
  certificate: string;
  key: string;
}

const KEYS = ["endpoint", "endpoints", "ca", "certificate", "key"];
const ENDPOINT = /^https:\/\/(\[[\da-f:.]+\]|[\w.-]+):(\d{1,5})\/?$/i;

export function contextError(file: string, problem: string): BasculeError {
  return new BasculeError("context", `cannot use ${file}: ${problem}`);
}

export function parseSettings(file: string, text: string, home: string): Settings {
  return settingsOf(file, parseToml(file, text), dirname(file), home);
}

/** `file` is what errors call the table. Its paths are relative to `folder`. */
export function settingsOf(file: string, table: Record<string, unknown>, folder: string, home: string): Settings {
  for (const key of Object.keys(table)) {
    if (key === "role") throw contextError(file, "this client cannot assume a `role`; use a context without one");
    if (!KEYS.includes(key)) {
      const shown = /^[\w-]{1,32}$/.test(key) ? `the key \`${key}\`` : "a key";
      throw contextError(file, `${shown} is unknown; the keys are ${KEYS.join(", ")}`);
    }
  }
  const path = (key: string): string => {
    const value = table[key];
    if (value === undefined || value === "") throw contextError(file, `\`${key}\` is missing; set it to a PEM file`);
    if (typeof value !== "string" || /[\n\0]|-----/.test(value)) {
      throw contextError(file, `\`${key}\` is not a path; set it to the path of a PEM file, in quotes`);
    }
    return resolvePath(value, folder, home);
  };
  return { endpoints: endpoints(file, table), ca: path("ca"), certificate: path("certificate"), key: path("key") };
}

export function resolvePath(path: string, folder: string, home: string): string {
  return path.startsWith("~/") ? join(home, path.slice(2)) : resolve(folder, path);
}

export function parseToml(file: string, text: string): Record<string, unknown> {
  try {
    return parse(text);
  } catch (error) {
    const where = error instanceof TomlError ? `line ${error.line}` : "the file";
    throw contextError(file, `${where} is not valid TOML; write each setting as name = "value"`);
  }
}

function endpoints(file: string, table: Record<string, unknown>): string[] {
  if ("endpoint" in table && "endpoints" in table) {
    throw contextError(file, "both `endpoint` and `endpoints` are set; keep one of them");
  }
  const key = "endpoints" in table ? "endpoints" : "endpoint";
  const values: unknown[] = [table[key] ?? []].flat();
  if (values.length === 0) throw contextError(file, `\`${key}\` is missing; set it to https://host:port`);
  const items = values.flatMap((value) => (typeof value === "string" ? value.split(",") : [""]));
  return items.map((item, at) => {
    const [, host, port] = ENDPOINT.exec(item.trim()) ?? [];
    if (host === undefined || Number(port) < 1 || Number(port) > 65_535) {
      throw contextError(file, `address ${at + 1} of \`${key}\` is invalid; write it as https://host:port`);
    }
    return `https://${host}:${Number(port)}`;
  });
}
