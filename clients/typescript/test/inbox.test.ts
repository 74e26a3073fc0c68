// Tests the buffer and the credit of a subscription.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Inbox } from "../src/inbox.js";

test("credit is granted once half of the limit is read", () => {
  const rows: [limit: number, grants: number[]][] = [
    [1, [1]],
    [4, [0, 2, 0, 2]],
    [5, [0, 0, 3, 0, 0]],
  ];
  for (const [limit, grants] of rows) {
    const inbox = new Inbox<number>(limit);
    assert.equal(inbox.startStream(), limit);
    inbox.add([...grants.keys()]);
    for (const [at, grant] of grants.entries()) assert.deepEqual([inbox.take(), inbox.grant()], [at, grant]);
  }
});

test("unread messages never exceed the limit, also on a new stream", () => {
  const inbox = new Inbox<string>(3);
  inbox.startStream();
  inbox.add(["a", "b"]);
  assert.equal(inbox.startStream(), 1);
  inbox.add(["c", "d"]);
  assert.deepEqual([inbox.take(), inbox.take(), inbox.take(), inbox.take()], ["a", "b", "c", undefined]);
});
