// This file sends events in batches in the background, and limits how many wait.

package bascule

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	basculev1 "example.com/bascule/v1"
	"google.golang.org/protobuf/proto"
)

const publisherMaxCalls = 16

// PublisherOptions are the settings of a [Publisher]. The zero value has the defaults.
type PublisherOptions struct {
	// Delay is how long an event waits for others to fill its batch: 5 milliseconds by default.
	Delay time.Duration
	// MaxPendingEvents and MaxPendingBytes limit the events that have no result yet: 1,024 and 32 MiB by default.
	MaxPendingEvents, MaxPendingBytes int
}

// Publisher puts events in batches. It is safe for concurrent use. Close it, or waiting events are lost at exit.
//
// Events with the same ordering key are stored in the order of their puts. After one has failed, the later ones fail
// with ENTRY_PREDECESSOR_FAILED until [Publisher.Resume]. It does not see keys that a bus takes from a path.
type Publisher struct {
	client  *Client
	options PublisherOptions

	mutex        sync.Mutex
	batches      *batches
	timer        *time.Timer
	calls        int
	pending      map[*PutResult]struct{}
	pendingBytes int
	// It is closed and replaced whenever a waiting Put should look again.
	changed chan struct{}
	closed  bool
	// The first failure since the last flush, and the number of failures.
	failure  *Error
	failures int
}

// PutResult is the result of one [Publisher.Put].
type PutResult struct {
	done    chan struct{}
	eventID string
	failure *Error
}

// Wait returns what [Client.Put] would. If ctx ends first, it returns the error of ctx, and the event is still sent.
func (r *PutResult) Wait(ctx context.Context) (string, error) {
	if err := await(ctx, r.done); err != nil {
		return "", err
	}
	return r.eventID, asError(r.failure)
}

// NewPublisher creates a publisher.
func (c *Client) NewPublisher(options PublisherOptions) (*Publisher, error) {
	if options.Delay < 0 || options.MaxPendingEvents < 0 || options.MaxPendingBytes < 0 {
		return nil, unusable("PublisherOptions", fmt.Sprintf("%+v has a negative value; use 0 for the default", options))
	}
	options.Delay = cmp.Or(options.Delay, 5*time.Millisecond)
	options.MaxPendingEvents = cmp.Or(options.MaxPendingEvents, 1024)
	options.MaxPendingBytes = cmp.Or(options.MaxPendingBytes, 32*1024*1024)
	p := &Publisher{client: c, options: options, pending: map[*PutResult]struct{}{}, changed: make(chan struct{})}
	p.batches = newBatches(p.settle)
	p.timer = time.AfterFunc(never, func() { p.update(func() {}) })
	c.publishers.Store(p, nil)
	return p, nil
}

// Put queues an event, with the arguments of [Client.Put]. It waits while the publisher is full; ctx limits only that.
// If it returns an error, the event was not queued, and its ordering key is not stopped.
func (p *Publisher) Put(ctx context.Context, source, detailType string, detail any, options ...PutOption) (*PutResult, error) {
	entry, err := newEntry(source, detailType, detail, options)
	if err != nil {
		return nil, err
	}
	q := &queued{entry: entry, bytes: proto.Size(entry) + timeBytes, result: &PutResult{done: make(chan struct{})}}
	for {
		changed, err := p.offer(q)
		if err != nil {
			return nil, err
		} else if changed == nil {
			return q.result, nil
		} else if err := await(ctx, changed); err != nil {
			return nil, err
		}
	}
}

// Resume lets the events of an ordering key be sent again, after one of them has failed.
func (p *Publisher) Resume(orderingKey string) {
	p.update(func() { p.batches.resume(orderingKey) })
}

// Flush sends the waiting events at once, and waits for their results. If events have failed since the last Flush, it
// returns an [*Error] with their number and the first reason. If ctx ends first, the events are still sent.
func (p *Publisher) Flush(ctx context.Context) error {
	var results []*PutResult
	p.update(func() {
		results = slices.Collect(maps.Keys(p.pending))
		p.batches.hurry()
	})
	for _, result := range results {
		if err := await(ctx, result.done); err != nil {
			return err
		}
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	failure, failures := p.failure, p.failures
	p.failure, p.failures = nil, 0
	if failure != nil {
		failure.Message = fmt.Sprintf("%d of the publisher's events failed; the first: %s", failures, failure.Message)
	}
	return asError(failure)
}

// Close makes later puts fail with [ErrClosed], and then does what [Publisher.Flush] does.
func (p *Publisher) Close(ctx context.Context) error {
	p.update(func() {
		p.closed = true
		p.wakePuts()
	})
	err := p.Flush(ctx)
	// Otherwise Client.Close has to wait for the rest.
	if ctx.Err() == nil {
		p.timer.Stop()
		p.client.publishers.Delete(p)
	}
	return err
}

func (p *Publisher) closeAndLog() {
	if err := p.Close(context.Background()); err != nil {
		slog.Warn("bascule: a publisher was closed with its client", "error", err)
	}
}

// offer queues an entry, or returns a channel that says when to try again.
func (p *Publisher) offer(q *queued) (changed <-chan struct{}, err error) {
	p.update(func() {
		full := len(p.pending) >= p.options.MaxPendingEvents || p.pendingBytes+q.bytes > p.options.MaxPendingBytes
		switch {
		case p.closed:
			err = &Error{Kind: KindContext, Message: "the publisher is closed; create a new one", cause: ErrClosed}
		case full && len(p.pending) > 0:
			// No other entry can come to fill a batch.
			p.batches.hurry()
			changed = p.changed
		default:
			q.due = time.Now().Add(p.options.Delay)
			p.pending[q.result] = struct{}{}
			p.pendingBytes += q.bytes
			p.batches.add(q)
		}
	})
	return changed, err
}

// update runs action with the mutex, and then starts the calls that are due.
func (p *Publisher) update(action func()) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	action()
	for p.calls < publisherMaxCalls {
		batch, wait := p.batches.next(time.Now())
		if batch == nil {
			if wait > 0 {
				p.timer.Reset(wait)
			}
			return
		}
		p.calls++
		go p.send(batch)
	}
}

func (p *Publisher) send(batch []*queued) {
	request := new(basculev1.PutEventsRequest)
	for _, q := range batch {
		request.Entries = append(request.Entries, q.entry)
	}
	response, err := p.client.PutEvents(context.Background(), request)
	// PutEvents has no other errors.
	failure, _ := err.(*Error)
	p.update(func() {
		p.calls--
		p.batches.finish(batch, response, failure)
		p.wakePuts()
	})
}

// settle gives an entry its result. The caller holds the mutex.
func (p *Publisher) settle(q *queued, eventID string, failure *Error) {
	delete(p.pending, q.result)
	p.pendingBytes -= q.bytes
	if failure != nil {
		if p.failures++; p.failure == nil {
			p.failure = new(*failure)
		}
		p.failure.OutcomeUnknown = p.failure.OutcomeUnknown || failure.OutcomeUnknown
	}
	q.result.eventID, q.result.failure = eventID, failure
	close(q.result.done)
}

func (p *Publisher) wakePuts() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// await waits until done is closed, which wins over the end of ctx.
func await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
	case <-ctx.Done():
	}
	select {
	case <-done:
		return nil
	default:
		return ctx.Err()
	}
}
