// This file sends the attempts of a call to a cluster's nodes in turn, and avoids nodes that failed lately.

package bascule

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	connectTimeout = time.Second
	avoidFirst     = 250 * time.Millisecond
	avoidMax       = 4 * time.Second
	hurriedAttempt = 2 * time.Second
	// With this many rounds, only the call's deadline ends the retries.
	untilDeadline = math.MaxInt
)

// plan says how a call is retried.
type plan struct {
	repeat Repeat
	rounds int
	// If set, it says whether the call gets resolveRounds more.
	extended *bool
	// Whether the first round leaves a silent node early if another is left to try.
	hurry bool
	// How long the server may hold the request. It is added to the deadlines.
	poll time.Duration
}

var (
	opening  = plan{repeat: Freely, rounds: roundsMax, hurry: true}
	settling = plan{repeat: Freely, rounds: untilDeadline, hurry: true}
)

// node is one endpoint, with its connection and recent failures. Client.mutex guards it.
type node struct {
	endpoint   string
	connection *connection
	failures   int
	avoidUntil time.Time
}

// connection is closed when its node and all attempts have released it, so that replacing it cancels no other call.
type connection struct {
	*grpc.ClientConn
	users atomic.Int64
}

func (c *connection) release() {
	if c.users.Add(-1) == 0 {
		// It fails only if the client has closed it already.
		_ = c.Close()
	}
}

// attempt is one attempt at one node, and the credentials of its request.
//
// gRPC asks for a call's credentials after it has a connection, and before it sends anything. If it never asked, the
// request certainly was not sent. No status code tells that.
type attempt struct {
	node       *node
	connection *connection
	token      func() string
	connected  atomic.Bool
}

func (a *attempt) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	a.connected.Store(true)
	if a.token() == "" {
		return nil, nil
	}
	return map[string]string{"authorization": "Bearer " + a.token()}, nil
}

func (a *attempt) RequireTransportSecurity() bool { return true }

func (a *attempt) invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) *Error {
	var trailers metadata.MD
	options = append(slices.Clip(options), grpc.PerRPCCredentials(a), grpc.Trailer(&trailers))
	if err := a.connection.Invoke(ctx, method, request, response, options...); err != nil {
		return a.failure(err, trailers)
	}
	return nil
}

func (a *attempt) failure(err error, trailers metadata.MD) *Error {
	s := status.Convert(err)
	if !a.connected.Load() && (s.Code() == codes.Unavailable || isTimeout(s.Code())) {
		const advice = "check that the node runs, and that the context is for its cluster"
		message := fmt.Sprintf("cannot connect to %s: %s; %s", a.node.endpoint, s.Message(), advice)
		return &Error{Kind: KindUnreachable, Message: message, cause: err}
	}
	return fromStatus(a.node.endpoint, s, trailers)
}

type sender func(context.Context, *attempt) *Error

// run calls send until it succeeds or fails for good.
func (c *Client) run(caller context.Context, how plan, send sender) *Error {
	ctx, cancel := context.WithTimeout(caller, c.callTimeout+how.poll)
	defer cancel()
	last := &Error{Kind: KindUnreachable, Message: "the call ended before its first attempt"}
	var wait time.Duration
	var count roundCount
	// The caller's deadline can be the earlier one.
	deadline, _ := ctx.Deadline()
	timeout := time.Until(deadline)
	for count.counted < how.rounds || (how.extended != nil && *how.extended && count.counted < how.rounds+resolveRounds) {
		round := count.number()
		for at, node := range c.nextRound() {
			if time.Until(deadline)-count.reserve(timeout) <= wait || !sleep(ctx, wait) {
				return withCause(count.cause(last), caller)
			}
			limit := c.attemptTimeout + how.poll
			if how.hurry && round == 1 && at < len(c.nodes)-1 {
				limit = min(limit, hurriedAttempt)
			}
			failure := c.try(ctx, node, limit, send)
			if failure == nil {
				return nil
			}
			// A later refusal does not undo an earlier attempt that may have taken effect.
			failure.OutcomeUnknown = failure.OutcomeUnknown || last.OutcomeUnknown
			last = failure
			count.note(last)
			var again bool
			if wait, again = waitAfter(last, how.repeat, round, rand.Float64()); !again {
				return withCause(last, caller)
			}
		}
		wait = max(wait, pause(round, rand.Float64()))
		count.advance()
	}
	return withCause(last, caller)
}

func withCause(e *Error, caller context.Context) *Error {
	if caller.Err() != nil {
		e.cause = caller.Err()
	}
	return e
}

// sleep waits, and reports whether ctx is still alive. It does not begin a wait that would outlast the deadline.
func sleep(ctx context.Context, wait time.Duration) bool {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= wait {
		return false
	}
	if wait > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
	return ctx.Err() == nil
}

func (c *Client) try(ctx context.Context, node *node, limit time.Duration, send sender) *Error {
	c.renew()
	connection, failure := c.acquire(node)
	if failure != nil {
		return failure
	}
	defer connection.release()
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	a := &attempt{node: node, connection: connection, token: c.token}
	failure = send(limited, a)
	// A call that its caller cancelled says nothing about the node.
	if ctx.Err() != context.Canceled {
		c.noteResult(a, failure)
	}
	return failure
}

// noteResult puts a node last for a while after a failure, unless the request itself was at fault.
func (c *Client) noteResult(a *attempt, failure *Error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if failure == nil || failure.Kind == KindRefused && !mayRepeat(failure, Freely) {
		a.node.failures = 0
		return
	}
	a.node.avoidUntil = time.Now().Add(min(avoidFirst<<min(a.node.failures, 16), avoidMax))
	a.node.failures++
	if failure.Kind != KindRefused && a.node.connection == a.connection {
		a.node.connection = nil
		a.connection.release()
	}
}

func (c *Client) acquire(node *node) (*connection, *Error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.alive.Err() != nil {
		return nil, &Error{Kind: KindContext, Message: "the client is closed; create a new one", cause: ErrClosed}
	}
	if node.connection == nil {
		// The longer of the backoff and MinConnectTimeout limits connecting. Both are one second at first.
		conn, err := grpc.NewClient("passthrough:///"+address(node.endpoint),
			grpc.WithTransportCredentials(credentials.NewTLS(c.tls)),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: grpcbackoff.DefaultConfig, MinConnectTimeout: connectTimeout}),
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 20 * time.Second, Timeout: 10 * time.Second}),
			grpc.WithUserAgent(userAgent), grpc.WithDisableRetry(), grpc.WithNoProxy())
		if err != nil {
			return nil, &Error{Kind: KindContext, Message: fmt.Sprintf("cannot use %s: %v", node.endpoint, err), cause: err}
		}
		node.connection = &connection{ClientConn: conn}
		node.connection.users.Add(1)
	}
	node.connection.users.Add(1)
	return node.connection, nil
}

func (c *Client) nextRound() []*node {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.turn++
	return order(c.nodes, c.turn-1, time.Now())
}

// order is the order of one round: healthy nodes take turns to be first, and those that failed lately come last.
func order(nodes []*node, turn uint, now time.Time) []*node {
	var healthy, avoided []*node
	for _, node := range nodes {
		if node.avoidUntil.After(now) {
			avoided = append(avoided, node)
		} else {
			healthy = append(healthy, node)
		}
	}
	slices.SortFunc(avoided, func(a, b *node) int { return a.avoidUntil.Compare(b.avoidUntil) })
	first := turn % uint(max(len(healthy), 1))
	return slices.Concat(healthy[first:], healthy[:first], avoided)
}
