// The one type of error that contexts, calls and subscriptions fail with.
import type { status } from "@grpc/grpc-js";

/**
 * - `context`: the context or one of its files is unusable.
 * - `refused`: the server gave a reason, or a publisher did not send an event.
 * - `unreachable`: no endpoint accepted a connection.
 * - `deadline`: there was no response in time.
 * - `transport`: the connection broke, or the status has no reason.
 */
export type ErrorKind = "context" | "refused" | "unreachable" | "deadline" | "transport";

type Details = Partial<
  Pick<BasculeError, "reason" | "code" | "metadata" | "requestId" | "retryAfterMs" | "outcomeUnknown">
>;

export const UNKNOWN_OUTCOME_REASONS = new Set(["OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "CANCELLED"]);

/** A failure. Act on `kind` and `reason`; the message can change. */
export class BasculeError extends Error {
  override readonly name = "BasculeError";
  readonly kind: ErrorKind;
  /** The server's reason, such as `ACCESS_DENIED`. Empty unless the kind is `refused`. */
  readonly reason: string;
  /** The gRPC status code, if the call got one. */
  readonly code: status | undefined;
  /** The variable parts of the server's message, such as a field and its limit. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The id of the call in the audit log, or empty. */
  readonly requestId: string;
  /** How long the server asked to wait before a retry. `Infinity` if it forbade one. */
  readonly retryAfterMs: number | undefined;
  /** Whether the call may have taken effect, in any of its attempts. */
  readonly outcomeUnknown: boolean;

  constructor(kind: ErrorKind, message: string, details: Details = {}) {
    super(message);
    this.kind = kind;
    this.reason = details.reason ?? "";
    this.code = details.code;
    this.metadata = details.metadata ?? {};
    this.requestId = details.requestId ?? "";
    this.retryAfterMs = details.retryAfterMs;
    this.outcomeUnknown =
      details.outcomeUnknown ??
      (kind === "deadline" || kind === "transport" || UNKNOWN_OUTCOME_REASONS.has(this.reason));
  }
}

/** Builds the error for a reason that the server gave. */
export function refusal(reason: string, message: string, details: Details = {}): BasculeError {
  return new BasculeError("refused", `${message} (${reason})`, { ...details, reason });
}

/** Marks the last failure of a call of which an earlier attempt may have taken effect. */
export function withUnknownOutcome(error: BasculeError): BasculeError {
  return error.outcomeUnknown ? error : withAdvice(error, "an earlier attempt may have taken effect", true);
}

/** Returns a copy with a longer message. */
export function withAdvice(error: BasculeError, advice: string, outcomeUnknown = error.outcomeUnknown): BasculeError {
  const { kind, message, reason, code, metadata, requestId, retryAfterMs } = error;
  const details = { reason, code, metadata, requestId, retryAfterMs, outcomeUnknown };
  return new BasculeError(kind, `${message}; ${advice}`, details);
}
