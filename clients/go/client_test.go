// This file tests how the client names itself.

package bascule

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"

	basculev1 "example.com/bascule/v1"
	"google.golang.org/grpc/metadata"
)

// DescribeQueueStatus lists the caller as the only consumer.
func (s *server) DescribeQueueStatus(ctx context.Context, _ *basculev1.DescribeQueueStatusRequest) (*basculev1.DescribeQueueStatusResponse, error) {
	caller := &basculev1.QueueConsumer{UserAgent: strings.Join(metadata.ValueFromIncomingContext(ctx, "user-agent"), ",")}
	return &basculev1.DescribeQueueStatusResponse{Status: &basculev1.QueueStatus{Consumers: []*basculev1.QueueConsumer{caller}}}, nil
}

func TestTheUserAgentHasTheProjectsVersion(t *testing.T) {
	manifest, err := os.ReadFile("../../Cargo.toml")
	if err != nil {
		t.Fatal(err)
	}
	want := "bascule-go/" + string(regexp.MustCompile(`(?m)^version = "(.*)"$`).FindSubmatch(manifest)[1]) + " "
	found, err := serve(t, new(server)).Queues().DescribeQueueStatus(t.Context(), new(basculev1.DescribeQueueStatusRequest))
	if err != nil || !strings.HasPrefix(found.Status.Consumers[0].UserAgent, want) {
		t.Errorf("got %v, %v; userAgent in client.go must be %q", found, err, want)
	}
}
