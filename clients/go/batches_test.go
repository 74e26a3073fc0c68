// This file tests how batches are formed. An entry's name is its ordering key and a digit, or only a digit.

package bascule

import (
	"strings"
	"testing"
	"time"

	basculev1 "example.com/bascule/v1"
)

type batchCase struct {
	*batches
	t       *testing.T
	settled []string
}

func newBatchCase(t *testing.T) *batchCase {
	c := &batchCase{t: t}
	c.batches = newBatches(func(q *queued, _ string, failure *Error) {
		if failure != nil {
			c.settled = append(c.settled, q.entry.Source+":"+failure.Reason)
		}
	})
	return c
}

func (c *batchCase) put(names string, bytes int) {
	for name := range strings.FieldsSeq(names) {
		entry := &basculev1.PutEventsRequestEntry{Source: name, OrderingKey: name[:len(name)-1]}
		c.add(&queued{entry: entry, bytes: bytes, due: time.Unix(1, 0)})
	}
}

func (c *batchCase) expect(second int64, want string) []*queued {
	c.t.Helper()
	batch, _ := c.next(time.Unix(second, 0))
	var names []string
	for _, q := range batch {
		names = append(names, q.entry.Source)
	}
	if got := strings.Join(names, " "); got != want {
		c.t.Fatalf("got the batch %q, want %q", got, want)
	}
	return batch
}

func (c *batchCase) expectFailures(want string) {
	c.t.Helper()
	if got := strings.Join(c.settled, " "); got != want {
		c.t.Fatalf("got the failures %q, want %q", got, want)
	}
}

func TestABatchLeavesWhenFullOrDue(t *testing.T) {
	c := newBatchCase(t)
	c.put("0 1 2 3 4 5 6 7 8 9 0", 1)
	c.expect(0, "0 1 2 3 4 5 6 7 8 9")
	c.expect(0, "")
	c.expect(1, "0")
	c.put("1 2", putLimitBytes/2)
	c.expect(0, "1")
	c.expect(0, "")
	c.hurry()
	c.expect(0, "2")
}

func TestAKeyWaitsForItsOpenCallAndStopsAfterAFailure(t *testing.T) {
	c := newBatchCase(t)
	c.put("a1 b1", 1)
	first := c.expect(1, "a1 b1")
	c.put("a2 b2 c1 1", 1)
	c.expect(1, "c1 1")
	c.finish(first, response("ENTRY_INVALID", ""), nil)
	c.put("a3", 1)
	c.resume("a")
	c.put("a4", 1)
	c.expect(1, "b2 a4")
	c.expectFailures("a1:ENTRY_INVALID a2:ENTRY_PREDECESSOR_FAILED a3:ENTRY_PREDECESSOR_FAILED")
}

func TestOnlyAFinalRefusalSplitsABatch(t *testing.T) {
	c := newBatchCase(t)
	c.put("a1 a2 1", 1)
	c.finish(c.expect(1, "a1 a2 1"), nil, refused("VALIDATION_FAILED", ""))
	first := c.expect(0, "a1")
	c.expect(0, "1")
	c.finish(first, nil, refused("VALIDATION_FAILED", ""))
	c.expectFailures("a1:VALIDATION_FAILED a2:ENTRY_PREDECESSOR_FAILED")
	for _, reason := range []string{"OUTCOME_UNKNOWN", "THROTTLED"} {
		c = newBatchCase(t)
		c.put("1 2", 1)
		c.finish(c.expect(1, "1 2"), nil, refused(reason, ""))
		c.expectFailures("1:" + reason + " 2:" + reason)
	}
}
