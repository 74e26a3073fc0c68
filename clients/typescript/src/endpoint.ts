// The connection to one node, which is opened on first use and replaced after a failure or a renewal.
import { isIP } from "node:net";
import { checkServerIdentity, type SecureContext } from "node:tls";
import { ChannelCredentials, type ChannelOptions, Client, connectivityState } from "@grpc/grpc-js";
import { Attempt } from "./attempt.js";
import { BasculeError } from "./error.js";
import { VERSION } from "./generated/version.js";
import { Health } from "./health.js";
import { mayRepeat } from "./retry.js";
import { unreachable } from "./status.js";

/** How long one attempt waits for a connection. */
const CONNECT_WAIT_MS = 1_000;
/** How long a slow handshake may go on for the benefit of later attempts. */
const CONNECT_MAX_MS = 5_000;

const OPTIONS: ChannelOptions = {
  "grpc.primary_user_agent": `bascule-typescript/${VERSION}`,
  "grpc.keepalive_time_ms": 20_000,
  "grpc.keepalive_timeout_ms": 10_000,
  // With the global pool, a new channel would get the connection that has just failed.
  "grpc.use_local_subchannel_pool": 1,
  // A retry policy from DNS could repeat a put.
  "grpc.service_config_disable_resolution": 1,
  // Like the CLI, connect only to the addresses of the context.
  "grpc.enable_http_proxy": 0,
};

/** gRPC always sends a server name in the handshake, and newer versions of Node.js refuse to send an IP address. */
const OPTIONS_FOR_ADDRESS: ChannelOptions = { ...OPTIONS, "grpc.ssl_target_name_override": "no-name.invalid" };

export class Endpoint {
  readonly health = new Health();
  readonly #url: string;
  readonly #host: string;
  readonly #options: ChannelOptions;
  /** The number of attempts in progress, for each open client that has some. */
  readonly #attempts = new Map<Client, number>();
  #credentials: ChannelCredentials;
  #client: Client | undefined;
  #createdAt = 0;

  constructor(url: string, tls: SecureContext) {
    this.#host = url.slice("https://".length, url.lastIndexOf(":")).replace(/^\[|\]$/g, "");
    this.#url = url;
    this.#options = isIP(this.#host) ? OPTIONS_FOR_ADDRESS : OPTIONS;
    this.#credentials = credentialsFor(this.#host, tls);
  }

  /** Connects if necessary, and runs `send`. Both together may take `limitMs`. */
  async attempt<T>(limitMs: number, send: (attempt: Attempt) => Promise<T>): Promise<T> {
    const start = performance.now();
    const client = this.#open(start);
    this.#attempts.set(client, (this.#attempts.get(client) ?? 0) + 1);
    this.health.callsInFlight += 1;
    try {
      const waitMs = Math.ceil(Math.min(limitMs, CONNECT_WAIT_MS));
      const deadline = Date.now() + waitMs;
      while (isConnecting(client)) {
        if (await changesState(client, deadline)) continue;
        this.health.failed(performance.now());
        if (performance.now() - this.#createdAt > CONNECT_MAX_MS) this.#discard(client);
        throw unreachable(this.#url, `no connection within ${waitMs} ms`);
      }
      if (!this.#attempts.has(client)) throw unreachable(this.#url, "the connection failed for another call");
      // If connecting has failed, the call fails at once, with a status that says why.
      return await this.#send(client, new Attempt(client, this.#url, start + limitMs - performance.now()), send);
    } finally {
      this.health.callsInFlight -= 1;
      this.#release(client);
    }
  }

  /** Makes later attempts connect with these credentials. Attempts and streams in progress keep their connection. */
  renew(tls: SecureContext): void {
    this.#credentials = credentialsFor(this.#host, tls);
    // A closed client finishes its calls, but fails those that have not started yet.
    if (this.#client && !this.#attempts.has(this.#client)) this.#client.close();
    this.#client = undefined;
  }

  /** Closes the connection once its calls have ended. */
  close(): void {
    if (this.#client) this.#discard(this.#client);
  }

  async #send<T>(client: Client, attempt: Attempt, send: (attempt: Attempt) => Promise<T>): Promise<T> {
    try {
      const answer = await send(attempt);
      this.health.succeeded();
      return answer;
    } catch (error) {
      if (error instanceof BasculeError) {
        // A new channel also connects at once, where the old one would wait for gRPC's own backoff.
        if (error.kind !== "refused") this.#discard(client);
        if (mayRepeat(error, "stream") || error.reason === "INTERNAL") this.health.failed(performance.now());
      }
      throw error;
    }
  }

  #open(now: number): Client {
    if (!this.#client) {
      this.#client = new Client(`dns:${this.#url.slice("https://".length)}`, this.#credentials, this.#options);
      this.#createdAt = now;
    }
    return this.#client;
  }

  #release(client: Client): void {
    const count = this.#attempts.get(client);
    if (count === undefined) return;
    if (count > 1) {
      this.#attempts.set(client, count - 1);
    } else {
      this.#attempts.delete(client);
      if (client !== this.#client) client.close();
    }
  }

  #discard(client: Client): void {
    if (client !== this.#client) return;
    this.#attempts.delete(client);
    this.#client = undefined;
    client.close();
  }
}

/** The certificate must be for the endpoint's host, whatever name was sent. */
function credentialsFor(host: string, tls: SecureContext): ChannelCredentials {
  return ChannelCredentials.createFromSecureContext(tls, {
    checkServerIdentity: (_name, certificate) => checkServerIdentity(host, certificate),
  });
}

function isConnecting(client: Client): boolean {
  const state = client.getChannel().getConnectivityState(true);
  return state === connectivityState.IDLE || state === connectivityState.CONNECTING;
}

function changesState(client: Client, deadline: number): Promise<boolean> {
  const channel = client.getChannel();
  return new Promise((resolve) => {
    channel.watchConnectivityState(channel.getConnectivityState(false), deadline, (late) => {
      resolve(!late);
    });
  });
}
