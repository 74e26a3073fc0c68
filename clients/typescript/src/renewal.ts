// Notices when the files of a client's certificate were replaced, and gives the endpoints the new credentials.
import { stat } from "node:fs/promises";
import type { SecureContext } from "node:tls";
import { type CredentialFiles, FILE_KEYS, type Pems, readPems, secureContextOf } from "./credentials.js";
import type { Endpoint } from "./endpoint.js";

const CHECK_INTERVAL_MS = 1_000;

/** The files follow the credentials into any context, and do not apply to credentials that were built in code. */
const origins = new WeakMap<SecureContext, { files: CredentialFiles; pems: Pems }>();

/** Reads credentials, and remembers their files. */
export async function loadCredentials(files: CredentialFiles): Promise<SecureContext> {
  const pems = await readPems(files);
  const tls = secureContextOf(files, pems);
  origins.set(tls, { files, pems });
  return tls;
}

export class Renewal {
  readonly #files: CredentialFiles;
  readonly #endpoints: readonly Endpoint[];
  /** What the files held when they were last usable. */
  #current: Pems;
  #nextCheck = 0;
  #checking = Promise.resolve();

  private constructor(files: CredentialFiles, pems: Pems, endpoints: readonly Endpoint[]) {
    this.#files = files;
    this.#current = pems;
    this.#endpoints = endpoints;
  }

  /** Returns nothing unless `tls` is from `loadCredentials`. */
  static of(tls: SecureContext, endpoints: readonly Endpoint[]): Renewal | undefined {
    const origin = origins.get(tls);
    return origin && new Renewal(origin.files, origin.pems, endpoints);
  }

  /** All calls wait for a check in progress, because the old certificate may have expired. */
  check(): Promise<void> {
    if (performance.now() >= this.#nextCheck) {
      const started = performance.now();
      this.#nextCheck = Infinity;
      this.#checking = this.#renew()
        // Unusable files are ignored, since a renewal replaces them one by one.
        .catch(() => undefined)
        .then(() => {
          this.#nextCheck = started + CHECK_INTERVAL_MS;
        });
    }
    return this.#checking;
  }

  async #renew(): Promise<void> {
    // Reading a pipe again would block.
    const kinds = await Promise.all(FILE_KEYS.map((key) => stat(this.#files[key].path)));
    if (!kinds.every((it) => it.isFile())) return;
    const pems = await readPems(this.#files);
    if (FILE_KEYS.every((key) => pems[key] === this.#current[key]) || !Object.values(pems).every(isComplete)) return;
    const tls = secureContextOf(this.#files, pems);
    for (const endpoint of this.#endpoints) endpoint.renew(tls);
    this.#current = pems;
  }
}

/** The parser would take the first certificates of a half-written file. */
function isComplete(pem: string): boolean {
  return pem.split("-----BEGIN ").length === pem.split("-----END ").length;
}
