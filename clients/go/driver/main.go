// Lets the conformance suite use the Go client. clients/conformance/README.md has the protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"example.com/bascule"
	basculev1 "example.com/bascule/v1"
)

type object = map[string]any

type request struct {
	Op, Queue         string
	Entries           []*basculev1.PutEventsRequestEntry
	Credits, Seconds  uint32
	Concurrency       uint32
	HandlerMs         int     `json:"handler_ms"`
	MaxExtensionMs    int     `json:"max_extension_ms"`
	DrainMs           int     `json:"drain_ms"`
	VisibilityTimeout *uint32 `json:"visibility_timeout"`
	WaitMs            int     `json:"wait_ms"`
	ReceiptHandle     string  `json:"receipt_handle"`
	Name, Body        string
	Reason            string
	DelayMs           int    `json:"delay_ms"`
	AtMs              *int64 `json:"at_ms"`
	Backoff           *struct {
		InitialMs int `json:"initial_ms"`
		MaxMs     int `json:"max_ms"`
	}
}

type driver struct {
	client       *bascule.Client
	subscription *bascule.Subscription
	received     map[string]*bascule.Message
	stop         context.CancelFunc
	consumed     chan error
	mutex        sync.Mutex
	handled      []object
}

func milliseconds(count int) time.Duration { return time.Duration(count) * time.Millisecond }

func fields(it *basculev1.QueueMessage) object {
	return object{
		"body": it.Body, "receipt_handle": it.ReceiptHandle, "receive_count": it.ReceiveCount,
		"event_id": it.EventId, "last_error": it.LastError,
	}
}

// firstOutcome is what the handler returns when it gets this body for the first time.
func firstOutcome(body string) error {
	var delayMs int
	if _, err := fmt.Sscanf(body, "retry %d", &delayMs); err == nil {
		return bascule.RetryAfter(milliseconds(delayMs), errors.New("the message asked for a retry"))
	}
	switch body {
	case "fail":
		return errors.New("the message asked for a failure")
	case "fail long":
		return errors.New(strings.Repeat("😀", 2000))
	case "give up":
		return bascule.GiveUp(errors.New("the message asked to give up"))
	}
	return nil
}

func (d *driver) consume(ctx context.Context, r request) {
	handler := func(_ context.Context, it *basculev1.QueueMessage) error {
		d.mutex.Lock()
		d.handled = append(d.handled, fields(it))
		d.mutex.Unlock()
		time.Sleep(milliseconds(r.HandlerMs))
		if it.ReceiveCount == 1 {
			return firstOutcome(it.Body)
		}
		return nil
	}
	options := bascule.ConsumeOptions{Concurrency: r.Concurrency, MaxExtension: milliseconds(r.MaxExtensionMs), DrainTimeout: milliseconds(r.DrainMs)}
	if r.Backoff == nil {
		d.consumed <- d.client.Consume(ctx, r.Queue, handler, options)
		return
	}
	backoff := bascule.Backoff{Initial: milliseconds(r.Backoff.InitialMs), Max: milliseconds(r.Backoff.MaxMs)}
	d.consumed <- d.client.ConsumeWithBackoff(ctx, r.Queue, handler, options, backoff)
}

func (d *driver) answer(ctx context.Context, r request) (object, error) {
	switch r.Op {
	case "put":
		put, err := d.client.PutEvents(ctx, &basculev1.PutEventsRequest{Entries: r.Entries})
		entries := []object{}
		for _, it := range put.GetEntries() {
			entries = append(entries, object{"event_id": it.EventId, "error_code": it.ErrorCode, "error_message": it.ErrorMessage})
		}
		return object{"failed_entry_count": put.GetFailedEntryCount(), "entries": entries}, err
	case "describe_queue":
		queues := basculev1.NewQueuesClient(d.client.Conn(bascule.Freely))
		found, err := queues.DescribeQueue(ctx, &basculev1.DescribeQueueRequest{QueueName: r.Queue})
		return object{"arn": found.GetQueue().GetArn()}, err
	case "subscribe":
		var err error
		options := bascule.SubscribeOptions{Credits: r.Credits, VisibilityTimeout: r.VisibilityTimeout}
		d.subscription, err = d.client.Subscribe(ctx, r.Queue, options)
		return object{}, err
	case "receive":
		ctx, cancel := context.WithTimeout(ctx, milliseconds(r.WaitMs))
		defer cancel()
		it, err := d.subscription.Next(ctx)
		if err == context.DeadlineExceeded {
			return object{"message": nil}, nil
		} else if err != nil {
			return nil, err
		}
		d.received[it.ReceiptHandle] = it
		return object{"message": fields(it.QueueMessage)}, nil
	case "consume":
		ctx, d.stop = context.WithCancel(ctx)
		d.consumed, d.handled = make(chan error, 1), []object{}
		go d.consume(ctx, r)
		return object{}, nil
	case "handled":
		d.mutex.Lock()
		defer d.mutex.Unlock()
		return object{"messages": d.handled}, nil
	case "stop":
		d.stop()
		return object{}, <-d.consumed
	case "join":
		return object{}, <-d.consumed
	case "ack":
		return settled(d.subscription.Ack(ctx, r.ReceiptHandle))
	case "nack":
		return settled(d.subscription.Nack(ctx, r.ReceiptHandle, r.Seconds))
	case "extend":
		return settled(d.subscription.Extend(ctx, r.ReceiptHandle, r.Seconds))
	case "retry_after":
		return settled(d.received[r.ReceiptHandle].RetryAfter(ctx, milliseconds(r.DelayMs), errors.New(r.Reason)))
	case "give_up":
		return settled(d.received[r.ReceiptHandle].GiveUp(ctx, errors.New(r.Reason)))
	case "remind":
		if r.AtMs != nil {
			return object{}, d.client.Remind(ctx, r.Queue, r.Name, time.UnixMilli(*r.AtMs), r.Body)
		}
		return object{}, d.client.Remind(ctx, r.Queue, r.Name, milliseconds(r.DelayMs), r.Body)
	case "cancel_reminder":
		existed, err := d.client.CancelReminder(ctx, r.Queue, r.Name)
		return object{"existed": existed}, err
	case "close":
		d.subscription.Close()
		return object{}, nil
	}
	return nil, errors.New("unknown op: " + r.Op)
}

func settled(err error) (object, error) {
	if e, ok := errors.AsType[*bascule.Error](err); ok && strings.HasPrefix(e.Reason, "RECEIPT_HANDLE_") {
		return object{"error_code": e.Reason}, nil
	}
	return object{"error_code": ""}, err
}

func reply(answer object, err error) {
	if e, ok := errors.AsType[*bascule.Error](err); ok {
		answer = object{"error": object{"kind": e.Kind, "reason": e.Reason, "message": e.Error(), "outcome_unknown": e.OutcomeUnknown}}
	} else if err != nil {
		log.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(answer); err != nil {
		log.Fatal(err)
	}
}

func connect(file, attemptMs, callMs string) (*bascule.Client, error) {
	attempt, attemptErr := time.ParseDuration(attemptMs + "ms")
	call, callErr := time.ParseDuration(callMs + "ms")
	cluster, err := bascule.LoadContext(file)
	if err = errors.Join(attemptErr, callErr, err); err != nil {
		return nil, err
	}
	return bascule.NewClient(cluster, bascule.Options{AttemptTimeout: attempt, CallTimeout: call})
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: driver CONTEXT_FILE ATTEMPT_MS CALL_MS")
	}
	client, err := connect(os.Args[1], os.Args[2], os.Args[3])
	reply(object{}, err)
	if err != nil {
		return
	}
	defer client.Close()
	d := driver{client: client, received: map[string]*bascule.Message{}}
	for requests := json.NewDecoder(os.Stdin); ; {
		var r request
		if err := requests.Decode(&r); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		reply(d.answer(context.Background(), r))
	}
}
