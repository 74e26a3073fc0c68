// This file forms a publisher's batches, without I/O. An ordering key is in one open call at most, and stops when one
// of its entries fails.

package bascule

import (
	"slices"
	"time"

	basculev1 "example.com/bascule/v1"
)

// queued is an entry that has no result yet.
type queued struct {
	entry *basculev1.PutEventsRequestEntry
	// At least what the server counts.
	bytes int
	// Until then it waits for others to fill its batch.
	due    time.Time
	alone  bool
	result *PutResult
}

type batches struct {
	waiting               []*queued
	openKeys, stoppedKeys map[string]bool
	// It is called once for each entry.
	settle func(q *queued, eventID string, failure *Error)
}

func newBatches(settle func(*queued, string, *Error)) *batches {
	return &batches{openKeys: map[string]bool{}, stoppedKeys: map[string]bool{}, settle: settle}
}

func (b *batches) add(q *queued) {
	if !b.failIfStopped(q) {
		b.waiting = append(b.waiting, q)
	}
}

func (b *batches) failIfStopped(q *queued) bool {
	if !b.stoppedKeys[q.entry.OrderingKey] {
		return false
	}
	const message = "not sent, because an earlier event of its ordering key failed; call Resume to go on"
	b.settle(q, "", refused("ENTRY_PREDECESSOR_FAILED", message))
	return true
}

func (b *batches) resume(key string) { delete(b.stoppedKeys, key) }

// hurry makes all waiting entries due.
func (b *batches) hurry() {
	for _, q := range b.waiting {
		q.due = time.Time{}
	}
}

// next takes a batch that is full or due. If there is none, it returns how long until one is due, or 0.
func (b *batches) next(now time.Time) ([]*queued, time.Duration) {
	var batch []*queued
	bytes, full := 0, false
	for _, q := range b.waiting {
		if b.openKeys[q.entry.OrderingKey] {
			continue
		}
		if full = len(batch) > 0 && (q.alone || bytes+q.bytes >= putLimitBytes); full {
			break
		}
		batch, bytes = append(batch, q), bytes+q.bytes
		if full = q.alone || len(batch) == putMaxEntries; full {
			break
		}
	}
	if len(batch) == 0 {
		return nil, 0
	}
	if !full && batch[0].due.After(now) {
		return nil, batch[0].due.Sub(now)
	}
	b.waiting = slices.DeleteFunc(b.waiting, func(q *queued) bool { return slices.Contains(batch, q) })
	for _, q := range batch {
		if q.entry.OrderingKey != "" {
			b.openKeys[q.entry.OrderingKey] = true
		}
	}
	return batch, 0
}

// finish takes the response to a batch, or the failure of its whole call.
func (b *batches) finish(batch []*queued, response *basculev1.PutEventsResponse, ofCall *Error) {
	for _, q := range batch {
		delete(b.openKeys, q.entry.OrderingKey)
	}
	if len(batch) > 1 && ofCall != nil && ofCall.Kind == KindRefused && !ofCall.OutcomeUnknown && !mayRepeat(ofCall, IfRefused) {
		// One entry may have caused the refusal, and must not take the others with it.
		for _, q := range batch {
			q.alone = true
		}
		b.waiting = slices.Concat(batch, b.waiting)
		return
	}
	for at, q := range batch {
		eventID, failure := "", ofCall
		if ofCall == nil {
			eventID, failure = response.Entries[at].EventId, entryFailure(response.Entries[at])
		}
		if failure != nil && q.entry.OrderingKey != "" {
			b.stoppedKeys[q.entry.OrderingKey] = true
		}
		b.settle(q, eventID, failure)
	}
	// Failing them now keeps an early resume from letting them overtake the failed entry.
	b.waiting = slices.DeleteFunc(b.waiting, b.failIfStopped)
}
