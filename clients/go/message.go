// This file has a received message that can acknowledge itself.

package bascule

import (
	"context"
	"fmt"
	"time"

	basculev1 "example.com/bascule/v1"
)

const visibilityMax = 12 * time.Hour

// Message is a message from [Subscription.Next]. Its methods also work after the subscription is closed.
//
// Besides Body, its fields include EventId, which ExplainEvent takes, and the LastError that a consumer reported.
type Message struct {
	*basculev1.QueueMessage
	receipts receipts
}

// Ack deletes the message. In a FIFO queue, it fails with RECEIPT_HANDLE_STALE after the visibility timeout.
func (m *Message) Ack(ctx context.Context) error {
	return asError(m.receipts.delete(ctx, m.ReceiptHandle))
}

// Nack returns the message to the queue, to come again after delay, which is rounded up to seconds.
func (m *Message) Nack(ctx context.Context, delay time.Duration) error {
	return m.hide(ctx, "the delay", delay)
}

// Extend keeps the message hidden for this long from now, rounded up to seconds.
func (m *Message) Extend(ctx context.Context, timeout time.Duration) error {
	return m.hide(ctx, "the timeout", timeout)
}

// RetryAfter reports a failure, and makes the message come again after delay, as [RetryAfterError] describes it. The
// message keeps the text of reason as its last error. A server up to 0.4.0 only applies the delay.
func (m *Message) RetryAfter(ctx context.Context, delay time.Duration, reason error) error {
	return m.fail(ctx, RetryAfter(delay, reason))
}

// GiveUp reports a failure, and moves the message to the queue's dead-letter queue now. If the queue has none, or the
// server is 0.4.0 or older, a warning is logged, and the message comes again after its visibility timeout.
func (m *Message) GiveUp(ctx context.Context, reason error) error { return m.fail(ctx, GiveUp(reason)) }

func (m *Message) fail(ctx context.Context, decided error) error {
	return asError(m.receipts.fail(ctx, m.QueueMessage, reportFor(decided, nil, m.ReceiveCount, 0)))
}

func (m *Message) hide(ctx context.Context, name string, duration time.Duration) error {
	if duration < 0 || duration > visibilityMax {
		return unusable(name, fmt.Sprintf("must be 0 to 12 hours, but is %v", duration))
	}
	return asError(m.receipts.change(ctx, m.ReceiptHandle, delaySeconds(duration), false))
}
