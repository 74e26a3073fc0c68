// Lets the conformance suite use the installed package, through lines of JSON. See clients/conformance/README.md.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { BasculeError, Client, GiveUp, loadContext, RetryAfter, type Subscription } from "bascule-client";
import { type QueueMessage, Queues } from "bascule-client/v1/queues";

type Request =
  | { op: "put"; entries: { source: string; detail_type: string; detail: string; event_bus_name: string }[] }
  | { op: "describe_queue"; queue: string }
  | { op: "subscribe"; queue: string; credits: number; visibility_timeout: number | null }
  | { op: "receive"; wait_ms: number }
  | { op: "ack"; receipt_handle: string }
  | { op: "nack" | "extend"; receipt_handle: string; seconds: number }
  | { op: "retry_after"; receipt_handle: string; delay_ms: number; reason: string }
  | { op: "give_up"; receipt_handle: string; reason: string }
  | { op: "remind"; queue: string; name: string; body: string; delay_ms: number | null; at_ms: number | null }
  | { op: "cancel_reminder"; queue: string; name: string }
  | {
      op: "consume";
      queue: string;
      concurrency: number;
      handler_ms: number;
      max_extension_ms: number;
      drain_ms: number;
      backoff: { initial_ms: number; max_ms: number } | null;
    }
  | { op: "close" | "handled" | "stop" | "join" };

let current: Subscription | undefined;
let worker = { stop: new AbortController(), handled: [] as object[], result: Promise.resolve({}) };

function fields(it: QueueMessage): object {
  return {
    body: it.body,
    receipt_handle: it.receiptHandle,
    receive_count: it.receiveCount,
    event_id: it.eventId,
    last_error: it.lastError,
  };
}

function consume(client: Client, request: Request & { op: "consume" }): typeof worker {
  const stop = new AbortController();
  const handled: object[] = [];
  const handler = async (it: QueueMessage) => {
    handled.push(fields(it));
    await sleep(request.handler_ms, undefined, { ref: false });
    if (it.receiveCount !== 1) return;
    if (it.body === "fail") throw new Error("the message asked for a failure");
    if (it.body === "fail long") throw new Error("😀".repeat(2_000));
    if (it.body === "give up") throw new GiveUp("the message asked to give up");
    const delayMs = /^retry (\d+)$/.exec(it.body)?.[1];
    if (delayMs) throw new RetryAfter(Number(delayMs) / 1_000, "the message asked for a retry");
  };
  const { queue, concurrency, max_extension_ms: maxExtensionMs, drain_ms: drainMs } = request;
  const backoff = request.backoff ? { initialMs: request.backoff.initial_ms, maxMs: request.backoff.max_ms } : false;
  const consumed = client.consume(queue, handler, {
    concurrency,
    maxExtensionMs,
    drainMs,
    backoff,
    signal: stop.signal,
  });
  return { stop, handled, result: consumed.then(() => ({}), failure) };
}

function subscription(): Subscription {
  if (!current) throw new Error("there is no subscription; send `subscribe` first");
  return current;
}

async function answer(client: Client, request: Request): Promise<object> {
  switch (request.op) {
    case "put": {
      const entries = request.entries.map((it) => ({
        source: it.source,
        detailType: it.detail_type,
        detail: it.detail,
        eventBusName: it.event_bus_name,
      }));
      const put = await client.putEvents({ entries });
      return {
        failed_entry_count: put.failedEntryCount,
        entries: put.entries.map((it) => ({
          event_id: it.eventId,
          error_code: it.errorCode,
          error_message: it.errorMessage,
        })),
      };
    }
    case "describe_queue":
      return {
        arn: (await client.call(Queues.method.describeQueue, { queueName: request.queue }, "freely")).queue?.arn ?? "",
      };
    case "subscribe":
      await current?.close();
      current = await client.subscribe(request.queue, {
        credits: request.credits,
        visibilityTimeout: request.visibility_timeout ?? undefined,
      });
      return {};
    case "receive": {
      const it = await subscription().receive(request.wait_ms);
      return { message: it ? fields(it) : null };
    }
    case "consume":
      worker = consume(client, request);
      return {};
    case "handled":
      return { messages: worker.handled };
    case "stop":
      worker.stop.abort();
      return worker.result;
    case "join":
      return worker.result;
    case "ack":
      return settled(subscription().ack(request.receipt_handle));
    case "nack":
    case "extend":
      return settled(subscription()[request.op](request.receipt_handle, request.seconds));
    case "retry_after":
      return settled(subscription().retryAfter(request.receipt_handle, request.delay_ms / 1_000, request.reason));
    case "give_up":
      return settled(subscription().giveUp(request.receipt_handle, request.reason));
    case "remind": {
      const when = request.at_ms === null ? { milliseconds: request.delay_ms ?? 0 } : new Date(request.at_ms);
      await client.remind(request.queue, request.name, when, request.body);
      return {};
    }
    case "cancel_reminder":
      return { existed: await client.cancelReminder(request.queue, request.name) };
    case "close":
      await current?.close();
      return {};
  }
}

async function settled(request: Promise<void>): Promise<object> {
  try {
    await request;
    return { error_code: "" };
  } catch (error) {
    if (error instanceof BasculeError && error.reason.startsWith("RECEIPT_HANDLE_"))
      return { error_code: error.reason };
    throw error;
  }
}

function failure(error: unknown): object {
  if (!(error instanceof BasculeError)) throw error;
  const { kind, reason, message, outcomeUnknown } = error;
  return { error: { kind, reason, message, outcome_unknown: outcomeUnknown } };
}

const [file = "", attemptMs, callMs] = process.argv.slice(2);
try {
  const client = new Client(await loadContext(file), { attemptMs: Number(attemptMs), callMs: Number(callMs) });
  console.log("{}");
  for await (const line of createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await answer(client, JSON.parse(line) as Request).catch(failure)));
  }
  await client.close();
} catch (error) {
  console.log(JSON.stringify(failure(error)));
  process.exitCode = 1;
}
