// Puts an event, receives it from a queue and deletes it, with the AWS SDK for JavaScript.
import assert from "node:assert/strict";
import { EventBridge, ResourceNotFoundException } from "@aws-sdk/client-eventbridge";
import { QueueDoesNotExist, SQS } from "@aws-sdk/client-sqs";

// The clients take their endpoint, region and keys from the environment. Without an endpoint they would call AWS.
assert.ok(process.env.AWS_ENDPOINT_URL, "AWS_ENDPOINT_URL is not set");
const events = new EventBridge();
const sqs = new SQS();
const Name = "sdk-js";

const { QueueUrl } = await sqs.createQueue({ QueueName: Name });
// The SQS client sends requests to the host of the queue URL.
assert.equal(new URL(QueueUrl).origin, new URL(process.env.AWS_ENDPOINT_URL).origin);
const { QueueArn } = (await sqs.getQueueAttributes({ QueueUrl, AttributeNames: ["QueueArn"] })).Attributes;
const { RuleArn } = await events.putRule({ Name, EventPattern: JSON.stringify({ source: [Name] }) });
const Statement = {
  Effect: "Allow",
  Principal: { Service: "events.amazonaws.com" },
  Action: "sqs:SendMessage",
  Resource: QueueArn,
  Condition: { ArnEquals: { "aws:SourceArn": RuleArn } },
};
await sqs.setQueueAttributes({ QueueUrl, Attributes: { Policy: JSON.stringify({ Version: "2012-10-17", Statement }) } });
assert.equal((await events.putTargets({ Rule: Name, Targets: [{ Id: "queue", Arn: QueueArn }] })).FailedEntryCount, 0);

const detail = { city: "Zürich" };
const time = "2026-01-02T03:04:05Z";
const put = await events.putEvents({
  Entries: [{ Source: Name, DetailType: "Order", Detail: JSON.stringify(detail), Time: new Date(time) }],
});
assert.equal(put.FailedEntryCount, 0);

// The client verifies the MD5 digest of each message that it sends or receives.
async function receiveAndDelete() {
  const { Messages } = await sqs.receiveMessage({ QueueUrl, WaitTimeSeconds: 20, VisibilityTimeout: 1 });
  assert.equal(Messages?.length, 1);
  await sqs.deleteMessage({ QueueUrl, ReceiptHandle: Messages[0].ReceiptHandle });
  return Messages[0].Body;
}
const event = JSON.parse(await receiveAndDelete());
assert.deepEqual([event.id, event.time, event.detail], [put.Entries[0].EventId, time, detail]);
await sqs.sendMessage({ QueueUrl, MessageBody: detail.city });
assert.equal(await receiveAndDelete(), detail.city);
assert.deepEqual((await sqs.receiveMessage({ QueueUrl, WaitTimeSeconds: 2 })).Messages ?? [], []);

await events.removeTargets({ Rule: Name, Ids: ["queue"] });
await events.deleteRule({ Name });
await sqs.deleteQueue({ QueueUrl });
await assert.rejects(events.describeRule({ Name }), ResourceNotFoundException);
await assert.rejects(sqs.getQueueUrl({ QueueName: Name }), QueueDoesNotExist);
console.log("JavaScript SDK: put, receive and delete passed");
