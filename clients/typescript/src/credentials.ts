// Reads and checks the PEM files that a context file names.
import { createPrivateKey, X509Certificate } from "node:crypto";
import { createReadStream } from "node:fs";
import { buffer } from "node:stream/consumers";
import { createSecureContext, type SecureContext } from "node:tls";
import { contextError } from "./settings.js";

const PEM_MAX_BYTES = 1024 * 1024;

export const FILE_KEYS = ["ca", "certificate", "key"] as const;
export type FileKey = (typeof FILE_KEYS)[number];
/** `name` is what errors call the file. */
export type CredentialFiles = Record<FileKey, { path: string; name: string }>;
export type Pems = Record<FileKey, string>;

export async function readPems(files: CredentialFiles): Promise<Pems> {
  const read = (key: FileKey) => readText(files[key].path, files[key].name, PEM_MAX_BYTES);
  return { ca: await read("ca"), certificate: await read("certificate"), key: await read("key") };
}

export function secureContextOf(files: CredentialFiles, pems: Pems): SecureContext {
  const parsed = <T>(key: FileKey, what: string, parse: (pem: string) => T) => {
    try {
      return parse(pems[key]);
    } catch {
      throw contextError(files[key].name, `it contains no ${what} in PEM; name a file that does`);
    }
  };
  parsed("ca", "certificate", (pem) => new X509Certificate(pem));
  const certificate = parsed("certificate", "certificate", (pem) => new X509Certificate(pem));
  if (!certificate.checkPrivateKey(parsed("key", "unencrypted private key", createPrivateKey))) {
    const problem = `it does not belong to ${files.certificate.path}; use the key that was issued with it`;
    throw contextError(files.key.name, problem);
  }
  try {
    return createSecureContext({ ca: pems.ca, cert: pems.certificate, key: pems.key });
  } catch (error) {
    const problem = `TLS does not accept it (${codeOf(error)}); have a new certificate issued`;
    throw contextError(files.certificate.name, problem);
  }
}

export async function readText(path: string, name: string, maxBytes: number): Promise<string> {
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
