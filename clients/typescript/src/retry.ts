// Decides whether and when to retry, without I/O. `random` is always a number from 0 to 1.
import { status } from "@grpc/grpc-js";
import type { BasculeError } from "./error.js";

/**
 * When a call is safe to repeat.
 *
 * - `freely`: also if its outcome is unknown. For reads, deletions, and changes with a `requestId`.
 * - `ifRefused`: only if it certainly had no effect. For PutEvents, SendMessage, and changes without a `requestId`.
 */
export type Repeat = "freely" | "ifRefused";

/** Subscriptions and puts also go on after the codes with which proxies and HTTP/2 reset a stream. */
export type Policy = Repeat | "stream";

const RESET_CODES = new Set<status | undefined>([status.CANCELLED, status.INTERNAL, status.UNKNOWN]);
const BACKOFF_FIRST_MS = 100;
const BACKOFF_MAX_MS = 5_000;
const RETRY_AFTER_MAX_MS = 20_000;

/** The reasons which say that nothing was done, and that a later attempt can succeed. */
export const LATER_REASONS: ReadonlySet<string> = new Set([
  "AUDIT_UNAVAILABLE",
  "CONCURRENT_MODIFICATION",
  "DRAINING",
  "IN_FLIGHT_LIMIT_EXCEEDED",
  "KEY_UNAVAILABLE",
  "NO_LEADER",
  "OVERLOADED",
  "STALE_VIEW",
  "STORAGE_FULL",
  "THROTTLED",
]);

export function mayRepeat(error: BasculeError, policy: Policy): boolean {
  if (error.kind === "unreachable" || LATER_REASONS.has(error.reason)) return true;
  if (policy === "ifRefused") return false;
  if (error.kind === "refused") return error.reason === "OUTCOME_UNKNOWN" || error.reason === "DEADLINE_EXCEEDED";
  if (error.kind === "deadline" || error.code === status.UNAVAILABLE) return true;
  return policy === "stream" && RESET_CODES.has(error.code);
}

/** Returns the wait before the next attempt on any endpoint, or `undefined` to give up. Rounds count from 1. */
export function waitMs(error: BasculeError, policy: Policy, round: number, random: number): number | undefined {
  if (!mayRepeat(error, policy)) return undefined;
  if (error.retryAfterMs === undefined) return error.reason === "THROTTLED" ? pauseMs(round, random) : 0;
  if (error.retryAfterMs > RETRY_AFTER_MAX_MS) return undefined;
  // The jitter keeps callers that were refused together from returning together.
  return error.retryAfterMs + (backoffMs(round) / 2) * random;
}

/** Returns the pause after a round in which every endpoint failed. */
export function pauseMs(round: number, random: number): number {
  return backoffMs(round) * (1 - random / 2);
}

function backoffMs(round: number): number {
  return Math.min(BACKOFF_FIRST_MS * 2 ** (round - 1), BACKOFF_MAX_MS);
}
