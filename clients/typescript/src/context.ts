// Loads a context file and the PEM files that it names.
import { createPrivateKey, X509Certificate } from "node:crypto";
import { createReadStream } from "node:fs";
import { homedir } from "node:os";
import { buffer } from "node:stream/consumers";
import { createSecureContext, type SecureContext } from "node:tls";
import { contextError, parseSettings } from "./settings.js";

const CONTEXT_MAX_BYTES = 64 * 1024;
const PEM_MAX_BYTES = 1024 * 1024;

/** A cluster's addresses and the caller's credentials. */
export interface Context {
  /** Each is `https://host:port`. */
  readonly endpoints: readonly string[];
  /** The CA, certificate and key for mutual TLS. Printing it does not show the key. */
  readonly tls: SecureContext;
}

/** Loads a `context.toml`, as written by `basculed issue`. Fails with an error of the kind `context`. */
export async function loadContext(file: string): Promise<Context> {
  const settings = parseSettings(file, await readText(file, file, CONTEXT_MAX_BYTES), homedir());
  const read = async <T>(key: "ca" | "certificate" | "key", what: string, parse: (pem: string) => T) => {
    const name = `${settings[key]} (\`${key}\` in ${file})`;
    const pem = await readText(settings[key], name, PEM_MAX_BYTES);
    try {
      return { name, pem: Buffer.from(pem), parsed: parse(pem) };
    } catch {
      throw contextError(name, `it contains no ${what} in PEM; name a file that does`);
    }
  };
  const ca = await read("ca", "certificate", (pem) => new X509Certificate(pem));
  const certificate = await read("certificate", "certificate", (pem) => new X509Certificate(pem));
  const key = await read("key", "unencrypted private key", createPrivateKey);
  if (!certificate.parsed.checkPrivateKey(key.parsed)) {
    throw contextError(key.name, `it does not belong to ${settings.certificate}; use the key that was issued with it`);
  }
  try {
    const tls = createSecureContext({ ca: ca.pem, cert: certificate.pem, key: key.pem });
    return { endpoints: settings.endpoints, tls };
  } catch (error) {
    throw contextError(certificate.name, `TLS does not accept it (${codeOf(error)}); have a new certificate issued`);
  }
}

async function readText(path: string, name: string, maxBytes: number): Promise<string> {
  // `end` is inclusive, so a file that is too large shows as one byte more.
  const bytes = await buffer(createReadStream(path, { end: maxBytes })).catch((error: unknown) => {
    throw contextError(name, `it cannot be read (${codeOf(error)}); check the path and its permissions`);
  });
  if (bytes.length > maxBytes) throw contextError(name, `it is larger than ${maxBytes} bytes; check the path`);
  try {
    // The decoder drops a byte order mark.
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    throw contextError(name, "it is not text in UTF-8; save it in that encoding");
  }
}

function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : "unknown error";
}
