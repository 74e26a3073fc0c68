// Puts an event, receives it from a queue and deletes it, with the AWS SDK for Go.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/url"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/eventbridge"
	eventtypes "github.com/aws/aws-sdk-go-v2/service/eventbridge/types"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	sqstypes "github.com/aws/aws-sdk-go-v2/service/sqs/types"
)

const (
	city   = "Zürich"
	policy = `{"Version": "2012-10-17", "Statement": {
		"Effect": "Allow", "Principal": {"Service": "events.amazonaws.com"}, "Action": "sqs:SendMessage",
		"Resource": %q, "Condition": {"ArnEquals": {"aws:SourceArn": %q}}}}`
)

var name = aws.String("sdk-go")

type clients struct {
	events *eventbridge.Client
	queues *sqs.Client
}

func main() {
	// The clients take their region, keys and CA from the environment. Without an endpoint they would call AWS.
	endpoint := os.Getenv("AWS_ENDPOINT_URL")
	if endpoint == "" {
		log.Fatal("AWS_ENDPOINT_URL is not set")
	}
	ctx := context.Background()
	settings := must(config.LoadDefaultConfig(ctx, config.WithBaseEndpoint(endpoint)))
	c := clients{eventbridge.NewFromConfig(settings), sqs.NewFromConfig(settings)}

	queue := must(c.queues.CreateQueue(ctx, &sqs.CreateQueueInput{QueueName: name})).QueueUrl
	expect(must(url.Parse(endpoint)).Host, must(url.Parse(*queue)).Host)
	c.route(ctx, queue)
	c.putAndReceive(ctx, queue)

	must(c.events.RemoveTargets(ctx, &eventbridge.RemoveTargetsInput{Rule: name, Ids: []string{"queue"}}))
	must(c.events.DeleteRule(ctx, &eventbridge.DeleteRuleInput{Name: name}))
	must(c.queues.DeleteQueue(ctx, &sqs.DeleteQueueInput{QueueUrl: queue}))
	_, err := c.events.DescribeRule(ctx, &eventbridge.DescribeRuleInput{Name: name})
	expectFailure[*eventtypes.ResourceNotFoundException](err)
	_, err = c.queues.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: name})
	expectFailure[*sqstypes.QueueDoesNotExist](err)
	fmt.Println("Go SDK: put, receive and delete passed")
}

func (c clients) route(ctx context.Context, queue *string) {
	wanted := []sqstypes.QueueAttributeName{sqstypes.QueueAttributeNameQueueArn}
	described := must(c.queues.GetQueueAttributes(ctx, &sqs.GetQueueAttributesInput{QueueUrl: queue, AttributeNames: wanted}))
	queueArn := described.Attributes["QueueArn"]
	pattern := fmt.Sprintf(`{"source": [%q]}`, *name)
	rule := must(c.events.PutRule(ctx, &eventbridge.PutRuleInput{Name: name, EventPattern: &pattern}))
	attributes := map[string]string{"Policy": fmt.Sprintf(policy, queueArn, *rule.RuleArn)}
	must(c.queues.SetQueueAttributes(ctx, &sqs.SetQueueAttributesInput{QueueUrl: queue, Attributes: attributes}))
	targets := []eventtypes.Target{{Id: aws.String("queue"), Arn: &queueArn}}
	expect(0, must(c.events.PutTargets(ctx, &eventbridge.PutTargetsInput{Rule: name, Targets: targets})).FailedEntryCount)
}

func (c clients) putAndReceive(ctx context.Context, queue *string) {
	detail, at := fmt.Sprintf(`{"city": %q}`, city), time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	entries := []eventtypes.PutEventsRequestEntry{{Source: name, DetailType: aws.String("Order"), Detail: &detail, Time: &at}}
	put := must(c.events.PutEvents(ctx, &eventbridge.PutEventsInput{Entries: entries}))
	expect(0, put.FailedEntryCount)

	var event struct {
		ID, Time string
		Detail   struct{ City string }
	}
	must(0, json.Unmarshal([]byte(c.receiveAndDelete(ctx, queue)), &event))
	expect(*put.Entries[0].EventId, event.ID)
	expect(at.Format(time.RFC3339), event.Time)
	expect(city, event.Detail.City)
	must(c.queues.SendMessage(ctx, &sqs.SendMessageInput{QueueUrl: queue, MessageBody: aws.String(city)}))
	expect(city, c.receiveAndDelete(ctx, queue))
	expect(0, len(must(c.queues.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{QueueUrl: queue, WaitTimeSeconds: 2})).Messages))
}

// The client verifies the MD5 digest of each message that it sends or receives.
func (c clients) receiveAndDelete(ctx context.Context, queue *string) string {
	request := &sqs.ReceiveMessageInput{QueueUrl: queue, WaitTimeSeconds: 20, VisibilityTimeout: 1}
	messages := must(c.queues.ReceiveMessage(ctx, request)).Messages
	expect(1, len(messages))
	must(c.queues.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: queue, ReceiptHandle: messages[0].ReceiptHandle}))
	return *messages[0].Body
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func expect[T comparable](expected, found T) {
	if expected != found {
		log.Panicf("expected %v, but found %v", expected, found)
	}
}

func expectFailure[E error](err error) {
	if expected, ok := errors.AsType[E](err); !ok {
		log.Panicf("expected %T, but found %v", expected, err)
	}
}
