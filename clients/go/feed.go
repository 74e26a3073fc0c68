// This file carries out an inbox's decisions: it keeps a stream open, and extends and returns messages.

package bascule

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"

	basculev1 "example.com/bascule/v1"
)

const (
	tickInterval = 100 * time.Millisecond
	closeTimeout = 5 * time.Second
	// A stream that lasted this long starts the backoff anew.
	stableAfter = 5 * time.Second
)

// feed is safe for concurrent use.
type feed struct {
	receipts
	onReopen func(error)
	alive    context.Context
	end      context.CancelFunc

	// Idle handlers wait here, so that a change wakes one of them and not hundreds.
	turn sync.Mutex

	mutex   sync.Mutex
	changed *sync.Cond
	inbox   inbox
	stream  *stream
	// Why no more messages come: ErrClosed, or a final error.
	failure error
}

func (c *Client) openFeed(ctx context.Context, queue string, options SubscribeOptions, prefetch bool) (*feed, error) {
	f := &feed{receipts: receipts{c, queue}, onReopen: options.OnReopen}
	f.changed = sync.NewCond(&f.mutex)
	f.inbox = inbox{limit: int(options.Credits), prefetch: prefetch}
	if options.VisibilityTimeout != nil {
		f.inbox.visibility = new(*options.VisibilityTimeout)
	}
	f.alive, f.end = context.WithCancel(c.alive)
	if failure := c.run(ctx, opening, f.open); failure != nil {
		f.end()
		return nil, failure
	}
	if f.inbox.visibility == nil {
		// A server before 0.4.0 does not tell it. Without the right to ask, nothing is prefetched.
		queues := basculev1.NewQueuesClient(retrying{c, opening})
		if found, err := queues.DescribeQueue(ctx, &basculev1.DescribeQueueRequest{QueueName: queue}); err == nil {
			f.update(func() { f.inbox.visibility = new(found.GetQueue().GetVisibilityTimeoutSeconds()) })
		}
	}
	c.feeds.Store(f, nil)
	go f.run()
	go f.tick()
	return f, nil
}

// take waits for a message. It is extended for as long as hold says, or until the inbox forgets it.
func (f *feed) take(ctx context.Context, hold time.Duration) (*lease, error) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.inbox.addReader()
	if f.stream == nil {
		f.changed.Broadcast()
	}
	if hold > 0 {
		f.steer()
		f.mutex.Unlock()
		f.turn.Lock()
		defer f.turn.Unlock()
		f.mutex.Lock()
	}
	var taken *lease
	f.await(ctx, func() bool {
		if taken = f.inbox.take(time.Now()); taken == nil {
			f.steer()
		}
		return taken != nil || f.failure != nil
	})
	f.inbox.removeReader()
	f.steer()
	switch {
	case taken == nil && f.failure != nil:
		return nil, f.failure
	case taken == nil:
		return nil, ctx.Err()
	case hold > 0:
		f.inbox.hold(taken, time.Now().Add(hold))
	}
	return taken, nil
}

// stopExtending also waits for an extension in progress, which would overwrite a delay that is set next.
func (f *feed) stopExtending(ctx context.Context, taken *lease) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.inbox.forget(taken)
	f.await(ctx, func() bool { return !taken.changing })
}

func (f *feed) close() {
	defer f.end()
	f.update(func() {
		f.failure = ErrClosed
		f.inbox.giveUp()
	})
	ctx, cancel := context.WithTimeout(f.alive, closeTimeout)
	defer cancel()
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.await(ctx, f.inbox.hasReturnedAll)
}

// update changes the state, and wakes all who wait.
func (f *feed) update(action func()) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	action()
	f.steer()
	f.changed.Broadcast()
}

// await waits until the condition holds or ctx ends. The caller holds the mutex.
func (f *feed) await(ctx context.Context, condition func() bool) {
	defer context.AfterFunc(ctx, func() { f.update(func() {}) })()
	for !condition() && ctx.Err() == nil {
		f.changed.Wait()
	}
}

// steer ends the stream or grants it credit, as the inbox says. The caller holds the mutex.
func (f *feed) steer() {
	if f.inbox.ending {
		f.stream.end()
	} else if credits := f.inbox.grant(); credits > 0 {
		f.stream.grant(credits)
	}
}

func (f *feed) tick() {
	defer f.client.feeds.Delete(f)
	defer f.end()
	for done := false; !done && sleep(f.client.alive, tickInterval); {
		f.update(func() {
			f.inbox.tick(time.Now())
			f.startChanges()
			done = f.failure != nil && f.inbox.isEmpty()
		})
	}
}

func (f *feed) startChanges() {
	for c := f.inbox.nextChange(time.Now()); c != nil; c = f.inbox.nextChange(time.Now()) {
		go f.sendChange(c)
	}
}

func (f *feed) sendChange(c *change) {
	failure := f.change(f.client.alive, c.lease.message.ReceiptHandle, c.seconds, c.seconds == 0)
	f.update(func() {
		wasDenied := f.inbox.denied
		f.inbox.finishChange(c, failure, time.Now())
		if f.inbox.denied && !wasDenied {
			slog.Warn("bascule: cannot extend or return messages; allow sqs:ChangeMessageVisibility", "queue", f.queue)
		}
		f.startChanges()
	})
}

// open starts a stream and waits for its first response, because the stream itself has no deadline.
func (f *feed) open(ctx context.Context, a *attempt) *Error {
	streaming, cancel := context.WithCancel(f.alive)
	a.connection.users.Add(1)
	context.AfterFunc(streaming, a.connection.release)
	defer context.AfterFunc(ctx, cancel)()
	call, err := basculev1.NewQueuesClient(a.connection).Subscribe(streaming, grpc.PerRPCCredentials(a))
	if err != nil {
		cancel()
		return a.failure(err, nil)
	}
	f.update(func() {
		f.stream = &stream{call: call, attempt: a, cancel: cancel}
		if f.failure != nil {
			cancel()
			return
		}
		start := &basculev1.SubscribeStart{QueueName: f.queue, VisibilityTimeout: f.inbox.visibility}
		start.Credits = uint32(f.inbox.startStream(time.Now()))
		// If sending fails, receiving tells why.
		_ = call.Send(&basculev1.SubscribeRequest{Action: &basculev1.SubscribeRequest_Start{Start: start}})
	})
	if failure := f.read(); failure != nil {
		f.endStream()
		return failure
	}
	go f.stream.watch(streaming)
	return nil
}

// read passes one response to the inbox. Only the goroutine that reads replaces the stream.
func (f *feed) read() *Error {
	response, failure := f.stream.read()
	f.update(func() {
		if state := response.GetState(); state != nil && state.VisibilityTimeout != nil {
			f.inbox.visibility = state.VisibilityTimeout
		}
		for _, message := range response.GetMessages().GetMessages() {
			f.inbox.add(message, time.Now())
		}
	})
	return failure
}

// endStream reports whether the inbox had asked for the end.
func (f *feed) endStream() (wasAsked bool) {
	f.update(func() {
		f.stream, wasAsked = nil, f.inbox.ending
		f.inbox.endStream()
		f.startChanges()
	})
	return wasAsked
}

func (f *feed) run() {
	var final error
	for failures := 0; final == nil; {
		opened, attempt := time.Now(), f.stream.attempt
		var failure *Error
		for failure == nil {
			failure = f.read()
		}
		if f.endStream() {
			failure = nil
		} else {
			f.client.noteResult(attempt, failure)
		}
		if time.Since(opened) >= stableAfter {
			failures = 0
		}
		failures, final = f.reopen(failure, failures)
	}
	f.update(func() {
		if f.failure == nil {
			f.failure = final
		}
	})
}

// reopen replaces the stream, and returns the new count of failures.
func (f *feed) reopen(failure *Error, failures int) (int, error) {
	for f.alive.Err() == nil {
		if failure != nil {
			if !mayReopen(failure) {
				return failures, failure
			}
			if f.onReopen != nil {
				f.onReopen(failure)
			}
			failures++
			sleep(f.alive, failure.RetryAfter+pause(failures, rand.Float64()))
		}
		f.mutex.Lock()
		// A stream cannot start without credit.
		f.await(f.alive, func() bool { return f.failure == nil && f.inbox.room() > 0 })
		f.mutex.Unlock()
		if failure = f.client.run(f.alive, opening, f.open); failure == nil {
			return failures, nil
		}
	}
	return failures, ErrClosed
}
