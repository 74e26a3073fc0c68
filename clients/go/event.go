// This file puts one event that is given as plain values.

package bascule

import (
	"context"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	basculev1 "example.com/bascule/v1"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// The server's limits: a put has at most this many entries, which together are smaller than putLimitBytes.
const (
	putMaxEntries = 10
	putLimitBytes = 1024 * 1024
	timeBytes     = 14
)

// PutOption sets an optional field of an event.
type PutOption func(*basculev1.PutEventsRequestEntry)

// WithBus puts the event on this bus, by name or ARN, and not on the default bus.
func WithBus(bus string) PutOption {
	return func(entry *basculev1.PutEventsRequestEntry) { entry.EventBusName = bus }
}

// WithTime says when the event happened. By default, and for the zero time, it is when the server accepts it.
func WithTime(at time.Time) PutOption {
	return func(entry *basculev1.PutEventsRequestEntry) {
		if !at.IsZero() {
			entry.Time = timestamppb.New(at)
		}
	}
}

// WithResources says what the event is about, mostly as ARNs.
func WithResources(resources ...string) PutOption {
	return func(entry *basculev1.PutEventsRequestEntry) { entry.Resources = append(entry.Resources, resources...) }
}

// WithOrderingKey makes ordered targets get the events with this key in order.
func WithOrderingKey(key string) PutOption {
	return func(entry *basculev1.PutEventsRequestEntry) { entry.OrderingKey = key }
}

// WithClientToken makes the bus store events with this token only once within its deduplication window.
func WithClientToken(token string) PutOption {
	return func(entry *basculev1.PutEventsRequestEntry) { entry.ClientToken = token }
}

// Put puts one event and returns its id. detail is a value that encoding/json turns into an object, or JSON text as a
// string, []byte or json.RawMessage.
//
// If the server refuses the event, the [*Error] has the entry's code as its Reason. The event may have been stored only
// if OutcomeUnknown is set.
func (c *Client) Put(ctx context.Context, source, detailType string, detail any, options ...PutOption) (string, error) {
	entry, err := newEntry(source, detailType, detail, options)
	if err != nil {
		return "", err
	}
	response, err := c.PutEvents(ctx, &basculev1.PutEventsRequest{Entries: []*basculev1.PutEventsRequestEntry{entry}})
	if err != nil {
		return "", err
	}
	if failure := entryFailure(response.Entries[0]); failure != nil {
		return "", withCause(failure, ctx)
	}
	return response.Entries[0].EventId, nil
}

func entryFailure(result *basculev1.PutEventsResultEntry) *Error {
	if result.ErrorCode == "" {
		return nil
	}
	return refused(result.ErrorCode, result.ErrorMessage)
}

// newEntry refuses what gRPC could not send, because its error would look like an unknown outcome.
func newEntry(source, detailType string, detail any, options []PutOption) (*basculev1.PutEventsRequestEntry, error) {
	text, err := jsonText("detail", detail)
	if err != nil {
		return nil, err
	}
	entry := &basculev1.PutEventsRequestEntry{Source: source, DetailType: detailType, Detail: text}
	for _, option := range options {
		option(entry)
	}
	size := len(entry.Source) + len(entry.DetailType) + len(entry.Detail)
	fields := [][2]string{
		{"source", entry.Source}, {"detail type", entry.DetailType}, {"bus", entry.EventBusName},
		{"ordering key", entry.OrderingKey}, {"client token", entry.ClientToken},
	}
	for _, resource := range entry.Resources {
		size += len(resource)
		fields = append(fields, [2]string{"resource", resource})
	}
	if at := slices.IndexFunc(fields, func(field [2]string) bool { return !utf8.ValidString(field[1]) }); at >= 0 {
		return nil, unusable("the "+fields[at][0], fmt.Sprintf("%.64q is not valid UTF-8", fields[at][1]))
	}
	if entry.Time != nil {
		if size += timeBytes; !entry.Time.IsValid() {
			return nil, unusable("the time", fmt.Sprintf("%v is not in the years 1 to 9999", entry.Time.AsTime()))
		}
	}
	if size >= putLimitBytes {
		return nil, unusable("the event", fmt.Sprintf("has %d bytes, but must have less than %d; shorten its detail", size, putLimitBytes))
	}
	return entry, nil
}
