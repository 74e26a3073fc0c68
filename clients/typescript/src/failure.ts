// What a handler can say about a message that it cannot process, and what is then reported.
import { VISIBILITY_MAX_SECONDS } from "./inbox.js";
import { checkOptions, kindOf, misfit } from "./misfit.js";

const ERROR_MAX_CHARS = 1_024;

/** Throw it in a handler to get the message again after a delay. The message keeps `reason` as its last error. */
export class RetryAfter extends Error {
  override readonly name = "RetryAfter";
  /** It is rounded up to whole seconds, and is at most 12 hours. */
  readonly delaySeconds: number;

  constructor(delaySeconds: number, reason = "", options?: ErrorOptions) {
    super(reason || "the handler asked for a retry", options);
    if (typeof delaySeconds !== "number" || Number.isNaN(delaySeconds))
      throw misfit("delaySeconds", kindOf(delaySeconds), "a number");
    this.delaySeconds = delaySeconds;
  }
}

/**
 * Throw it in a handler to move the message to the dead-letter queue now. Without such a queue, it comes again. The
 * message keeps `reason` as its last error.
 */
export class GiveUp extends Error {
  override readonly name = "GiveUp";

  constructor(reason = "", options?: ErrorOptions) {
    super(reason || "the handler gave up", options);
  }
}

/**
 * Delays a failed message, and twice as long after each further receive. Each delay is shortened by up to half at
 * random, so that messages that failed together do not return together.
 */
export interface Backoff {
  /** The delay after the first receive. The default is 1,000. */
  initialMs?: number;
  /** The longest delay. The default is 15 minutes. */
  maxMs?: number;
}

/** What FailMessage is told. */
export interface Failure {
  error: string;
  retryDelaySeconds?: number;
  giveUp?: boolean;
}

/** @internal Checks the option of `consume`, and adds its defaults. */
export function backoffOf(option: Backoff | boolean | undefined): Required<Backoff> | undefined {
  if (option === undefined || option === false) return undefined;
  const given = option === true ? {} : option;
  checkOptions(given, ["initialMs", "maxMs"], "backoff");
  const { initialMs = 1_000, maxMs = 900_000 } = given;
  if (!(Number.isFinite(initialMs) && Number.isFinite(maxMs) && initialMs > 0 && initialMs <= maxMs))
    throw new RangeError(`backoff.initialMs is ${initialMs}; set it to more than 0, and at most maxMs (${maxMs})`);
  return { initialMs, maxMs };
}

/** @internal The delay after the receive with this number, from 1. `chance` is random, from 0 to 1. */
export function backoffSeconds({ initialMs, maxMs }: Required<Backoff>, receiveCount: number, chance: number): number {
  return (Math.min(maxMs, initialMs * 2 ** Math.max(receiveCount - 1, 0)) * (1 - chance / 2)) / 1_000;
}

/** @internal `delaySeconds` applies to an error that does not say what happens next. */
export function failureOf(thrown: unknown, delaySeconds?: number): Failure {
  if (thrown instanceof RetryAfter)
    return { error: fit(thrown.message), retryDelaySeconds: whole(thrown.delaySeconds) };
  if (thrown instanceof GiveUp) return { error: fit(thrown.message), giveUp: true };
  const error = fit(describe(thrown));
  return delaySeconds === undefined ? { error } : { error, retryDelaySeconds: whole(delaySeconds) };
}

/** A negative delay, such as the time left until a past moment, means now. */
function whole(seconds: number): number {
  return Math.ceil(Math.min(Math.max(seconds, 0), VISIBILITY_MAX_SECONDS));
}

function describe(thrown: unknown): string {
  try {
    if (!(thrown instanceof Error) || thrown.name !== "Error") return String(thrown);
    // Many subclasses do not set their name.
    return [thrown.constructor.name, thrown.message].filter(Boolean).join(": ");
  } catch {
    // Anything can be thrown, also what has no text.
    return kindOf(thrown);
  }
}

/** Cuts between code points, each of which has one or two UTF-16 units. The server keeps no more than this. */
function fit(text: string): string {
  return Array.from(text.slice(0, 2 * ERROR_MAX_CHARS))
    .slice(0, ERROR_MAX_CHARS)
    .join("")
    .toWellFormed();
}
