// This file tests the calls that follow a handler's failure.

package bascule

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	basculev1 "example.com/bascule/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

func (s *server) FailMessage(_ context.Context, request *basculev1.FailMessageRequest) (*basculev1.FailMessageResponse, error) {
	response := new(basculev1.FailMessageResponse)
	if request.GiveUp {
		response.Warnings = []*basculev1.Warning{{WarningMessage: "there is no dead-letter queue"}}
	}
	return response, s.next(request)
}

// captureLog collects what is logged until the test ends.
func captureLog(t *testing.T) *strings.Builder {
	text, before := new(strings.Builder), slog.Default()
	slog.SetDefault(slog.New(slog.NewTextHandler(text, nil)))
	t.Cleanup(func() { slog.SetDefault(before) })
	return text
}

func feedWithoutStream(client *Client) *feed {
	f := &feed{receipts: receipts{client, "q"}}
	f.changed = sync.NewCond(&f.mutex)
	return f
}

func TestAHandlersFailureIsReported(t *testing.T) {
	type calls = []proto.Message
	fail := func(text string, delay *uint32, giveUp bool) proto.Message {
		return &basculev1.FailMessageRequest{QueueName: "q", ReceiptHandle: "h", Error: text, RetryDelaySeconds: delay, GiveUp: giveUp}
	}
	busy, backoff := errors.New("busy"), &Backoff{Max: time.Second}
	plain, later := fail("busy", nil, false), fail("busy", new(uint32(5)), false)
	change := &basculev1.ChangeMessageVisibilityRequest{QueueName: "q", ReceiptHandle: "h", VisibilityTimeout: 5}
	unknown := refusal(codes.Unimplemented, "OPERATION_UNKNOWN", "")
	for name, row := range map[string]struct {
		// An error is returned, and anything else is a panic.
		outcome any
		backoff *Backoff
		refusal error
		want    calls
		logged  string
	}{
		"an error":           {busy, nil, nil, calls{plain}, "the handler failed"},
		"a panic":            {"\xff", backoff, nil, calls{fail("panic: \uFFFD", new(uint32(1)), false)}, "consumer_test.go"},
		"a retry":            {RetryAfter(5*time.Second, busy), backoff, nil, calls{later}, "asked for a retry"},
		"giving up":          {GiveUp(busy), backoff, nil, calls{fail("busy", nil, true)}, "no dead-letter queue"},
		"a lost reply":       {busy, nil, status.Error(codes.Unavailable, ""), calls{plain, plain}, "the handler failed"},
		"a denial":           {busy, nil, refusal(codes.PermissionDenied, "ACCESS_DENIED", ""), calls{plain}, "cannot report"},
		"an old server":      {busy, nil, unknown, calls{plain}, "errors are not recorded"},
		"a delay, if old":    {RetryAfter(5*time.Second, busy), nil, unknown, calls{later, change}, "errors are not recorded"},
		"giving up, if old":  {GiveUp(busy), nil, unknown, calls{fail("busy", nil, true)}, "giving up is not possible"},
		"old without reason": {busy, nil, status.Error(codes.Unimplemented, ""), calls{plain}, "errors are not recorded"},
	} {
		t.Run(name, func(t *testing.T) {
			s, log := &server{script: []error{row.refusal}}, captureLog(t)
			handler := func(context.Context, *basculev1.QueueMessage) error {
				if err, ok := row.outcome.(error); ok {
					return err
				}
				panic(row.outcome)
			}
			taken := &lease{message: &basculev1.QueueMessage{ReceiptHandle: "h", ReceiveCount: 1}}
			handle(t.Context(), feedWithoutStream(serve(t, s)), handler, row.backoff, taken)
			if got := s.take(); !slices.EqualFunc(got, row.want, proto.Equal) || !strings.Contains(log.String(), row.logged) {
				t.Errorf("got %v, and the log %s", got, log)
			}
		})
	}
}

func TestAnOldServerGetsOneWarningAndEveryReport(t *testing.T) {
	unknown := refusal(codes.Unimplemented, "OPERATION_UNKNOWN", "")
	s, log := &server{script: []error{unknown, unknown}}, captureLog(t)
	message := &Message{&basculev1.QueueMessage{ReceiptHandle: "h"}, receipts{serve(t, s), "q"}}
	err := errors.Join(message.GiveUp(t.Context(), nil), message.GiveUp(t.Context(), nil), message.RetryAfter(t.Context(), 0, nil))
	if got := s.take(); err != nil || len(got) != 3 || strings.Count(log.String(), "not recorded") != 1 {
		t.Errorf("got %v, %v, and the log %s", got, err, log)
	}
}

func TestAReportWaitsForAnExtensionInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, taken, now := feedWithoutStream(nil), new(lease), time.Now()
		f.inbox.hold(taken, now.Add(time.Hour))
		extension := f.inbox.nextChange(now)
		stopped := make(chan struct{}, 1)
		go func() {
			f.stopExtending(t.Context(), taken)
			stopped <- struct{}{}
		}()
		if synctest.Wait(); len(stopped) > 0 {
			t.Error("it did not wait")
		}
		f.update(func() { f.inbox.finishChange(extension, nil, now) })
		<-stopped
		if again := f.inbox.nextChange(now.Add(time.Minute)); again != nil {
			t.Error("the message is still extended")
		}
	})
}

func TestANegativeBackoffIsRefused(t *testing.T) {
	err := new(Client).ConsumeWithBackoff(t.Context(), "q", nil, ConsumeOptions{}, Backoff{Max: -time.Second})
	if !strings.Contains(fmt.Sprint(err), "must not be negative, but are 0s and -1s") {
		t.Error(err)
	}
}
