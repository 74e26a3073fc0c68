// This file tests the publisher against a scripted server.

package bascule

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	basculev1 "example.com/bascule/v1"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestClosingTheClientSendsAllEventsInOrder(t *testing.T) {
	s, ctx := new(server), t.Context()
	client := serve(t, s)
	publisher := must(client.NewPublisher(PublisherOptions{Delay: time.Hour}))
	var results []*PutResult
	var want, got []string
	for nth := range 25 {
		want = append(want, strconv.Itoa(nth))
		results = append(results, must(publisher.Put(ctx, want[nth], "ok", "{}", WithOrderingKey("k"))))
	}
	client.Close()
	requests := s.take()
	for _, request := range requests {
		for _, entry := range request.(*basculev1.PutEventsRequest).Entries {
			got = append(got, entry.Source)
		}
	}
	if len(requests) != 3 || !slices.Equal(got, want) {
		t.Errorf("got %v in %d calls", got, len(requests))
	}
	for nth, result := range results {
		if id, err := result.Wait(ctx); id != want[nth] {
			t.Errorf("%d: got %s, %v", nth, id, err)
		}
	}
	if _, err := publisher.Put(ctx, "s", "ok", "{}"); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
}

func TestPutWaitsWhileThePublisherIsFull(t *testing.T) {
	for _, options := range []PublisherOptions{{MaxPendingEvents: 1}, {MaxPendingBytes: 1}} {
		s := &server{gate: make(chan struct{})}
		publisher := must(serve(t, s).NewPublisher(options))
		must(publisher.Put(t.Context(), "1", "ok", "{}"))
		ended, end := context.WithCancel(t.Context())
		end()
		if _, err := publisher.Put(ended, "2", "ok", "{}"); !errors.Is(err, context.Canceled) {
			t.Errorf("%+v: got %v", options, err)
		}
		close(s.gate)
		// Nothing but the delay sends this one.
		must(must(publisher.Put(t.Context(), "3", "ok", "{}")).Wait(t.Context()))
	}
}

func TestFlushReportsEachFailureOnce(t *testing.T) {
	ctx := t.Context()
	publisher := must(serve(t, new(server)).NewPublisher(PublisherOptions{Delay: time.Hour}))
	for _, code := range []string{"ok", "ENTRY_INVALID", "ACCESS_DENIED"} {
		must(publisher.Put(ctx, "s", code, "{}"))
	}
	if got := failureOf(publisher.Flush(ctx)); got.Reason != "ENTRY_INVALID" || !strings.HasPrefix(got.Message, "2 of") {
		t.Errorf("got %+v", got)
	}
	if err := publisher.Close(ctx); err != nil {
		t.Error(err)
	}
}
