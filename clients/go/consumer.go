// This file runs a handler for each message of a queue, and lets running handlers finish at shutdown.

package bascule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"time"

	basculev1 "example.com/bascule/v1"
)

// Handler processes one message. Its context ends only when the drain timeout has passed. To say what happens after a
// failure, it returns an error from [RetryAfter] or [GiveUp].
type Handler func(context.Context, *basculev1.QueueMessage) error

// ConsumeOptions are the settings of [Client.Consume]. The zero value has the defaults.
type ConsumeOptions struct {
	// Concurrency is how many handlers run at once: 1 to 1,000, and 1 by default.
	Concurrency uint32
	// VisibilityTimeout is in seconds. If nil, the queue's setting applies.
	VisibilityTimeout *uint32
	// MaxExtension is for how long a handler's message is extended: one hour by default.
	MaxExtension time.Duration
	// DrainTimeout is how long running handlers may go on at shutdown: 30 seconds by default.
	DrainTimeout time.Duration
}

// Consume calls handler for each message until ctx ends. Then it lets running handlers finish, and returns nil.
//
// A message stays hidden while its handler runs, and is deleted when that returns nil. An error or a panic is logged
// with [slog] and reported to the server, which keeps its text with the message. Unless the error is from [RetryAfter]
// or [GiveUp], the message comes again after its visibility timeout. Consume fails with an [*Error] if the subscription
// cannot start or go on, and with [ErrClosed] if the client is closed.
func (c *Client) Consume(ctx context.Context, queue string, handler Handler, options ConsumeOptions) error {
	return c.consume(ctx, queue, handler, options, nil)
}

// ConsumeWithBackoff is like [Client.Consume], but after an ordinary error or a panic, the message comes again after a
// delay that grows with each receive. A delay from [RetryAfter] wins.
func (c *Client) ConsumeWithBackoff(ctx context.Context, queue string, handler Handler, options ConsumeOptions, backoff Backoff) error {
	// The backoff is no field of ConsumeOptions, because one more would break literals without field names.
	if backoff.Initial < 0 || backoff.Max < 0 {
		const problem = "must not be negative, but are %v and %v; use 0 for the default"
		return unusable("the backoff's Initial and Max", fmt.Sprintf(problem, backoff.Initial, backoff.Max))
	}
	return c.consume(ctx, queue, handler, options, &backoff)
}

func (c *Client) consume(ctx context.Context, queue string, handler Handler, options ConsumeOptions, backoff *Backoff) error {
	if options.Concurrency > creditsMax {
		return unusable("Concurrency", fmt.Sprintf("must be at most %d, but is %d", creditsMax, options.Concurrency))
	} else if options.MaxExtension < 0 || options.DrainTimeout < 0 {
		return unusable("MaxExtension or DrainTimeout", "is negative; use 0 for the default")
	}
	subscribe := SubscribeOptions{Credits: cmp.Or(options.Concurrency, 1), VisibilityTimeout: options.VisibilityTimeout}
	subscribe.OnReopen = func(err error) { slog.Warn("bascule: reopening the subscription", "queue", queue, "error", err) }
	f, err := c.openFeed(ctx, queue, subscribe, false)
	if err != nil {
		return unlessEnded(ctx, err)
	}
	taking, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	handling, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	var workers sync.WaitGroup
	for range subscribe.Credits {
		workers.Go(func() {
			for taking.Err() == nil {
				if taken, err := f.take(taking, cmp.Or(options.MaxExtension, time.Hour)); err != nil {
					stop(err)
				} else {
					handle(handling, f, handler, backoff, taken)
				}
			}
		})
	}
	<-taking.Done()
	err = unlessEnded(ctx, context.Cause(taking))
	drain(f, &workers, cmp.Or(options.DrainTimeout, 30*time.Second))
	return err
}

func unlessEnded(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func drain(f *feed, workers *sync.WaitGroup, timeout time.Duration) {
	draining, done := context.WithTimeout(context.Background(), timeout)
	go func() {
		defer done()
		workers.Wait()
	}()
	f.close()
	<-draining.Done()
	f.update(f.inbox.forgetRunning)
	if draining.Err() == context.DeadlineExceeded {
		slog.Warn("bascule: handlers outlasted the drain timeout; their messages may come again", "queue", f.queue)
	}
}

func handle(ctx context.Context, f *feed, handler Handler, backoff *Backoff, taken *lease) {
	log := func(level slog.Level, text string, why any) {
		slog.Log(ctx, level, "bascule: "+text, "queue", f.queue, "message", taken.message.MessageId, "error", why)
	}
	defer f.update(func() { f.inbox.forget(taken) })
	stack, err := guarded(ctx, handler, taken.message)
	if err == nil {
		if failure := f.delete(ctx, taken.message.ReceiptHandle); failure != nil {
			log(slog.LevelWarn, "cannot acknowledge the message, which may come again", failure)
		}
		return
	}
	what := reportFor(err, backoff, taken.message.ReceiveCount, rand.Float64())
	if stack != nil {
		log(slog.LevelWarn, "the handler panicked, so the message will come again", fmt.Sprintf("%v\n%s", err, stack))
	} else if what.giveUp {
		log(slog.LevelWarn, "the handler gave up", err)
	} else if _, asked := errors.AsType[*RetryAfterError](err); asked {
		log(slog.LevelInfo, "the handler asked for a retry", err)
	} else {
		log(slog.LevelWarn, "the handler failed, so the message will come again", err)
	}
	f.stopExtending(ctx, taken)
	// After the drain timeout, the handler most likely failed because it was cancelled, and the client may be closed.
	if ctx.Err() != nil {
		return
	}
	if failure := f.fail(ctx, taken.message, what); failure != nil {
		log(slog.LevelWarn, "cannot report the failure, so the message may come again after its visibility timeout", failure)
	}
}

// guarded turns a handler's panic into an error, and then also returns the stack.
func guarded(ctx context.Context, handler Handler, message *basculev1.QueueMessage) (stack []byte, err error) {
	defer func() {
		if why := recover(); why != nil {
			stack, err = debug.Stack(), fmt.Errorf("panic: %v", why)
		}
	}()
	return nil, handler(ctx, message)
}
