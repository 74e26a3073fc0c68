// Tests which operations a client has, and their retry rules.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { DescService } from "@bufbuild/protobuf";
import { Services } from "../src/generated/services.js";
import { bind, type Operations, repeatOf } from "../src/operations.js";

const seen: DescService[] = [];

class Echo extends Services {
  protected override operationsOf<S extends DescService>(service: S): Operations<S> {
    seen.push(service);
    return bind(service, (_, request) => Promise.resolve(request));
  }
}

const echo = new Echo();
for (const name of Object.getOwnPropertyNames(Services.prototype)) Reflect.get(echo, name);
const methods = new Map(seen.flatMap((service) => service.methods).map((method) => [method.name, method]));

function assertRules(names: string, withoutId: string, withId: string): void {
  for (const name of names.split(" ")) {
    const method = methods.get(name);
    assert.ok(method, name);
    assert.deepEqual([repeatOf(method, { requestId: "" }), repeatOf(method, { requestId: "a" })], [withoutId, withId]);
  }
}

test("reads are repeated freely", () => {
  assertRules("ListQueues DescribeCluster GetUser SearchEvents TestEventPattern", "freely", "freely");
  assertRules("PeekMessages DescribeQueueStatus GetMetricTotals GetQueueArn", "freely", "freely");
});

test("a change of configuration is repeated only with a request id", () => {
  assertRules("CreateQueue PutRule DeleteUser TagQueue UpdateAccountSettings", "ifRefused", "freely");
});

test("a call that takes effect each time is never repeated after an unknown outcome", () => {
  const documented = "PutEvents SendMessage PutLogEvents PurgeQueue PurgeDeadLetters RedriveDeadLetters";
  assertRules(`${documented} RedriveDeadLetterQueue TestTarget ResendEvent`, "ifRefused", "ifRefused");
  assertRules("PutPartnerEvents ReceiveMessage UnblockKey AssumeRole CreateConsoleLink", "ifRefused", "ifRefused");
  assertRules("StartMessageMoveTask FailMessage", "ifRefused", "ifRefused");
});

test("a call that returns a secret only once is never repeated after an unknown outcome", () => {
  assertRules("CreateAccessKey CreateJoinToken CreateWebhookSource IssueRegionLinkToken", "ifRefused", "ifRefused");
});

test("only unary operations of the cluster have names", async () => {
  assert.ok(!("subscribe" in echo.queues) && !("receiver" in echo));
  assert.equal((await echo.queues.listQueues()).$typeName, "bascule.v1.ListQueuesRequest");
  // @ts-expect-error The name must be a string.
  await assert.rejects(echo.queues.describeQueue({ queueName: {} }), /queueName is an object/);
});
