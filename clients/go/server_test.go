// This file has a scripted server on loopback, for the tests of whole calls.

package bascule

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	basculev1 "example.com/bascule/v1"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// server accepts each entry with its source as the id, unless its detail type is an error code.
type server struct {
	basculev1.UnimplementedEventsServer
	basculev1.UnimplementedQueuesServer
	basculev1.UnimplementedSchedulesServer
	// If set, each put waits until it is closed.
	gate     chan struct{}
	mutex    sync.Mutex
	requests []proto.Message
	// The calls that use next get these errors in order, and then succeed.
	script []error
}

func (s *server) record(request proto.Message) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.requests = append(s.requests, request)
}

// next records a request, and returns its error from the script.
func (s *server) next(request proto.Message) (err error) {
	s.record(request)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(s.script) > 0 {
		err, s.script = s.script[0], s.script[1:]
	}
	return err
}

// refusal is an error as the server sends it.
func refusal(code codes.Code, reason, field string) error {
	info := &errdetails.ErrorInfo{Domain: "bascule", Reason: reason, Metadata: map[string]string{"field": field}}
	s, err := status.New(code, "no").WithDetails(info)
	if err != nil {
		return err
	}
	return s.Err()
}

func (s *server) take() []proto.Message {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	taken := s.requests
	s.requests = nil
	return taken
}

func (s *server) PutEvents(_ context.Context, request *basculev1.PutEventsRequest) (*basculev1.PutEventsResponse, error) {
	s.record(request)
	if s.gate != nil {
		<-s.gate
	}
	response := new(basculev1.PutEventsResponse)
	for _, entry := range request.Entries {
		result := &basculev1.PutEventsResultEntry{EventId: entry.Source}
		if entry.DetailType != "ok" {
			result = &basculev1.PutEventsResultEntry{ErrorCode: entry.DetailType, ErrorMessage: "no"}
		}
		response.Entries = append(response.Entries, result)
	}
	return response, nil
}

func (s *server) DeleteMessage(_ context.Context, request *basculev1.DeleteMessageRequest) (*basculev1.DeleteMessageResponse, error) {
	s.record(request)
	return new(basculev1.DeleteMessageResponse), nil
}

func (s *server) ChangeMessageVisibility(_ context.Context, request *basculev1.ChangeMessageVisibilityRequest) (*basculev1.ChangeMessageVisibilityResponse, error) {
	s.record(request)
	return new(basculev1.ChangeMessageVisibilityResponse), nil
}

func (s *server) CreateQueue(_ context.Context, request *basculev1.CreateQueueRequest) (*basculev1.CreateQueueResponse, error) {
	s.record(request)
	return nil, status.Error(codes.Unavailable, "the connection broke")
}

func (s *server) ListQueues(context.Context, *basculev1.ListQueuesRequest) (*basculev1.ListQueuesResponse, error) {
	return new(basculev1.ListQueuesResponse), nil
}

// serve returns a client that is connected to s.
func serve(t *testing.T, s *server) *Client {
	services := grpc.NewServer()
	basculev1.RegisterEventsServer(services, s)
	basculev1.RegisterQueuesServer(services, s)
	basculev1.RegisterSchedulesServer(services, s)
	listener := httptest.NewUnstartedServer(services)
	listener.EnableHTTP2 = true
	listener.StartTLS()
	t.Cleanup(listener.Close)
	roots := x509.NewCertPool()
	roots.AddCert(listener.Certificate())
	options := Options{AttemptTimeout: time.Minute, CallTimeout: time.Hour}
	client, err := NewClient(Context{[]string{listener.URL}, &tls.Config{RootCAs: roots}}, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	// On a busy machine, a handshake can outlast the second that connecting gets.
	for {
		if _, err := client.Queues().ListQueues(t.Context(), new(basculev1.ListQueuesRequest)); err == nil {
			return client
		} else if failureOf(err).Kind != KindUnreachable {
			t.Fatal(err)
		}
	}
}

func failureOf(err error) Error {
	if failure, ok := errors.AsType[*Error](err); ok {
		return *failure
	}
	return Error{}
}
