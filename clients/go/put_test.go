// This file tests how the results of a put's attempts are combined.

package bascule

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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
	again := p.record(response("", "NO_LEADER", "ENTRY_INVALID"))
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
		p.record(response("", "NO_LEADER", "ENTRY_INVALID"))
		if row.response != nil {
			row.failure = p.record(row.response)
		}
		result, err := p.finish(row.failure)
		var got []string
		for _, entry := range result.GetEntries() {
			got = append(got, entry.ErrorCode)
		}
		if !slices.Equal(got, []string{"", row.want, "ENTRY_INVALID"}) || result.FailedEntryCount != row.failed {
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

// In a reply, `ok` is a stored entry, `-` an empty result, `?` an unknown outcome, and any other word a reason.
func reply(words string, resolved bool) *basculev1.PutEventsResponse {
	result := response(strings.Split(strings.NewReplacer("-", "", "?", "OUTCOME_UNKNOWN").Replace(words), " ")...)
	result.Resolved = resolved
	for _, entry := range result.Entries {
		if entry.ErrorCode == "ok" {
			entry.EventId, entry.ErrorCode = "id", ""
		}
	}
	return result
}

func hasOutcomes(result *basculev1.PutEventsResponse, words string) bool {
	return slices.EqualFunc(result.GetEntries(), reply(words, false).Entries, func(a, b *basculev1.PutEventsResultEntry) bool {
		return a.EventId == b.EventId && a.ErrorCode == b.ErrorCode
	})
}

func TestResolvingDecidesWhatIsSentAgain(t *testing.T) {
	for _, row := range []struct {
		first, second string
		resolved      bool
		seconds       int
		again, want   string
	}{
		{"? ? ?", "ok ok ok", true, 0, "", "ok ok ok"},
		{"? ? ?", "ok - -", true, 0, "bc", "ok NO_LEADER NO_LEADER"},
		{"ok ? THROTTLED", "- - -", true, 0, "bc", "ok NO_LEADER THROTTLED"},
		{"ENTRY_INVALID ? THROTTLED", "- ok -", true, 0, "c", "ENTRY_INVALID ok THROTTLED"},
		{"DRAINING ? THROTTLED", "- - -", false, 0, "a", "DRAINING ? THROTTLED"},
		{"DRAINING ? THROTTLED", "- - -", true, 91, "a", "DRAINING ? THROTTLED"},
		{"DRAINING ? THROTTLED", "-", true, 0, "a", "DRAINING ? THROTTLED"},
		{"? DRAINING THROTTLED", "- - -", false, 0, "", "? DRAINING THROTTLED"},
	} {
		p := threeEntries()
		id := p.remaining().AttemptId
		refusal := p.record(reply(row.first, false))
		if got := p.remaining(); refusal == nil || got.AttemptId != id || !got.Resolve || !got.ValidateOnly || len(got.Entries) != 3 {
			t.Errorf("%v: asked %v, %v", row, got, refusal)
		}
		p.began = p.began.Add(-time.Duration(row.seconds) * time.Second)
		refusal = p.record(reply(row.second, row.resolved))
		rest, again := p.remaining(), ""
		for _, entry := range rest.Entries {
			again += entry.Source
		}
		if again != row.again || (refusal == nil) != (again == "") || rest.Resolve || rest.ValidateOnly || rest.AttemptId == id {
			t.Errorf("%v: sent %v, %v", row, rest, refusal)
		}
		if result, err := p.finish(refusal); !hasOutcomes(result, row.want) {
			t.Errorf("%v: got %v, %v", row, result, err)
		}
	}
}

func TestAFailureToResolveChangesNoResult(t *testing.T) {
	p, failure := threeEntries(), refused("DEADLINE_EXCEEDED", "no")
	p.record(reply("ok ? THROTTLED", false))
	p.recordFailure(failure)
	if result, err := p.finish(failure); !p.remaining().Resolve || !hasOutcomes(result, "ok ? THROTTLED") {
		t.Errorf("got %v, %v", result, err)
	}
}

func TestAResetIsResolved(t *testing.T) {
	for _, code := range []codes.Code{codes.Internal, codes.Unknown} {
		p, reset := threeEntries(), fromStatus("a", status.New(code, "reset"), nil)
		p.recordFailure(reset)
		if !mayRepeat(reset, afterResets) || !p.remaining().Resolve {
			t.Errorf("%v is not resolved", code)
		}
		if _, err := p.finish(&Error{Kind: KindUnreachable}); err != reset {
			t.Errorf("%v: got %v", code, err)
		}
	}
}
