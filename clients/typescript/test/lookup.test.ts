// Tests how the CLI's current context is found.
import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { loadContext } from "../src/context.js";
import { BasculeError } from "../src/error.js";
import { findContext } from "../src/lookup.js";

const STORE = ".config/bascule/contexts.toml";
const context = (host: string) => `endpoint = "https://${host}:1"\nca = "a"\ncertificate = "c"\nkey = "k"\n`;
const SAVED = `[context.inline]\n${context("inline")}[context.linked]\nfile = "~/own.toml"\n`;

/** Returns the host that was found, or the error's message. `~` stands for the home folder. */
async function find(store: string | undefined, variables: NodeJS.ProcessEnv): Promise<string> {
  const home = await mkdtemp(join(tmpdir(), "bascule-"));
  const files = {
    ".config/bascule/context.toml": context("default"),
    "xdg/bascule/context.toml": context("xdg"),
    "own.toml": context("own"),
    ...(store === undefined ? {} : { [STORE]: store }),
  };
  try {
    for (const [name, text] of Object.entries(files)) {
      await mkdir(dirname(join(home, name)), { recursive: true });
      await writeFile(join(home, name), text);
    }
    const XDG_CONFIG_HOME = variables.XDG_CONFIG_HOME?.replace("~", home);
    const { settings } = await findContext({ HOME: home, ...variables, XDG_CONFIG_HOME }, home);
    return new URL(settings.endpoints.join()).hostname;
  } catch (error) {
    assert.ok(error instanceof BasculeError && error.kind === "context", String(error));
    return error.message.replaceAll(home, "~");
  } finally {
    await rm(home, { recursive: true });
  }
}

test("the variable comes first, then the current context, then the default file", async () => {
  const current = `current = "inline"\n${SAVED}`;
  const rows: [string | undefined, NodeJS.ProcessEnv, string][] = [
    [undefined, {}, "default"],
    [SAVED, {}, "default"],
    [current, { BASCULE_CONTEXT: "" }, "inline"],
    [current, { BASCULE_CONTEXT: "linked" }, "own"],
    [current, { BASCULE_CONTEXT: "~/own.toml" }, "own"],
    [current, { BASCULE_CONTEXT: "@~/own.toml" }, "own"],
    [current, { XDG_CONFIG_HOME: "~/xdg" }, "xdg"],
    [current, { XDG_CONFIG_HOME: "relative" }, "inline"],
  ];
  for (const [store, variables, host] of rows) assert.equal(await find(store, variables), host);
});

test("an error says where it looked, and never falls back to another context", async () => {
  const rows: [string | undefined, NodeJS.ProcessEnv, RegExp][] = [
    [undefined, { XDG_CONFIG_HOME: "~/no" }, /~\/no\/bascule\/contexts.toml .* ~\/no\/bascule\/context.toml; pass/],
    [undefined, { HOME: "" }, /neither HOME nor XDG_CONFIG_HOME/],
    [SAVED, { BASCULE_CONTEXT: "constructor" }, /`constructor`, which is not saved .* use one of inline, linked/],
    ['current = "gone"', {}, /`gone`, which is not saved/],
    ['curent = "a"', {}, /a key is unknown/],
    ["current = 1", {}, /`current` is not a name/],
    [`current = "linked"\n${SAVED}role = "r"`, {}, /`linked` in .* cannot assume a `role`/],
    [`current = "a"\n[context.a]\n${context("a")}role = "r"`, {}, /cannot assume a `role`/],
    [undefined, { BASCULE_SESSION_TOKEN: "SECRET" }, /^(?!.*SECRET).*BASCULE_SESSION_TOKEN is set/],
  ];
  for (const [store, variables, message] of rows) assert.match(await find(store, variables), message);
});

test("loadContext needs a file", async () => {
  // @ts-expect-error An unset variable must not select the CLI's cluster.
  await assert.rejects(loadContext(undefined), /file is undefined/);
});

test("content in place of a path is refused, and not shown", async () => {
  for (const word of ["-----BEGIN SECRET", "-----BEGINSECRET", "a\nSECRET"]) {
    assert.match(await find(SAVED, { BASCULE_CONTEXT: word }), /^(?!.*SECRET).*BASCULE_CONTEXT: it looks like/s);
    await assert.rejects(loadContext(word), { kind: "context", message: /^(?!.*SECRET).*`file`: it looks like/s });
  }
});
