"""Pipes that boto3 has made carry messages from a queue to queues, buses and functions."""

import json

import pytest

from harness import eventually, policy, unique
from harness.pipes import TRUST
from harness.routing import Inbox


@pytest.fixture
def source(sqs):
    """A queue whose failed messages return after a second."""
    return Inbox(sqs, sqs.create_queue(QueueName=unique(), Attributes={"VisibilityTimeout": "1"})["QueueUrl"])


def send(queue, *bodies):
    entries = [{"Id": str(number), "MessageBody": json.dumps(body)} for number, body in enumerate(bodies)]
    return [it["MessageId"] for it in queue.sqs.send_message_batch(QueueUrl=queue.url, Entries=entries)["Successful"]]


def await_empty(queue):
    names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
    empty = dict.fromkeys(names, "0")
    eventually(lambda: queue.sqs.get_queue_attributes(QueueUrl=queue.url, AttributeNames=names)["Attributes"] == empty)


def reason(pipes, name):
    return pipes.describe_pipe(Name=name).get("StateReason", "")


def test_a_queue_gets_the_records_in_the_form_of_aws(sqs, pipes, new_pipe, source):
    target = Inbox(sqs)
    name = new_pipe(source.arn, target.arn)
    [message] = send(source, {"id": 1})
    [record] = target.bodies(1)
    expected = {"messageId": message, "body": '{"id": 1}', "eventSource": "aws:sqs", "eventSourceARN": source.arn}
    assert record.items() >= expected.items()
    await_empty(source)
    eventually(lambda: reason(pipes, name) == "")


def test_filters_choose_and_a_template_shapes(sqs, new_pipe, source):
    target, patterns = Inbox(sqs), ['{"body":{"id":[1]}}', '{"body":{"id":[{"numeric":[">",2]}]}}']
    name = new_pipe(
        source.arn,
        target.arn,
        SourceParameters={"FilterCriteria": {"Filters": [{"Pattern": it} for it in patterns]}},
        TargetParameters={"InputTemplate": '{"n": <$.body.id>, "pipe": <aws.pipes.pipe-name>}'},
    )
    send(source, {"id": 1}, {"id": 2}, {"id": 3}, "text")
    await_empty(source)
    assert sorted(target.bodies(2), key=str) == [{"n": 1, "pipe": name}, {"n": 3, "pipe": name}]


def test_a_stopped_pipe_delivers_once_it_is_started(sqs, pipes, new_pipe, source):
    target = Inbox(sqs)
    name = new_pipe(source.arn, target.arn, DesiredState="STOPPED")
    send(source, 1)
    assert reason(pipes, name) == "" and not target.poll()
    pipes.start_pipe(Name=name)
    assert target.bodies(1)[0]["body"] == "1"


def test_a_bus_gets_events(events, bus, inbox, new_pipe, source):
    fields = {"Source": "shop", "DetailType": "$.body.type", "Resources": ["$.eventSourceARN"], "Time": "$.body.at"}
    parameters = {"EventBridgeEventBusParameters": fields, "InputTemplate": '{"id": <$.body.id>}'}
    new_pipe(source.arn, events.describe_event_bus(Name=bus)["Arn"], TargetParameters=parameters)
    send(source, {"id": 1, "type": "Paid", "at": "2026-01-02T03:04:05Z"})
    [event] = inbox.bodies(1)
    expected = {"source": "shop", "detail-type": "Paid", "resources": [source.arn], "time": "2026-01-02T03:04:05Z"}
    assert event.items() >= (expected | {"detail": {"id": 1}}).items()


def test_only_the_records_that_a_function_names_come_again(functions, new_pipe, source):
    def handler(records):
        failed = [it for it in records if (it["body"], it["attributes"]["ApproximateReceiveCount"]) == ("2", "1")]
        return {"batchItemFailures": [{"itemIdentifier": it["messageId"]} for it in failed]}

    function = functions.add(handler)
    send(source, 1, 2, 3)
    batch = {"SqsQueueParameters": {"BatchSize": 3, "MaximumBatchingWindowInSeconds": 1}}
    new_pipe(source.arn, function, SourceParameters=batch)
    await_empty(source)
    calls = [(kind, sorted(it["body"] for it in records)) for kind, records in functions.calls_of(function)]
    assert calls == [("RequestResponse", ["1", "2", "3"]), ("RequestResponse", ["2"])]


@pytest.mark.parametrize("part", ["Target", "Enrichment"])
def test_the_error_of_a_function_is_named_and_loses_nothing(sqs, pipes, functions, new_pipe, source, part):
    def fail(_):
        raise RuntimeError("broken")

    function, target, handled = functions.add(fail), Inbox(sqs), []
    name = new_pipe(source.arn, target.arn, **{part: function})
    [message] = send(source, 1)
    problem = eventually(lambda: "ended with an error" in (found := reason(pipes, name)) and found)
    assert message in problem and ("enrichment" in problem) == (part == "Enrichment")
    assert pipes.describe_pipe(Name=name)["CurrentState"] == "RUNNING"
    functions.handlers[function] = lambda records: handled.extend(records) or []
    await_empty(source)
    assert [it["messageId"] for it in handled] == [message] and not target.poll()
    eventually(lambda: reason(pipes, name) == "")


def test_a_function_need_not_be_waited_for(functions, new_pipe, source):
    function = functions.add(None)
    parameters = {"LambdaFunctionParameters": {"InvocationType": "FIRE_AND_FORGET"}, "InputTemplate": "<$.body.word>"}
    new_pipe(source.arn, function, TargetParameters=parameters)
    send(source, {"word": "hello"})
    await_empty(source)
    assert functions.calls_of(function) == [("Event", ["hello"])]


def test_a_function_can_get_the_form_of_an_event_source_mapping(daemon, pipes, functions, new_pipe, source):
    function = functions.add(lambda _: None)
    name = new_pipe(source.arn, function, DesiredState="STOPPED", TargetParameters={"InputTemplate": "<$.body.n>"})
    daemon.bascule("pipe", "update", name, "--wrap-records")
    pipes.start_pipe(Name=name)
    send(source, {"n": 1})
    await_empty(source)
    assert functions.calls_of(function) == [("RequestResponse", {"Records": [1]})]


def test_the_answer_of_an_enrichment_replaces_the_records(sqs, functions, new_pipe, source):
    target, function = Inbox(sqs), functions.add(lambda items: [{"twice": it["n"] * 2} for it in items if it["n"] != 2])
    new_pipe(
        source.arn,
        target.arn,
        Enrichment=function,
        EnrichmentParameters={"InputTemplate": '{"n": <$.body.id>}'},
        TargetParameters={"InputTemplate": "<$.twice>"},
    )
    send(source, {"id": 1}, {"id": 2}, {"id": 3})
    await_empty(source)
    assert sorted(target.bodies(2)) == [2, 6]


def test_a_role_needs_the_rights_that_aws_documents(sqs, iam, pipes, new_pipe, source):
    target, role = Inbox(sqs), iam.create_role(RoleName=unique(), AssumeRolePolicyDocument=TRUST)["Role"]
    name = new_pipe(source.arn, target.arn, RoleArn=role["Arn"])
    send(source, 1)
    eventually(lambda: "sqs:ReceiveMessage" in reason(pipes, name))
    read = {"Action": ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes"], "Resource": source.arn}
    document = policy(read, {"Action": "sqs:SendMessage", "Resource": target.arn})
    iam.put_role_policy(RoleName=role["RoleName"], PolicyName="pipe", PolicyDocument=document)
    target.messages(1)
    await_empty(source)
