// This file tests how the results of a put's attempts are combined.

package bascule

import (
	"slices"
	"testing"

	basculev1 "example.com/bascule/v1"
)

func response(codes ...string) *basculev1.PutEventsResponse {
	response := new(basculev1.PutEventsResponse)
	for _, code := range codes {
		response.Entries = append(response.Entries, &basculev1.PutEventsResultEntry{ErrorCode: code})
	}
	return response
}

func threeEntries() *put {
	entries := []*basculev1.PutEventsRequestEntry{{Source: "a"}, {Source: "b"}, {Source: "c"}}
	return newPut(&basculev1.PutEventsRequest{Entries: entries, MinControlIndex: 7})
}

func TestOnlyRefusedEntriesRemain(t *testing.T) {
	p := threeEntries()
	again := p.record(response("", "NO_LEADER", "OUTCOME_UNKNOWN"))
	if got := p.remaining(); again == nil || len(got.Entries) != 1 || got.Entries[0].Source != "b" || got.MinControlIndex != 7 {
		t.Errorf("got %v, %v", got, again)
	}
}

func TestALaterAttemptChangesOnlyItsEntries(t *testing.T) {
	for _, row := range []struct {
		response *basculev1.PutEventsResponse
		failure  *Error
		want     string
		failed   uint32
	}{
		{response(""), nil, "", 1},
		{response(), nil, "OUTCOME_UNKNOWN", 2},
		{response("THROTTLED"), nil, "THROTTLED", 2},
		{nil, refused("DRAINING", "no"), "DRAINING", 2},
		{nil, &Error{Kind: KindUnreachable}, "NO_LEADER", 2},
		{nil, &Error{Kind: KindDeadline}, "DEADLINE_EXCEEDED", 2},
		{nil, &Error{Kind: KindTransport}, "OUTCOME_UNKNOWN", 2},
	} {
		p := threeEntries()
		p.record(response("", "NO_LEADER", "OUTCOME_UNKNOWN"))
		if row.response != nil {
			row.failure = p.record(row.response)
		}
		result, err := p.finish(row.failure)
		var got []string
		for _, entry := range result.GetEntries() {
			got = append(got, entry.ErrorCode)
		}
		if !slices.Equal(got, []string{"", row.want, "OUTCOME_UNKNOWN"}) || result.FailedEntryCount != row.failed {
			t.Errorf("%v: got %v, %v", row, result, err)
		}
	}
}

func TestAnErrorForAllEntriesIsReturned(t *testing.T) {
	broken := &Error{Kind: KindTransport}
	if result, err := threeEntries().finish(broken); result != nil || err != broken {
		t.Errorf("got %v, %v", result, err)
	}
}
