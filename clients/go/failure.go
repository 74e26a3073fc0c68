// This file decides what a handler's failure means for its message, without I/O.

package bascule

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

// The server keeps only this many bytes of an error, so more characters are never of use.
const errorMaxChars = 1024

// RetryAfterError is the error that [RetryAfter] returns.
type RetryAfterError struct {
	// Delay is rounded up to seconds. Less than 0 counts as 0, and more than 12 hours as 12 hours.
	Delay time.Duration
	// Err is the reason. It may be nil.
	Err error
}

// RetryAfter returns an error with which a [Handler] makes its message come again after delay. The message keeps the
// text of reason as its last error. The error may be wrapped.
func RetryAfter(delay time.Duration, reason error) error { return &RetryAfterError{delay, reason} }

func (e *RetryAfterError) Error() string { return reasonText(e.Err, "the handler asked for a retry") }

// Unwrap returns the reason.
func (e *RetryAfterError) Unwrap() error { return e.Err }

func (e *RetryAfterError) decide(r *report) { r.delaySeconds = new(delaySeconds(e.Delay)) }

// GiveUpError is the error that [GiveUp] returns.
type GiveUpError struct {
	// Err is the reason. It may be nil.
	Err error
}

// GiveUp returns an error with which a [Handler] moves its message to the queue's dead-letter queue now. If the queue
// has none, the message comes again, and a warning is logged. The error may be wrapped.
func GiveUp(reason error) error { return &GiveUpError{reason} }

func (e *GiveUpError) Error() string { return reasonText(e.Err, "the handler gave up") }

// Unwrap returns the reason.
func (e *GiveUpError) Unwrap() error { return e.Err }

func (e *GiveUpError) decide(r *report) { r.giveUp = true }

// decision is an error that says what happens next. If a chain has several, the outermost one counts.
type decision interface {
	error
	decide(*report)
}

func reasonText(reason error, otherwise string) string {
	if reason == nil {
		return otherwise
	}
	// Unlike a call of Error, this survives a nil pointer in the interface.
	return fmt.Sprint(reason)
}

// Backoff sets the delay after a handler's ordinary failure; see [Client.ConsumeWithBackoff]. The delay is random,
// between half of and the whole of min(Max, Initial * 2^(ReceiveCount-1)). It is rounded up to seconds, and is at most
// 12 hours. The zero value has the defaults.
type Backoff struct {
	// Initial is the longest delay after the first receive: 1 second by default.
	Initial time.Duration
	// Max is the longest delay of all: 15 minutes by default.
	Max time.Duration
}

// delay takes a chance that is random, from 0 to 1.
func (b *Backoff) delay(receiveCount uint32, chance float64) time.Duration {
	// A float cannot wrap around, however often the message was received.
	doubled := float64(cmp.Or(b.Initial, time.Second)) * math.Exp2(float64(max(receiveCount, 1)-1))
	longest := min(doubled, float64(cmp.Or(b.Max, 15*time.Minute)))
	return time.Duration(math.Ceil(min(longest*(1+chance)/2, float64(visibilityMax))))
}

func delaySeconds(delay time.Duration) uint32 {
	return uint32((min(max(delay, 0), visibilityMax) + time.Second - 1) / time.Second)
}

// report is what the server is told about a failure.
type report struct {
	text string
	// If nil, the message comes again when its visibility timeout ends.
	delaySeconds *uint32
	giveUp       bool
}

// reportFor takes a backoff that may be nil, and a chance that is random, from 0 to 1.
func reportFor(err error, backoff *Backoff, receiveCount uint32, chance float64) report {
	r := report{text: fmt.Sprint(err)}
	if decided, ok := errors.AsType[decision](err); ok {
		decided.decide(&r)
		return r
	}
	// The types behind errors.New, errors.Join and fmt.Errorf say nothing about the failure.
	if kind := fmt.Sprintf("%T", err); !strings.HasPrefix(kind, "*errors.") && !strings.HasPrefix(kind, "*fmt.") {
		r.text = kind + ": " + r.text
	}
	if backoff != nil {
		r.delaySeconds = new(delaySeconds(backoff.delay(receiveCount, chance)))
	}
	return r
}

// errorText cuts text to errorMaxChars. It also replaces invalid UTF-8, which gRPC would refuse to send.
func errorText(text string) string {
	return strings.ToValidUTF8(fmt.Sprintf("%.*s", errorMaxChars, text), "\uFFFD")
}
