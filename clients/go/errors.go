// This file has the client's error type, and turns gRPC statuses into it.

package bascule

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Kind says what kind of failure an [Error] is.
type Kind string

const (
	// KindContext means that the context, one of its files or an argument is unusable. Nothing was sent.
	KindContext Kind = "context"
	// KindRefused means that the server gave a reason.
	KindRefused Kind = "refused"
	// KindUnreachable means that no endpoint accepted a connection.
	KindUnreachable Kind = "unreachable"
	// KindDeadline means that there was no response in time, or that the caller cancelled the call.
	KindDeadline Kind = "deadline"
	// KindTransport means that the connection broke, or that the status has no reason.
	KindTransport Kind = "transport"
)

// never is the wait of an error for which the server forbade a retry.
const never = time.Duration(math.MaxInt64)

// Error is a failed call, or an unusable context. Act on Kind and Reason; the text can change.
type Error struct {
	Kind Kind
	// Reason is the server's reason, such as ACCESS_DENIED. It is empty unless Kind is KindRefused.
	Reason  string
	Message string
	// OutcomeUnknown says that the call may have taken effect.
	OutcomeUnknown bool
	// RetryAfter is how long the server asked to wait, or 0.
	RetryAfter time.Duration
	// RequestID is the id of the call in the server's logs, if it gave one.
	RequestID string

	code  codes.Code
	cause error
	// The request's field that the server refused, if it named one.
	field string
}

func (e *Error) Error() string {
	if e.Reason == "" {
		return e.Message
	}
	return fmt.Sprintf("%s (%s)", e.Message, e.Reason)
}

// Unwrap returns the gRPC status, or the error of the caller's context.Context if that has ended.
func (e *Error) Unwrap() error { return e.cause }

func refused(reason, message string) *Error {
	unknown := reason == "OUTCOME_UNKNOWN" || reason == "DEADLINE_EXCEEDED" || reason == "CANCELLED"
	return &Error{Kind: KindRefused, Reason: reason, Message: message, OutcomeUnknown: unknown}
}

// Some servers and proxies report a timeout as a cancellation.
func isTimeout(code codes.Code) bool { return code == codes.DeadlineExceeded || code == codes.Canceled }

// fromStatus describes the failure of a request that may have reached the endpoint.
func fromStatus(endpoint string, s *status.Status, trailers metadata.MD) *Error {
	var info *errdetails.ErrorInfo
	var retry *errdetails.RetryInfo
	var request *errdetails.RequestInfo
	for _, detail := range s.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			info = detail
		case *errdetails.RetryInfo:
			retry = detail
		case *errdetails.RequestInfo:
			request = detail
		}
	}
	e := &Error{Kind: KindTransport, OutcomeUnknown: true}
	switch {
	case info.GetDomain() == "bascule" && info.GetReason() != "":
		e = refused(info.GetReason(), s.Message())
		e.field = info.GetMetadata()["field"]
	case isTimeout(s.Code()):
		e.Kind, e.Message = KindDeadline, endpoint+" did not respond in time; the call may have taken effect"
	default:
		e.Message = fmt.Sprintf("the call to %s failed and may have taken effect: %s: %s", endpoint, s.Code(), s.Message())
	}
	e.code, e.cause, e.RequestID, e.RetryAfter = s.Code(), s.Err(), request.GetRequestId(), pushback(trailers)
	if e.Reason != "" && retry.GetRetryDelay() != nil && e.RetryAfter != never {
		e.RetryAfter = max(0, retry.GetRetryDelay().AsDuration())
	}
	return e
}

func pushback(trailers metadata.MD) time.Duration {
	values := trailers.Get("grpc-retry-pushback-ms")
	if len(values) == 0 {
		return 0
	}
	ms, err := strconv.ParseUint(values[0], 10, 32)
	if err != nil {
		// Under gRFC A6, a negative or non-numeric value forbids retrying.
		return never
	}
	return time.Duration(ms) * time.Millisecond
}
