// Deletes received messages, changes their visibility and reports their failures.
import { status } from "@grpc/grpc-js";
import { BasculeError, refusal } from "./error.js";
import type { Failure } from "./failure.js";
import { Queues } from "./generated/bascule/v1/queues_pb.js";
import type { Plan, Pool } from "./pool.js";

/** A receipt handle makes a repeated request harmless, and is valid on every node. */
const SETTLE: Plan = { policy: "freely", until: "deadline", hurry: true };
/** The next consumer of an unread message gets the same receipt, so a repeat could take the message from it. */
const RETURN_UNREAD: Plan = { policy: "ifRefused", until: "deadline" };

export class Receipts {
  readonly #pool: Pool;
  readonly #queueName: string;
  #warnedOfOldServer = false;

  constructor(pool: Pool, queueName: string) {
    this.#pool = pool;
    this.#queueName = queueName;
  }

  async delete(receiptHandle: string): Promise<void> {
    const request = { queueName: this.#queueName, receiptHandles: [receiptHandle] };
    await this.#pool.run(SETTLE, async (attempt) => {
      const [result] = (await attempt.unary(Queues.method.deleteMessage, request)).results;
      if (!result) throw refusal("OUTCOME_UNKNOWN", "the response has no result for the receipt handle");
      if (result.errorCode) throw refusal(result.errorCode, result.errorMessage);
    });
  }

  async change(receiptHandle: string, seconds: number, unread = false): Promise<void> {
    const request = { queueName: this.#queueName, receiptHandle, visibilityTimeout: seconds, unread };
    const plan = unread ? RETURN_UNREAD : SETTLE;
    await this.#pool.run(plan, (attempt) => attempt.unary(Queues.method.changeMessageVisibility, request));
  }

  async fail(receiptHandle: string, failure: Failure): Promise<void> {
    const request = { queueName: this.#queueName, receiptHandle, ...failure };
    try {
      const { warnings } = await this.#pool.run(SETTLE, (attempt) => attempt.unary(Queues.method.failMessage, request));
      for (const it of warnings) console.warn(`bascule: a failed message of ${this.#queueName}: ${it.warningMessage}`);
    } catch (error) {
      if (!(error instanceof BasculeError && error.code === status.UNIMPLEMENTED)) throw error;
      await this.#failOnOldServer(receiptHandle, failure);
    }
  }

  /** This is not remembered, because the cluster may be upgraded at any time. */
  async #failOnOldServer(receiptHandle: string, { retryDelaySeconds }: Failure): Promise<void> {
    if (!this.#warnedOfOldServer)
      console.warn(
        `bascule: the server is too old to record errors or give up messages of ${this.#queueName}; upgrade it`,
      );
    this.#warnedOfOldServer = true;
    if (retryDelaySeconds !== undefined) await this.change(receiptHandle, retryDelaySeconds);
  }
}
