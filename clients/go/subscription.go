// This file has subscriptions, for applications that receive and acknowledge messages themselves.

package bascule

import (
	"cmp"
	"context"

	basculev1 "example.com/bascule/v1"
)

// SubscribeOptions are the settings of a [Subscription]. The zero value has the defaults.
type SubscribeOptions struct {
	// Credits is how many messages may wait to be read: 1 to 1,000, and 10 by default.
	Credits uint32
	// VisibilityTimeout is in seconds. A message is handed out with about all of it left, however long it waited
	// to be read. If nil, the queue's setting applies.
	VisibilityTimeout *uint32
	// OnReopen, if set, is called with each transient error. It must not block.
	OnReopen func(error)
}

// Subscription receives the messages of a queue. It is safe for concurrent use.
//
// A message that is not acknowledged comes again after its visibility timeout.
type Subscription struct{ feed *feed }

// Subscribe subscribes to a queue, by name or ARN. ctx limits only the opening of the first stream.
func (c *Client) Subscribe(ctx context.Context, queue string, options SubscribeOptions) (*Subscription, error) {
	options.Credits = cmp.Or(options.Credits, 10)
	f, err := c.openFeed(ctx, queue, options, true)
	if err != nil {
		return nil, err
	}
	return &Subscription{f}, nil
}

// Next is like [Subscription.Receive], but returns a message that can acknowledge itself.
func (s *Subscription) Next(ctx context.Context) (*Message, error) {
	message, err := s.Receive(ctx)
	if err != nil {
		return nil, err
	}
	return &Message{message, s.feed.receipts}, nil
}

// Receive waits for the next message. It fails with the error of ctx, with [ErrClosed], or with an [*Error] if the
// subscription cannot go on, for example because the queue was deleted.
func (s *Subscription) Receive(ctx context.Context) (*basculev1.QueueMessage, error) {
	// A loop that runs until ctx ends must stop, even if messages keep coming.
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	taken, err := s.feed.take(ctx, 0)
	if err != nil {
		return nil, err
	}
	return taken.message, nil
}

// Ack deletes 1 to 10 messages. It fails if the server refuses a handle; the others are deleted.
func (s *Subscription) Ack(ctx context.Context, receiptHandles ...string) error {
	return asError(s.feed.delete(ctx, receiptHandles...))
}

// Nack returns a message to the queue, to come again after delaySeconds.
func (s *Subscription) Nack(ctx context.Context, receiptHandle string, delaySeconds uint32) error {
	return s.Extend(ctx, receiptHandle, delaySeconds)
}

// Extend keeps a message hidden for this many seconds from now.
func (s *Subscription) Extend(ctx context.Context, receiptHandle string, seconds uint32) error {
	return asError(s.feed.change(ctx, receiptHandle, seconds, false))
}

// Close returns the unread messages to the queue, within 5 seconds. Those read can still be acknowledged.
func (s *Subscription) Close() { s.feed.close() }
