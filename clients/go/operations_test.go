// This file compares the named operations and their retry rules with the API's definition.

package bascule

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"testing"

	basculev1 "example.com/bascule/v1"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// unaryOperations leaves out Receiver, which targets implement.
func unaryOperations(t *testing.T) (all []protoreflect.MethodDescriptor) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for at := range file.Services().Len() {
			service := file.Services().Get(at)
			for nth := range service.Methods().Len() {
				method := service.Methods().Get(nth)
				isOurs := regexp.MustCompile(`^bascule\.`).MatchString(string(service.FullName())) && service.Name() != "Receiver"
				if isOurs && !method.IsStreamingClient() && !method.IsStreamingServer() {
					all = append(all, method)
				}
			}
		}
	}
	if len(all) < 300 {
		t.Fatalf("found only %d operations", len(all))
	}
	return all
}

func TestEveryOperationHasAnAccessor(t *testing.T) {
	for _, method := range unaryOperations(t) {
		accessor, ok := reflect.TypeFor[*Client]().MethodByName(string(method.Parent().Name()))
		if ok {
			_, ok = accessor.Type.Out(0).MethodByName(string(method.Name()))
		}
		if !ok {
			t.Errorf("services.go has no accessor for %s", method.FullName())
		}
	}
}

func TestARequestIDProtectsOnlyWhereTheAPISaysSo(t *testing.T) {
	promise := regexp.MustCompile(`^  // (Optional idempotency key|Idempotency key|Makes the call idempotent)`)
	for _, method := range unaryOperations(t) {
		field := method.Input().Fields().ByName("request_id")
		if field == nil {
			continue
		}
		source, err := os.ReadFile("../../proto/" + method.Input().ParentFile().Path())
		if err != nil {
			t.Fatal(err)
		}
		name := string(method.Name())
		comment := regexp.MustCompile(`\nmessage ` + string(method.Input().Name()) + ` \{(?s:.*?)((?:  //.*\n)*)  string request_id`).FindSubmatch(source)[1]
		kind, _ := protoregistry.GlobalTypes.FindMessageByName(method.Input().FullName())
		request := kind.New()
		without := safeRepeat(name, request.Interface())
		request.Set(field, protoreflect.ValueOfString("id"))
		// Only an id with the prefix "once-" protects StartMessageMoveTask.
		want := promise.Match(comment) && !slices.Contains(returnSecretOnce, name) && name != "StartMessageMoveTask"
		if without != IfRefused || (safeRepeat(name, request.Interface()) == Freely) != want {
			t.Errorf("%s has the wrong rule; its request_id says: %s", name, comment)
		}
	}
}

func TestASecretThatIsReturnedOnceIsNotAskedForAgain(t *testing.T) {
	if got := safeRepeat("CreateWebhookSource", &basculev1.CreateWebhookSourceRequest{RequestId: "id"}); got != IfRefused {
		t.Errorf("got %v", got)
	}
}

func TestOnlyReadsAreRepeatedWithoutAnID(t *testing.T) {
	for _, row := range []struct {
		name    string
		request any
		want    Repeat
	}{
		{"GetEvent", new(basculev1.GetEventRequest), Freely},
		{"CheckEvent", new(basculev1.CheckEventRequest), Freely},
		{"PeekMessages", new(basculev1.PeekMessagesRequest), Freely},
		{"DescribeQueueStatus", new(basculev1.DescribeQueueStatusRequest), Freely},
		{"GetMetricTotals", new(basculev1.GetMetricTotalsRequest), Freely},
		{"FailMessage", new(basculev1.FailMessageRequest), IfRefused},
		{"ReceiveMessage", new(basculev1.ReceiveMessageRequest), IfRefused},
		{"Listen", nil, IfRefused},
	} {
		if got := safeRepeat(row.name, row.request); got != row.want {
			t.Errorf("%s: got %v", row.name, got)
		}
	}
}

func TestANamedOperationFollowsItsRule(t *testing.T) {
	s := new(server)
	queues := serve(t, s).Queues()
	for _, id := range []string{"", "id"} {
		_, err := queues.CreateQueue(t.Context(), &basculev1.CreateQueueRequest{RequestId: id})
		if attempts := len(s.take()); !failureOf(err).OutcomeUnknown || (attempts > 1) != (id != "") {
			t.Errorf("%q: got %d attempts, %v", id, attempts, err)
		}
	}
}
