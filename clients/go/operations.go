// This file sends the operations of services.go, each with the retry rule that is safe for it.

package bascule

import (
	"context"
	"path"
	"regexp"
	"slices"
	"time"

	basculev1 "example.com/bascule/v1"
	"google.golang.org/grpc"
)

const longPollMax = 20 * time.Second

var readName = regexp.MustCompile(`^(Describe|Explain|Filter|Get|List|Lookup|Peek|Read|Search)[A-Z]`)

// A request_id does not make these safe to repeat. A test compares them with the comments in proto/.
var unprotected = []string{
	"AddQueuePermission", "CancelMessageMoveTask", "ChangeMessageVisibility", "DeleteMessage", "FailMessage",
	"ImportFindings", "PurgeDeadLetters", "PurgeQueue", "PutEvents", "PutLogEvents", "PutPartnerEvents",
	"RedriveDeadLetterQueue", "RedriveDeadLetters", "RemoveQueuePermission", "ResendEvent", "SendMessage",
	"StartMessageMoveTask", "TestTarget", "UnblockKey",
}

// A repeat of these could succeed without the secret that the first response had.
var returnSecretOnce = []string{"CreateAccessKey", "CreateJoinToken", "CreateWebhookSource", "IssueRegionLinkToken"}

// safeRepeat repeats an unknown outcome only for reads, and for changes of configuration that have a request id.
func safeRepeat(operation string, request any) Repeat {
	if change, ok := request.(interface{ GetRequestId() string }); ok {
		if change.GetRequestId() == "" || slices.Contains(unprotected, operation) || slices.Contains(returnSecretOnce, operation) {
			return IfRefused
		}
		return Freely
	}
	if _, isRead := request.(interface{ GetAllowStale() bool }); isRead || readName.MatchString(operation) {
		return Freely
	}
	return IfRefused
}

type operations struct{ client *Client }

func (o operations) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	how := plan{repeat: safeRepeat(path.Base(method), request), rounds: roundsMax}
	if method == basculev1.Queues_ReceiveMessage_FullMethodName {
		how.poll = longPollMax
	}
	return retrying{o.client, how}.Invoke(ctx, method, request, response, options...)
}

func (operations) NewStream(ctx context.Context, stream *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return retrying{}.NewStream(ctx, stream, method)
}
