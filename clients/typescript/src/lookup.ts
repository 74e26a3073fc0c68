// Finds the CLI's current context. The rules are those of `find` in crates/cli-io/src/context.rs.
import { stat } from "node:fs/promises";
import { dirname, isAbsolute, join } from "node:path";
import { readText } from "./credentials.js";
import { BasculeError } from "./error.js";
import { isRecord } from "./misfit.js";
import { contextError, parseSettings, parseToml, resolvePath, type Settings, settingsOf } from "./settings.js";

const CONTEXT_MAX_BYTES = 64 * 1024;
const NAME = /^[\w-]{1,64}$/;
const CONTENT = /-----BEGIN|\p{Cc}/u;
const ADVICE = "pass the path of a context file, set BASCULE_CONTEXT, or save a context with `bascule context add`";

export interface Found {
  /** What errors call the context. */
  origin: string;
  settings: Settings;
}

/** What `bascule context` has saved. */
interface Store {
  file: string;
  current: string | undefined;
  contexts: Record<string, unknown>;
}

export async function readContext(file: string, home: string): Promise<Found> {
  refuseContent(file, "`file`");
  return { origin: file, settings: parseSettings(file, await readText(file, file, CONTEXT_MAX_BYTES), home) };
}

/** An empty variable counts as unset. */
export async function findContext(variables: NodeJS.ProcessEnv, home: string): Promise<Found> {
  // As with `role`, ignoring it would run calls with other rights than the CLI's.
  if (variables.BASCULE_SESSION_TOKEN) {
    const problem = "BASCULE_SESSION_TOKEN is set, and this client cannot act as a role";
    throw contextError("the CLI's current context", `${problem}; unset it, or pass the path of a context file`);
  }
  const folder = folderOf(variables);
  const store = folder === undefined ? undefined : await readStore(join(folder, "contexts.toml"));
  const word = variables.BASCULE_CONTEXT;
  if (word) {
    refuseContent(word, "BASCULE_CONTEXT");
    if (!NAME.test(word)) return readContext(await pathOf(word, home), home);
    if (store && Object.hasOwn(store.contexts, word)) return readSaved(store, word, home);
    if (await isFile(word)) return readContext(word, home);
    throw unknownName(word, "BASCULE_CONTEXT", store);
  }
  if (store?.current !== undefined) {
    if (!Object.hasOwn(store.contexts, store.current)) throw unknownName(store.current, "`current`", store);
    return readSaved(store, store.current, home);
  }
  if (folder === undefined) throw noContext("neither HOME nor XDG_CONFIG_HOME names a folder");
  const file = join(folder, "context.toml");
  if (await isFile(file)) return readContext(file, home);
  throw noContext(`${join(folder, "contexts.toml")} names no current context, and there is no file ${file}`);
}

/** The word is not shown, since it could be a private key. */
function refuseContent(word: string, origin: string): void {
  if (CONTENT.test(word)) throw contextError(origin, "it looks like content; set it to the path of a context file");
}

function folderOf({ XDG_CONFIG_HOME, HOME }: NodeJS.ProcessEnv): string | undefined {
  if (XDG_CONFIG_HOME && isAbsolute(XDG_CONFIG_HOME)) return join(XDG_CONFIG_HOME, "bascule");
  return HOME ? join(HOME, ".config", "bascule") : undefined;
}

/** The CLI also takes `@FILE` and `file://FILE`. */
async function pathOf(word: string, home: string): Promise<string> {
  return (await isFile(word)) ? word : resolvePath(word.replace(/^(@|file:\/\/)/, ""), ".", home);
}

async function readStore(file: string): Promise<Store> {
  // Only a missing file counts as empty. Going on past an unreadable one could select another cluster.
  const isMissing = await stat(file).then(
    () => false,
    (error: unknown) => (error as NodeJS.ErrnoException).code === "ENOENT",
  );
  const text = isMissing ? "" : await readText(file, file, CONTEXT_MAX_BYTES);
  const { current, context: contexts = {}, ...others } = parseToml(file, text);
  if (Object.keys(others).length > 0) throw contextError(file, "a key is unknown; the keys are current, context");
  if (current !== undefined && typeof current !== "string") {
    throw contextError(file, "`current` is not a name; set it with `bascule context use`");
  }
  if (!isRecord(contexts)) throw contextError(file, "`context` is not a table; write each as [context.NAME]");
  return { file, current, contexts };
}

async function readSaved(store: Store, name: string, home: string): Promise<Found> {
  const origin = `the context ${shown(name)} in ${store.file}`;
  const entry = store.contexts[name];
  if (!isRecord(entry)) throw contextError(origin, "it is not a table; write it as [context.NAME]");
  const { file, ...table } = entry;
  const folder = dirname(store.file);
  // `settingsOf` refuses a role, which must not be ignored beside a file either.
  if (file === undefined || "role" in table) return { origin, settings: settingsOf(origin, table, folder, home) };
  if (typeof file !== "string") throw contextError(origin, "`file` is not a path; set it to a path in quotes");
  return readContext(resolvePath(file, folder, home), home);
}

function isFile(path: string): Promise<boolean> {
  return stat(path).then(
    (it) => it.isFile(),
    () => false,
  );
}

function shown(name: string): string {
  return NAME.test(name) ? `\`${name}\`` : "with an invalid name";
}

function unknownName(name: string, namedBy: string, store: Store | undefined): BasculeError {
  const known = Object.keys(store?.contexts ?? {}).filter((it) => NAME.test(it));
  const problem = `${namedBy} selects the context ${shown(name)}, which is not saved${store ? ` in ${store.file}` : ""}`;
  return new BasculeError("context", `${problem}; ${known.length > 0 ? `use one of ${known.join(", ")}` : ADVICE}`);
}

function noContext(looked: string): BasculeError {
  return new BasculeError("context", `found no context: BASCULE_CONTEXT is not set, ${looked}; ${ADVICE}`);
}
