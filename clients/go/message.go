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

func (m *Message) hide(ctx context.Context, name string, duration time.Duration) error {
	if duration < 0 || duration > visibilityMax {
		return unusable(name, fmt.Sprintf("must be 0 to 12 hours, but is %v", duration))
	}
	seconds := uint32((duration + time.Second - 1) / time.Second)
	return asError(m.receipts.change(ctx, m.ReceiptHandle, seconds, false))
}
