// Tests the schedules that reminders become, and the order of their calls.
import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type DescService, isMessage } from "@bufbuild/protobuf";
import { BasculeError, refusal } from "../src/error.js";
import { GetQueueArnRequestSchema, GetQueueArnResponseSchema } from "../src/generated/bascule/v1/queues_pb.js";
import type { CreateScheduleRequest } from "../src/generated/bascule/v1/schedules_pb.js";
import { Services } from "../src/generated/services.js";
import { bind, type Operations } from "../src/operations.js";
import { expressionOf, Reminders, type When } from "../src/reminders.js";

const NOW = Date.UTC(2030, 0, 1);
const [EXISTS, MISSING] = ["RESOURCE_ALREADY_EXISTS", "RESOURCE_NOT_FOUND"];

/** Refuses the calls for schedules with these reasons, and then accepts them. */
class Server extends Services {
  readonly requests: CreateScheduleRequest[] = [];
  readonly reminders = new Reminders(this);
  lookups = 0;

  constructor(
    readonly reasons: string[] = [],
    readonly text = "refused",
  ) {
    super();
  }

  protected override operationsOf<S extends DescService>(service: S): Operations<S> {
    return bind(service, (method, request) => {
      if (isMessage(request, GetQueueArnRequestSchema)) {
        this.lookups += 1;
        const arn = `arn:aws-cn:sqs:r:123:${request.queueName.replace(/.*:/, "")}`;
        return Promise.resolve(create(GetQueueArnResponseSchema, { arn }));
      }
      const reason = this.reasons[this.requests.push(request as CreateScheduleRequest) - 1];
      return reason ? Promise.reject(refusal(reason, this.text)) : Promise.resolve(create(method.output));
    });
  }
}

test("the time is in UTC and never early", () => {
  const cases: [When, string][] = [
    [{ days: 1, minutes: 1.5 }, "2030-01-02T00:01:30"],
    [{ milliseconds: 1 }, "2030-01-01T00:00:01"],
    [{ seconds: -1.5 }, "2029-12-31T23:59:59"],
    [new Date("2031-01-01T01:59:59.001+02:00"), "2031-01-01T00:00:00"],
    [{ epochMilliseconds: NOW + 2_000 }, "2030-01-01T00:00:02"],
  ];
  for (const [when, expected] of cases) assert.equal(expressionOf(when, NOW), `at(${expected})`);
});

test("a bad argument is refused before any call", async () => {
  const cases: [string, unknown, unknown, RegExp][] = [
    ["q", 60, "b", /when is the number 60/],
    ["q", {}, "b", /when is an object/],
    ["q", new Date(NaN), "b", /when is an invalid Date/],
    ["q", { hour: 1 }, "b", /when.hour is unknown/],
    ["q", { hours: undefined }, "b", /when.hours is undefined/],
    ["q", { days: 1e9 }, "b", /1970 to 9999/],
    ["q", { days: 1 }, "", /body is empty/],
    ["q", { days: 1 }, undefined, /body is undefined/],
    ["q", { days: 1 }, { a: NaN }, /body.a is NaN/],
    ["q".repeat(55), { days: 1 }, "b", /55 characters.*1 to 54/],
  ];
  const server = new Server();
  for (const [queue, when, body, text] of cases)
    await assert.rejects(server.reminders.put(queue, "a", when as When, body), text);
  assert.equal(server.lookups, 0);
});

test("a bad name is refused before any call", async () => {
  const { reminders, requests } = new Server();
  const expected = { reason: "VALIDATION_FAILED", message: /1 to 64 characters from `\.-_A-Za-z0-9`/ };
  for (const name of ["order:1", "", "a".repeat(65), "é", "a\n", "a/b"]) {
    await assert.rejects(reminders.put("q", name, { days: 1 }, "b"), expected);
    await assert.rejects(reminders.cancel("q", name), expected);
  }
  assert.equal(requests.length, 0);
  for (const name of [".-_AZaz09", "a".repeat(64)]) await reminders.put("q", name, { days: 1 }, "b");
});

test("the schedule", async () => {
  for (const [queue, name, messageGroup] of [
    ["q", "q", undefined],
    ["arn:aws-cn:sqs:r:123:q", "q", undefined],
    ["q.fifo", "q.fifo", "order-1"],
  ] as const) {
    const server = new Server();
    for (const body of [{ id: 1 }, "text"]) await server.reminders.put(queue, "order-1", { days: 1 }, body);
    const [first, second] = server.requests;
    assert.deepEqual([first?.groupName, first?.name, server.lookups], [`reminders-${name}`, "order-1", 1]);
    assert.deepEqual([first?.target?.input, second?.target?.input], ['{"id":1}', "text"]);
    assert.equal(first?.target?.roleArn, `arn:aws-cn:iam::123:role/reminders-${name}`);
    assert.equal(first.target.sqsParameters?.messageGroupId, messageGroup);
  }
});

test("a reminder that runs while it is replaced is created again", async () => {
  const { reminders, requests } = new Server([EXISTS, MISSING]);
  await reminders.put("q", "a", { days: 1 }, "b");
  assert.equal(requests.map((it) => /Create|Update/.exec(it.$typeName)?.[0]).join(), "Create,Update,Create");
  assert.equal(new Set(requests.map((it) => it.requestId)).size, 3);
});

test("an error names the setup if that helps", async () => {
  const cases: [string[], string, boolean][] = [
    [[MISSING], "no group", true],
    [["ACCESS_DENIED"], "denied", true],
    [["VALIDATION_FAILED"], "no arn:aws-cn:iam::123:role/reminders-q", true],
    [["VALIDATION_FAILED"], "bad name", false],
    [Array.from({ length: 100 }, () => [EXISTS, MISSING]).flat(), "raced", false],
  ];
  for (const [reasons, text, namesSetup] of cases) {
    const error = await new Server(reasons, text).reminders.put("q", "a", { days: 1 }, "b").catch((it: unknown) => it);
    assert.ok(error instanceof BasculeError);
    assert.deepEqual([error.reason, error.message.includes("`bascule reminder setup q`")], [reasons[0], namesSetup]);
  }
});

test("cancel says whether the reminder existed", async () => {
  const { reminders } = new Server(["ACCESS_DENIED", MISSING]);
  await assert.rejects(reminders.cancel("q", "a"), /ACCESS_DENIED/);
  assert.deepEqual([await reminders.cancel("q", "a"), await reminders.cancel("q", "a")], [false, true]);
});
