// Lets the conformance suite use the installed package, through lines of JSON. See clients/conformance/README.md.
import { createInterface } from "node:readline";
import { BasculeError, Client, loadContext, type Subscription } from "bascule-client";
import { Queues } from "bascule-client/v1/queues";

type Request =
  | { op: "put"; entries: { source: string; detail_type: string; detail: string; event_bus_name: string }[] }
  | { op: "describe_queue"; queue: string }
  | { op: "subscribe"; queue: string; credits: number; visibility_timeout: number }
  | { op: "receive"; wait_ms: number }
  | { op: "ack"; receipt_handle: string }
  | { op: "nack" | "extend"; receipt_handle: string; seconds: number }
  | { op: "close" };

let current: Subscription | undefined;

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
      current?.close();
      current = await client.subscribe(request.queue, {
        credits: request.credits,
        visibilityTimeout: request.visibility_timeout,
      });
      return {};
    case "receive": {
      const it = await subscription().receive(request.wait_ms);
      return {
        message: it ? { body: it.body, receipt_handle: it.receiptHandle, receive_count: it.receiveCount } : null,
      };
    }
    case "ack":
      return settled(subscription().ack(request.receipt_handle));
    case "nack":
    case "extend":
      return settled(subscription()[request.op](request.receipt_handle, request.seconds));
    case "close":
      current?.close();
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
  client.close();
} catch (error) {
  console.log(JSON.stringify(failure(error)));
  process.exitCode = 1;
}
