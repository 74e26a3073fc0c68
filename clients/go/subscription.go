// This file has subscriptions, which limit their unread messages and reopen their stream after transient errors.

package bascule

import (
	"cmp"
	"context"
	"io"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	basculev1 "example.com/bascule/v1"
)

const (
	creditsMax = 1000
	// A stream that lasted this long starts the backoff anew.
	stableAfter = 5 * time.Second
	// With this many rounds, only the call's deadline ends the retries.
	untilDeadline = math.MaxInt
)

// SubscribeOptions are the settings of a [Subscription]. The zero value has the defaults.
type SubscribeOptions struct {
	// Credits is how many messages may wait to be read: 1 to 1,000, and 10 by default.
	Credits uint32
	// VisibilityTimeout is in seconds, and runs while a message waits to be read. If nil, the queue's setting applies.
	VisibilityTimeout *uint32
	// OnReopen, if set, is called with each transient error. It must not block.
	OnReopen func(error)
}

// Subscription receives the messages of a queue. It is safe for concurrent use.
//
// A message that is not acknowledged comes again after its visibility timeout.
type Subscription struct {
	client  *Client
	queue   string
	options SubscribeOptions
	alive   context.Context
	end     context.CancelFunc
	// unread is closed after failure is set.
	unread  chan *basculev1.QueueMessage
	failure error
	// taken signals that there is room in unread.
	taken chan struct{}

	mutex  sync.Mutex
	stream *stream
}

// stream is one Subscribe call.
type stream struct {
	call    basculev1.Queues_SubscribeClient
	attempt *attempt
	cancel  context.CancelFunc
	first   *basculev1.SubscribeResponse
	// How many more messages the server may send. Subscription.mutex guards it.
	granted int
}

// Subscribe subscribes to a queue, by name or ARN. ctx limits only the opening of the first stream.
func (c *Client) Subscribe(ctx context.Context, queue string, options SubscribeOptions) (*Subscription, error) {
	options.Credits = cmp.Or(options.Credits, 10)
	s := &Subscription{client: c, queue: queue, options: options, taken: make(chan struct{}, 1)}
	// The server refuses more credits than this.
	s.unread = make(chan *basculev1.QueueMessage, min(options.Credits, creditsMax))
	s.alive, s.end = context.WithCancel(c.alive)
	if failure := s.open(ctx, options.Credits); failure != nil {
		s.end()
		return nil, failure
	}
	go s.run()
	return s, nil
}

// Receive waits for the next message. It fails with the error of ctx, with [ErrClosed], or with an [*Error] if the
// subscription cannot go on, for example because the queue was deleted.
func (s *Subscription) Receive(ctx context.Context) (*basculev1.QueueMessage, error) {
	if s.alive.Err() != nil {
		return nil, ErrClosed
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case message, ok := <-s.unread:
		if !ok {
			return nil, s.failure
		}
		s.deliver(nil)
		select {
		case s.taken <- struct{}{}:
		default:
		}
		return message, nil
	}
}

// Ack deletes 1 to 10 messages. It fails if the server refuses a handle; the others are deleted.
func (s *Subscription) Ack(ctx context.Context, receiptHandles ...string) error {
	request := &basculev1.DeleteMessageRequest{QueueName: s.queue, ReceiptHandles: receiptHandles}
	return asError(s.client.run(ctx, Freely, untilDeadline, func(ctx context.Context, a *attempt) *Error {
		response := new(basculev1.DeleteMessageResponse)
		failure := a.invoke(ctx, basculev1.Queues_DeleteMessage_FullMethodName, request, response)
		for _, result := range response.Results {
			// Deleting twice is harmless, so one transient failure repeats the whole request.
			if result.ErrorCode != "" && (failure == nil || !mayRepeat(failure, Freely)) {
				failure = refused(result.ErrorCode, result.ErrorMessage)
			}
		}
		return failure
	}))
}

// Nack returns a message to the queue, to come again after delaySeconds.
func (s *Subscription) Nack(ctx context.Context, receiptHandle string, delaySeconds uint32) error {
	return s.Extend(ctx, receiptHandle, delaySeconds)
}

// Extend keeps a message hidden for this many seconds from now.
func (s *Subscription) Extend(ctx context.Context, receiptHandle string, seconds uint32) error {
	request := &basculev1.ChangeMessageVisibilityRequest{QueueName: s.queue, ReceiptHandle: receiptHandle, VisibilityTimeout: seconds}
	_, err := basculev1.NewQueuesClient(retrying{s.client, Freely, untilDeadline}).ChangeMessageVisibility(ctx, request)
	return err
}

// Close ends the stream. Unread messages come again after their visibility timeout.
func (s *Subscription) Close() { s.end() }

// open starts a stream and waits for its first response, because the stream itself has no deadline.
func (s *Subscription) open(ctx context.Context, credits uint32) *Error {
	start := &basculev1.SubscribeStart{QueueName: s.queue, Credits: credits, VisibilityTimeout: s.options.VisibilityTimeout}
	return s.client.run(ctx, Freely, roundsMax, func(ctx context.Context, a *attempt) *Error {
		streaming, cancel := context.WithCancel(s.alive)
		a.connection.users.Add(1)
		context.AfterFunc(streaming, a.connection.release)
		defer context.AfterFunc(ctx, cancel)()
		call, err := basculev1.NewQueuesClient(a.connection).Subscribe(streaming, grpc.PerRPCCredentials(a))
		if err != nil {
			cancel()
			return a.failure(err, nil)
		}
		// If sending fails, receiving tells why.
		_ = call.Send(&basculev1.SubscribeRequest{Action: &basculev1.SubscribeRequest_Start{Start: start}})
		opened := &stream{call: call, attempt: a, cancel: cancel, granted: int(credits)}
		var failure *Error
		if opened.first, failure = opened.read(); failure == nil {
			s.mutex.Lock()
			defer s.mutex.Unlock()
			s.stream = opened
		}
		return failure
	})
}

func (s *stream) read() (*basculev1.SubscribeResponse, *Error) {
	response, err := s.call.Recv()
	if err == nil {
		return response, nil
	}
	s.cancel()
	if err == io.EOF {
		err = status.Error(codes.Unavailable, "the stream ended")
	}
	return nil, s.attempt.failure(err, s.call.Trailer())
}

// deliver adds messages to unread, and grants the credit that is due.
func (s *Subscription) deliver(messages []*basculev1.QueueMessage) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	// There is room for all that was granted. If a server sends more, the rest comes again later.
	for _, message := range messages[:min(len(messages), s.stream.granted)] {
		s.stream.granted--
		select {
		case s.unread <- message:
		default:
		}
	}
	if due := creditDue(cap(s.unread), len(s.unread), s.stream.granted); due > 0 {
		s.stream.granted += due
		credit := &basculev1.SubscribeRequest_Credit{Credit: &basculev1.SubscribeCredit{Credits: uint32(due)}}
		// If sending fails, receiving tells why.
		_ = s.stream.call.Send(&basculev1.SubscribeRequest{Action: credit})
	}
}

// creditDue is the credit to grant now. It waits until half of the limit is free, which saves requests.
func creditDue(limit, unread, granted int) int {
	if free := limit - unread - granted; 2*free >= limit {
		return free
	}
	return 0
}

func (s *Subscription) run() {
	defer close(s.unread)
	for failures := 0; s.failure == nil; {
		opened := time.Now()
		var failure *Error
		for response := s.stream.first; failure == nil; response, failure = s.stream.read() {
			s.deliver(response.GetMessages().GetMessages())
		}
		if s.alive.Err() == nil {
			s.client.noteResult(s.stream.attempt, failure)
		}
		if time.Since(opened) >= stableAfter {
			failures = 0
		}
		failures, s.failure = s.reopen(failure, failures)
	}
}

// reopen replaces the stream, and returns the new count of failures.
func (s *Subscription) reopen(failure *Error, failures int) (int, error) {
	for failure != nil {
		if s.alive.Err() != nil {
			return failures, ErrClosed
		}
		if !mayReopen(failure) {
			return failures, failure
		}
		if s.options.OnReopen != nil {
			s.options.OnReopen(failure)
		}
		failures++
		sleep(s.alive, failure.RetryAfter+pause(failures, rand.Float64()))
		// A stream cannot start without credit.
		for len(s.unread) == cap(s.unread) && s.alive.Err() == nil {
			select {
			case <-s.taken:
			case <-s.alive.Done():
			}
		}
		failure = s.open(s.alive, uint32(cap(s.unread)-len(s.unread)))
	}
	return failures, nil
}
