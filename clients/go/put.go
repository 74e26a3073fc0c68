// This file puts events, and sends again only the entries that were not written. Each attempt has a random id. If its
// outcome is unknown, the next request asks the cluster what it has stored.

package bascule

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"slices"
	"time"

	basculev1 "example.com/bascule/v1"
)

// For how long after its start the cluster knows what an attempt has stored.
const resolveMax = 90 * time.Second

// PutEvents puts 1 to 10 events, and retries those that were not written. After a lost reply, it asks which those are.
//
// Check FailedEntryCount: the error is only for a failure that applies to all entries. An entry with the code
// OUTCOME_UNKNOWN or DEADLINE_EXCEEDED may have been written.
func (c *Client) PutEvents(ctx context.Context, request *basculev1.PutEventsRequest) (*basculev1.PutEventsResponse, error) {
	p := newPut(request)
	how := plan{repeat: afterResets, rounds: roundsMax, extended: &p.wasInDoubt}
	failure := c.run(ctx, how, func(ctx context.Context, a *attempt) *Error {
		response := new(basculev1.PutEventsResponse)
		if failure := a.invoke(ctx, basculev1.Events_PutEvents_FullMethodName, p.remaining(), response); failure != nil {
			p.recordFailure(failure)
			return failure
		}
		return p.record(response)
	})
	if p.lost != nil {
		// The caller may have given up while that attempt was being resolved.
		p.lost = withCause(p.lost, ctx)
	}
	return p.finish(failure)
}

// put collects the results of one put over its attempts.
type put struct {
	request  *basculev1.PutEventsRequest
	response *basculev1.PutEventsResponse
	// The indexes of the entries that are still to be sent.
	open []int
	// What record returned last. The results already describe it.
	entriesRefused *Error
	// The last attempt that could store events.
	attemptID string
	began     time.Time
	// Whether the next request only asks what that attempt has stored, and whether any request did.
	inDoubt, wasInDoubt bool
	// The failure of the last attempt whose outcome was unknown.
	lost *Error
}

func newPut(request *basculev1.PutEventsRequest) *put {
	results := make([]*basculev1.PutEventsResultEntry, len(request.GetEntries()))
	p := &put{request: request, response: &basculev1.PutEventsResponse{Entries: results}}
	for at := range results {
		p.open = append(p.open, at)
	}
	return p
}

// remaining is the request for the next attempt.
func (p *put) remaining() *basculev1.PutEventsRequest {
	if !p.inDoubt && !p.request.GetValidateOnly() {
		p.attemptID, p.began = "", time.Now()
		// Without an id, an unknown outcome stays unknown.
		random := make([]byte, 16)
		if _, err := rand.Read(random); err == nil {
			p.attemptID = hex.EncodeToString(random)
		}
	}
	request := &basculev1.PutEventsRequest{
		MinControlIndex: p.request.GetMinControlIndex(),
		RequestId:       p.request.GetRequestId(),
		AuthorizeAll:    p.request.GetAuthorizeAll(),
		ValidateOnly:    p.request.GetValidateOnly() || p.inDoubt,
		AttemptId:       p.attemptID,
		Resolve:         p.inDoubt,
	}
	for _, at := range p.open {
		request.Entries = append(request.Entries, p.request.Entries[at])
	}
	return request
}

// record takes the response to remaining, and returns an error if another attempt is due.
func (p *put) record(response *basculev1.PutEventsResponse) *Error {
	results := p.response.Entries
	resolved := response.Resolved && time.Since(p.began) < resolveMax
	for nth, at := range p.open {
		switch {
		case p.inDoubt && !(resolved && isUnknown(results[at])):
		case nth >= len(response.Entries):
			results[at] = &basculev1.PutEventsResultEntry{ErrorCode: "OUTCOME_UNKNOWN", ErrorMessage: "the response has too few entries"}
		case p.inDoubt && response.Entries[nth].EventId == "":
			results[at] = &basculev1.PutEventsResultEntry{ErrorCode: "NO_LEADER", ErrorMessage: "not stored: the attempt was interrupted"}
		default:
			results[at] = response.Entries[nth]
		}
	}
	p.response.ControlIndex = response.ControlIndex
	p.setDoubt(!p.inDoubt && slices.ContainsFunc(p.open, func(at int) bool { return isUnknown(results[at]) }))
	if p.inDoubt {
		return refused("OUTCOME_UNKNOWN", "the outcome of an entry is unknown")
	}
	// An entry that stays unknown may yet be stored, so later ones, which may share its key, must not overtake it.
	if first := slices.IndexFunc(p.open, func(at int) bool { return isUnknown(results[at]) }); first >= 0 {
		p.open = p.open[:first]
	}
	p.open = slices.DeleteFunc(p.open, func(at int) bool { return !slices.Contains(laterReasons, results[at].ErrorCode) })
	if len(p.open) == 0 {
		return nil
	}
	p.entriesRefused = refused(results[p.open[0]].ErrorCode, results[p.open[0]].ErrorMessage)
	return p.entriesRefused
}

// finish returns one result per entry, or the last attempt's failure if it applies to all of them.
func (p *put) finish(failure *Error) (*basculev1.PutEventsResponse, error) {
	if failure != nil && failure != p.entriesRefused && !p.inDoubt {
		if len(p.open) == len(p.response.Entries) {
			return nil, failure
		}
		p.failOpen(failure)
	}
	isKnown := func(result *basculev1.PutEventsResultEntry) bool { return !isUnknown(result) }
	if p.lost != nil && !slices.ContainsFunc(p.response.Entries, isKnown) {
		return nil, p.lost
	}
	for _, result := range p.response.Entries {
		if result.ErrorCode != "" {
			p.response.FailedEntryCount++
		}
	}
	return p.response, nil
}

// recordFailure takes the failure of the request from remaining.
func (p *put) recordFailure(failure *Error) {
	if failure.OutcomeUnknown && !p.inDoubt {
		p.failOpen(failure)
		p.lost = failure
		p.setDoubt(true)
	}
}

func (p *put) setDoubt(inDoubt bool) {
	p.inDoubt = inDoubt && !p.request.GetValidateOnly()
	p.wasInDoubt = p.wasInDoubt || p.inDoubt
}

func (p *put) failOpen(failure *Error) {
	reason := "OUTCOME_UNKNOWN"
	switch failure.Kind {
	case KindRefused:
		reason = failure.Reason
	case KindUnreachable:
		reason = "NO_LEADER"
	case KindDeadline:
		reason = "DEADLINE_EXCEEDED"
	}
	for _, at := range p.open {
		p.response.Entries[at] = &basculev1.PutEventsResultEntry{ErrorCode: reason, ErrorMessage: failure.Message}
	}
}

func isUnknown(result *basculev1.PutEventsResultEntry) bool {
	return refused(result.GetErrorCode(), "").OutcomeUnknown
}
