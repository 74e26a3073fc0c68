// This file tests the calls that a message makes for its receipt handle.

package bascule

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	basculev1 "example.com/bascule/v1"
	"google.golang.org/protobuf/proto"
)

func TestAMessageUsesItsHandle(t *testing.T) {
	s, ctx := new(server), t.Context()
	message := &Message{&basculev1.QueueMessage{ReceiptHandle: "h"}, receipts{serve(t, s), "q"}}
	err := errors.Join(message.Extend(ctx, 1001*time.Millisecond), message.Nack(ctx, 0), message.Ack(ctx))
	want := []proto.Message{
		&basculev1.ChangeMessageVisibilityRequest{QueueName: "q", ReceiptHandle: "h", VisibilityTimeout: 2},
		&basculev1.ChangeMessageVisibilityRequest{QueueName: "q", ReceiptHandle: "h"},
		&basculev1.DeleteMessageRequest{QueueName: "q", ReceiptHandles: []string{"h"}},
	}
	if got := s.take(); err != nil || !slices.EqualFunc(got, want, proto.Equal) {
		t.Errorf("got %v, %v", got, err)
	}
	if err := message.Nack(ctx, -time.Second); !strings.Contains(fmt.Sprint(err), "the delay must be 0 to 12 hours, but is -1s") {
		t.Error(err)
	}
}
