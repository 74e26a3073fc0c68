// Loads a context and the PEM files that it names.
import { homedir } from "node:os";
import type { SecureContext } from "node:tls";
import type { FileKey } from "./credentials.js";
import { findContext, type Found, readContext } from "./lookup.js";
import { kindOf, misfit } from "./misfit.js";
import { loadCredentials } from "./renewal.js";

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
  if (typeof file !== "string") throw misfit("file", kindOf(file), "the path of a context file");
  return contextOf(await readContext(file, homedir()));
}

/** @internal */
export async function loadCurrentContext(): Promise<Context> {
  return contextOf(await findContext(process.env, homedir()));
}

async function contextOf({ origin, settings }: Found): Promise<Context> {
  const named = (key: FileKey) => ({ path: settings[key], name: `${settings[key]} (\`${key}\` in ${origin})` });
  const tls = await loadCredentials({ ca: named("ca"), certificate: named("certificate"), key: named("key") });
  return { endpoints: settings.endpoints, tls };
}
