// This file tests single puts and their details.

package bascule

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	basculev1 "example.com/bascule/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestDetailsBecomeJSON(t *testing.T) {
	for want, detail := range map[string]any{
		`{"id":18446744073709551615}`: map[string]uint64{"id": math.MaxUint64},
		`{"Text":"<a>"}`:              struct{ Text string }{"<a>"},
		`{ "a": 1 }`:                  `{ "a": 1 }`,
		`{ "b": 1 }`:                  json.RawMessage(`{ "b": 1 }`),
		`{ "c": 1 }`:                  []byte(`{ "c": 1 }`),
	} {
		if got, err := jsonText("detail", detail); got != want {
			t.Errorf("got %s (%v), want %s", got, err, want)
		}
	}
}

func TestBadEventsAreRefusedByName(t *testing.T) {
	cycle := map[string]any{}
	cycle["self"] = cycle
	type item struct {
		Skipped func() `json:"-"`
		Price   float64
	}
	for _, row := range []struct {
		want   string
		detail any
		option PutOption
	}{
		{"detail.items[1].Price cannot be written as JSON: json: unsupported value: NaN", map[string]any{"items": []*item{{}, {Price: math.NaN()}}}, WithBus("")},
		{"detail cannot be written as JSON: json: unsupported type: chan int", make(chan int), WithBus("")},
		{"detail.self.self", cycle, WithBus("")},
		{"detail is not valid UTF-8", "\xff", WithBus("")},
		{`the resource "\xff" is not`, "{}", WithResources("a", "\xff")},
		{"the time 10000-", "{}", WithTime(time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC))},
		{"has 1048576 bytes", strings.Repeat("x", putLimitBytes-2), WithBus("")},
	} {
		_, err := newEntry("s", "t", row.detail, []PutOption{row.option})
		if !strings.Contains(fmt.Sprint(err), row.want) || failureOf(err).OutcomeUnknown {
			t.Errorf("got %v, want %s", err, row.want)
		}
	}
}

func TestPutSendsItsOptions(t *testing.T) {
	s, at := new(server), time.Unix(7, 0)
	id, err := serve(t, s).Put(t.Context(), "shop", "ok", "{}",
		WithBus("b"), WithTime(at), WithResources("r"), WithOrderingKey("k"), WithClientToken("c"))
	want := &basculev1.PutEventsRequestEntry{
		Source: "shop", DetailType: "ok", Detail: "{}", EventBusName: "b", Time: timestamppb.New(at),
		Resources: []string{"r"}, OrderingKey: "k", ClientToken: "c",
	}
	if got := s.take()[0].(*basculev1.PutEventsRequest).Entries[0]; id != "shop" || !proto.Equal(got, want) {
		t.Errorf("got %s, %v, %v", id, err, got)
	}
}

func TestARefusedEntryIsAnError(t *testing.T) {
	client := serve(t, new(server))
	for code, unknown := range map[string]bool{"ENTRY_INVALID": false, "OUTCOME_UNKNOWN": true} {
		_, err := client.Put(t.Context(), "shop", code, "{}")
		if got := failureOf(err); got.Kind != KindRefused || got.Reason != code || got.OutcomeUnknown != unknown {
			t.Errorf("%s: got %+v", code, got)
		}
	}
}
