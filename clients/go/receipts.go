// This file deletes received messages, changes their visibility and reports their failures.
// A receipt handle is valid on every node.

package bascule

import (
	"context"
	"log/slog"

	"google.golang.org/grpc/codes"

	basculev1 "example.com/bascule/v1"
)

// receipts makes the calls for the receipt handles of one queue.
type receipts struct {
	client *Client
	queue  string
}

func (r receipts) delete(ctx context.Context, handles ...string) *Error {
	request := &basculev1.DeleteMessageRequest{QueueName: r.queue, ReceiptHandles: handles}
	return r.client.run(ctx, settling, func(ctx context.Context, a *attempt) *Error {
		response := new(basculev1.DeleteMessageResponse)
		failure := a.invoke(ctx, basculev1.Queues_DeleteMessage_FullMethodName, request, response)
		for _, result := range response.Results {
			// Deleting twice is harmless, so one transient failure repeats the whole request.
			if result.ErrorCode != "" && (failure == nil || !mayRepeat(failure, Freely)) {
				failure = refused(result.ErrorCode, result.ErrorMessage)
			}
		}
		return failure
	})
}

func (r receipts) change(ctx context.Context, handle string, seconds uint32, unread bool) *Error {
	request := &basculev1.ChangeMessageVisibilityRequest{QueueName: r.queue, ReceiptHandle: handle, VisibilityTimeout: seconds, Unread: unread}
	how := settling
	if unread {
		// The next consumer of an unread message gets the same receipt, so a repeat could take the message from it.
		how = plan{repeat: IfRefused, rounds: untilDeadline}
	}
	return r.client.run(ctx, how, func(ctx context.Context, a *attempt) *Error {
		response := new(basculev1.ChangeMessageVisibilityResponse)
		return a.invoke(ctx, basculev1.Queues_ChangeMessageVisibility_FullMethodName, request, response)
	})
}

// fail reports a failure. A repeat is harmless, because the handle is stale once the message has moved or come again.
func (r receipts) fail(ctx context.Context, message *basculev1.QueueMessage, what report) *Error {
	request := &basculev1.FailMessageRequest{
		QueueName: r.queue, ReceiptHandle: message.ReceiptHandle,
		Error: errorText(what.text), RetryDelaySeconds: what.delaySeconds, GiveUp: what.giveUp,
	}
	response := new(basculev1.FailMessageResponse)
	failure := r.client.run(ctx, settling, func(ctx context.Context, a *attempt) *Error {
		return a.invoke(ctx, basculev1.Queues_FailMessage_FullMethodName, request, response)
	})
	for _, warning := range response.Warnings {
		slog.Warn("bascule: "+warning.WarningMessage, "queue", r.queue, "message", message.MessageId)
	}
	if failure == nil || failure.code != codes.Unimplemented {
		return failure
	}
	// The next failure is offered again, since the server may be upgraded while this client runs.
	r.client.warnOfOldServer.Do(func() {
		slog.Warn("bascule: the server has no FailMessage, so errors are not recorded and giving up is not possible; upgrade it to 0.5.0")
	})
	if what.delaySeconds == nil {
		return nil
	}
	return r.change(ctx, message.ReceiptHandle, *what.delaySeconds, false)
}
