// Package bascule is the client of Bascule, with deadlines, safe retries, failover and subscriptions.
//
// Start with [Connect], [Client.Put] and [Client.Consume]. The stubs are in the packages v1, admin/v1 and iam/v1.
// Calls fail with an [*Error].
package bascule

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
)

const (
	attemptTimeoutMax = time.Minute
	// The server shows it in its list of a queue's consumers. A test compares the version with the server's.
	userAgent = "bascule-go/0.5.0"
)

// ErrClosed is the error, or its cause, after a client, subscription or publisher was closed.
var ErrClosed = errors.New("the client or subscription is closed")

// Options are the settings of a [Client]. The zero value has the defaults.
type Options struct {
	// AttemptTimeout limits one attempt. It is 10 seconds by default, and at most 60.
	AttemptTimeout time.Duration
	// CallTimeout limits a call with its retries. It is 30 seconds by default. A context.Context can shorten it.
	CallTimeout time.Duration
}

// Client connects to the endpoints of a [Context] on first use. It is safe for concurrent use.
type Client struct {
	attemptTimeout, callTimeout time.Duration
	// A function, so that printing the client does not show the token.
	token func() string
	alive context.Context
	end   context.CancelFunc
	// Its keys are the open feeds.
	feeds sync.Map
	// Its keys are the publishers that are open or still sending.
	publishers sync.Map
	// It is nil unless the credentials are from files.
	renewal   *renewal
	queueARNs arnCache
	// For the warning that the server has no FailMessage.
	warnOfOldServer sync.Once

	mutex sync.Mutex
	tls   *tls.Config
	nodes []*node
	turn  uint
}

// Connect creates a client with the default [Options] from the CLI's current context; see [FindContext]. Like the CLI,
// it acts as a role if BASCULE_SESSION_TOKEN is set.
func Connect() (*Client, error) { return ConnectTo("") }

// ConnectTo is like [Connect], for the name of a saved context or the path of a context file.
func ConnectTo(nameOrPath string) (*Client, error) {
	cluster, err := FindContext(nameOrPath)
	if err != nil {
		return nil, err
	}
	return NewRoleClient(cluster, strings.TrimSpace(os.Getenv("BASCULE_SESSION_TOKEN")), Options{})
}

// NewClient creates a client that acts as the user of the certificate.
func NewClient(cluster Context, options Options) (*Client, error) {
	return NewRoleClient(cluster, "", options)
}

// NewRoleClient creates a client that acts as a role, with a session token from AssumeRole.
func NewRoleClient(cluster Context, sessionToken string, options Options) (*Client, error) {
	switch {
	case !validEndpoints(cluster.Endpoints) || cluster.TLS == nil:
		return nil, unusable("a context", "needs TLS settings, and one or more endpoints of the form https://host:port")
	case strings.ContainsFunc(sessionToken, func(r rune) bool { return r < '!' || r > '~' }):
		return nil, unusable("the session token", "has invalid characters; pass it as AssumeRole returned it")
	case options.AttemptTimeout < 0 || options.CallTimeout < 0:
		return nil, unusable("a timeout", "is negative; use 0 for the default")
	}
	c := &Client{
		tls:            cluster.TLS.Clone(),
		renewal:        newRenewal(cluster.TLS),
		attemptTimeout: min(cmp.Or(options.AttemptTimeout, 10*time.Second), attemptTimeoutMax),
		callTimeout:    cmp.Or(options.CallTimeout, 30*time.Second),
		token:          func() string { return sessionToken },
	}
	c.alive, c.end = context.WithCancel(context.Background())
	for _, endpoint := range cluster.Endpoints {
		c.nodes = append(c.nodes, &node{endpoint: endpoint})
	}
	return c, nil
}

// Conn returns a connection for any stub. Its unary calls have deadlines, retries and failover:
//
//	basculev1.NewQueuesClient(client.Conn(bascule.Freely)).ListQueues(ctx, request)
func (c *Client) Conn(repeat Repeat) grpc.ClientConnInterface {
	return retrying{c, plan{repeat: repeat, rounds: roundsMax}}
}

// Close flushes and closes the publishers, and closes the subscriptions. Each connection is closed once its calls in
// progress have ended.
// Let [Client.Consume] return first, or its last messages cannot be acknowledged.
func (c *Client) Close() {
	var closing sync.WaitGroup
	for f := range c.feeds.Range {
		closing.Go(f.(*feed).close)
	}
	for p := range c.publishers.Range {
		closing.Go(p.(*Publisher).closeAndLog)
	}
	closing.Wait()
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.end()
	c.disconnect()
}

// disconnect closes each connection once its calls have ended. The caller holds the mutex.
func (c *Client) disconnect() {
	for _, node := range c.nodes {
		if node.connection != nil {
			node.connection.release()
			node.connection = nil
		}
	}
}

type retrying struct {
	client *Client
	plan   plan
}

func (r retrying) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	return asError(r.client.run(ctx, r.plan, func(ctx context.Context, a *attempt) *Error {
		return a.invoke(ctx, method, request, response, options...)
	}))
}

func (retrying) NewStream(_ context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, unusable(method, "is a stream, which the client cannot retry; use Client.Subscribe, or grpc.NewClient with Context.TLS")
}

// asError keeps a nil *Error from becoming an error that is not nil.
func asError(e *Error) error {
	if e == nil {
		return nil
	}
	return e
}
