// Gives received messages their methods.
import { failureOf, GiveUp, RetryAfter } from "./failure.js";
import type { QueueMessage } from "./generated/bascule/v1/queues_pb.js";
import { kindOf, misfit } from "./misfit.js";
import type { Receipts } from "./receipts.js";

/** A message as a handler of `consume` gets it. */
export interface JsonMessage extends QueueMessage {
  /** Parses the body. For a message from a rule without an input, that is the event, with its `detail`. */
  json(): unknown;
}

/** A message of a subscription. A copy, as from spreading, has only the fields. */
export interface ReceivedMessage extends JsonMessage {
  /** Deletes the message. In a FIFO queue, fails with `RECEIPT_HANDLE_STALE` after the timeout. */
  ack(): Promise<void>;
  /** Returns the message to the queue, which delivers it again after `delaySeconds`. */
  nack(delaySeconds?: number): Promise<void>;
  /** Keeps the message hidden for `seconds` from now. */
  extend(seconds: number): Promise<void>;
  /** Reports a failure, after which the message comes again in `delaySeconds`. */
  retryAfter(delaySeconds: number, reason?: string): Promise<void>;
  /** Reports a failure, and moves the message to the dead-letter queue, if there is one. */
  giveUp(reason?: string): Promise<void>;
}

/** @internal */
export function withJson(message: QueueMessage): JsonMessage {
  return withMethods(message, { json: () => parseBody(message) });
}

/** @internal */
export function withReceipt(
  message: QueueMessage,
  receipts: Pick<Receipts, "delete" | "change" | "fail">,
): ReceivedMessage {
  const extend = async (seconds: unknown) => {
    // Without this check, a missing number would mean 0, and give the message away.
    if (typeof seconds !== "number") throw misfit("seconds", kindOf(seconds), "a number");
    await receipts.change(message.receiptHandle, seconds);
  };
  const ack = () => receipts.delete(message.receiptHandle);
  const nack = (delaySeconds = 0) => extend(delaySeconds);
  const retryAfter = async (delaySeconds: number, reason?: string) => {
    await receipts.fail(message.receiptHandle, failureOf(new RetryAfter(delaySeconds, reason)));
  };
  const giveUp = (reason?: string) => receipts.fail(message.receiptHandle, failureOf(new GiveUp(reason)));
  return withMethods(withJson(message), { ack, nack, extend, retryAfter, giveUp });
}

/** The methods are not enumerable and the prototype stays, so the message compares and serializes as a plain one. */
function withMethods<T extends object, M extends object>(message: T, methods: M): T & M {
  for (const [name, value] of Object.entries(methods)) {
    Object.defineProperty(message, name, { value, configurable: true, writable: true });
  }
  return message as T & M;
}

function parseBody({ body, messageId }: QueueMessage): unknown {
  try {
    return JSON.parse(body);
  } catch {
    // The parser's own error quotes the body.
    throw new SyntaxError(`the body of message ${messageId} is not JSON; read it as text from \`body\``);
  }
}
