// Loads a context file and the PEM files that it names.
import { homedir } from "node:os";
import type { SecureContext } from "node:tls";
import { type FileKey, readText } from "./credentials.js";
import { loadCredentials } from "./renewal.js";
import { parseSettings } from "./settings.js";

const CONTEXT_MAX_BYTES = 64 * 1024;

/** A cluster's addresses and the caller's credentials. */
export interface Context {
  /** Each is `https://host:port`. */
  readonly endpoints: readonly string[];
  /** The CA, certificate and key for mutual TLS. Printing it does not show the key. */
  readonly tls: SecureContext;
}

/**
 * Loads a `context.toml`, as written by `basculed issue`. Fails with an error of the kind `context`.
 * A client with this `tls` picks up renewed credentials from the files that the context file names.
 */
export async function loadContext(file: string): Promise<Context> {
  const settings = parseSettings(file, await readText(file, file, CONTEXT_MAX_BYTES), homedir());
  const named = (key: FileKey) => ({ path: settings[key], name: `${settings[key]} (\`${key}\` in ${file})` });
  const tls = await loadCredentials({ ca: named("ca"), certificate: named("certificate"), key: named("key") });
  return { endpoints: settings.endpoints, tls };
}
