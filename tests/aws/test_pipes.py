"""The operations of Pipes: what is stored, what an update keeps, and what is refused."""

import json

import pytest

from harness import eventually, refused, unique
from harness.pipes import FUNCTION_ACCOUNT
from harness.routing import Cli, Inbox

INVALID, MISSING = "ValidationException", "NotFoundException"
FILTERS = {"FilterCriteria": {"Filters": [{"Pattern": '{"body":{"id":[1]}}'}]}}
BATCH = {"BatchSize": 5, "MaximumBatchingWindowInSeconds": 2}
NO_BATCH = {"MaximumBatchingWindowInSeconds": 0}
HTTP = {"PathParameterValues": ["$.messageId"], "HeaderParameters": {"a": "b"}, "QueryStringParameters": {"c": "d"}}
EVENT = {"Source": "shop", "DetailType": "$.body.type", "Resources": ["$.eventSourceARN"], "Time": "$.body.time"}
# Pipes from brokers stay stopped, so nothing connects.
KAFKA, RABBITMQ = "smk://127.0.0.1:9092", "amqp://127.0.0.1:5671"
SECRET = "arn:aws:secretsmanager:us-east-1:000000000000:secret:login-AbCdEf"


def in_aws(service, resource):
    return f"arn:aws:{service}:us-east-1:{FUNCTION_ACCOUNT}:{resource}"


def as_secret(connection):
    return connection.replace(":events:", ":secretsmanager:").replace(":connection/", ":secret:events!connection/")


def settings(pipes, name):
    """Returns all that DescribePipe says, except what changes by itself."""
    described = pipes.describe_pipe(Name=name)
    return {key: described[key] for key in described.keys() - {"ResponseMetadata", "LastModifiedTime", "StateReason"}}


@pytest.fixture(scope="module")
def queues(sqs):
    return Inbox(sqs).arn, Inbox(sqs).arn


@pytest.fixture(scope="module")
def connection(events):
    name, login = unique(), {"BasicAuthParameters": {"Username": "u", "Password": "p"}}
    yield events.create_connection(Name=name, AuthorizationType="BASIC", AuthParameters=login)["ConnectionArn"]
    events.delete_connection(Name=name)


@pytest.fixture(scope="module")
def targets(events, sqs, connection, functions):
    """An ARN for each block of TargetParameters."""
    name, fifo = unique(), sqs.create_queue(QueueName=f"{unique()}.fifo", Attributes={"FifoQueue": "true"})
    address = {"InvocationEndpoint": "https://127.0.0.1:1/*", "HttpMethod": "POST"}
    destination = events.create_api_destination(Name=name, ConnectionArn=connection, **address)
    yield {
        "HttpParameters": destination["ApiDestinationArn"],
        "EventBridgeEventBusParameters": events.describe_event_bus()["Arn"],
        "SqsQueueParameters": Inbox(sqs, fifo["QueueUrl"]).arn,
        "KinesisStreamParameters": in_aws("kinesis", "stream/s"),
        "LambdaFunctionParameters": in_aws("lambda", "function:f"),
        "StepFunctionStateMachineParameters": in_aws("states", "stateMachine:m"),
    }
    events.delete_api_destination(Name=name)


@pytest.mark.parametrize("client", ["boto3", "cli"])
def test_the_life_of_a_pipe(daemon, pipes, pipe_role, queues, client):
    api, name = pipes if client == "boto3" else Cli(daemon, "pipes"), unique()
    arn = f"arn:aws:pipes:{daemon.region}:{daemon.account}:pipe/{name}"
    given = {"Name": name, "Source": queues[0], "Target": queues[1], "RoleArn": pipe_role}
    given |= {"Description": "first", "Tags": {"a": "1"}}

    def states(response):
        assert (response["Name"], response["Arn"]) == (name, arn)
        return response["DesiredState"], response["CurrentState"]

    assert states(api.create_pipe(**given)) == ("RUNNING", "RUNNING")
    with refused("ConflictException", name, 409):
        pipes.create_pipe(**given)
    assert api.describe_pipe(Name=name).items() >= given.items()
    for _ in range(2):
        assert states(api.stop_pipe(Name=name)) == ("STOPPED", "STOPPED")
    assert states(api.update_pipe(Name=name, RoleArn=pipe_role, Description="")) == ("STOPPED", "STOPPED")
    assert states(api.start_pipe(Name=name)) == ("RUNNING", "RUNNING")
    assert "Description" not in api.describe_pipe(Name=name)
    [listed] = api.list_pipes(NamePrefix=name)["Pipes"]
    assert (listed["Source"], listed["Target"]) == queues

    api.tag_resource(resourceArn=arn, tags={"b": "2", "c d": ""})
    api.untag_resource(resourceArn=arn, tagKeys=["a", "b"])
    assert api.list_tags_for_resource(resourceArn=arn)["tags"] == {"c d": ""}

    assert states(api.delete_pipe(Name=name)) == ("DELETED", "DELETING")
    for call in (pipes.describe_pipe, pipes.start_pipe, pipes.stop_pipe, pipes.delete_pipe):
        with refused(MISSING, name, 404):
            call(Name=name)
    with refused(MISSING):
        pipes.update_pipe(Name=name, RoleArn=pipe_role)
    with refused(MISSING):
        pipes.list_tags_for_resource(resourceArn=arn)


BLOCKS = {
    "HttpParameters": HTTP,
    "EventBridgeEventBusParameters": EVENT,
    "SqsQueueParameters": {"MessageGroupId": "$.body.key", "MessageDeduplicationId": "$.messageId"},
    "KinesisStreamParameters": {"PartitionKey": "$.body.key"},
    "LambdaFunctionParameters": {"InvocationType": "REQUEST_RESPONSE"},
    "StepFunctionStateMachineParameters": {"InvocationType": "FIRE_AND_FORGET"},
}


@pytest.mark.parametrize("block", BLOCKS)
def test_the_parameters_of_a_target_stay_until_the_target_is_of_another_kind(
    pipes, new_pipe, pipe_role, queues, targets, block
):
    given = {"InputTemplate": '{"id":<$.body.id>}', block: BLOCKS[block]}
    name = new_pipe(queues[0], targets[block], TargetParameters=given, DesiredState="STOPPED")

    def after(**members):
        pipes.update_pipe(Name=name, RoleArn=pipe_role, **members)
        return pipes.describe_pipe(Name=name).get("TargetParameters")

    assert after() == after(Target=targets[block]) == given
    assert after(TargetParameters={"InputTemplate": ""}) == {block: BLOCKS[block]}
    # A standard queue has groups too.
    kept = {block: {"MessageGroupId": "$.body.key"}} if block == "SqsQueueParameters" else None
    assert after(Target=queues[1]) == kept
    assert after(Target=targets[block], TargetParameters=given) == given
    assert after(TargetParameters={block: BLOCKS[block]}) == given


def test_an_update_replaces_the_blocks_that_it_has(pipes, new_pipe, pipe_role, queues, targets):
    bus, webhook = targets["EventBridgeEventBusParameters"], targets["HttpParameters"]
    given = {
        "DesiredState": "STOPPED",
        "SourceParameters": FILTERS | {"SqsQueueParameters": BATCH},
        "Enrichment": webhook,
        "EnrichmentParameters": {"InputTemplate": "<$.body>", "HttpParameters": HTTP},
        "TargetParameters": {"EventBridgeEventBusParameters": EVENT},
    }
    off = {"LogConfiguration": {"Level": "OFF", "IncludeExecutionData": []}, "KmsKeyIdentifier": ""}
    name = new_pipe(queues[0], bus, **given, **off)
    first = expected = settings(pipes, name)
    assert first.items() >= given.items()
    other_event = {"TargetParameters": {"EventBridgeEventBusParameters": {"Source": "bank"}}}
    for update, changed in [
        (off | {"SourceParameters": {}, "EnrichmentParameters": {}, "TargetParameters": {}}, {}),
        (
            {"SourceParameters": {"SqsQueueParameters": {"BatchSize": 7}}},
            {"SourceParameters": FILTERS | {"SqsQueueParameters": NO_BATCH | {"BatchSize": 7}}},
        ),
        (
            {"SourceParameters": {"FilterCriteria": {}, "SqsQueueParameters": {}}},
            {"SourceParameters": {"SqsQueueParameters": NO_BATCH}},
        ),
        (other_event, other_event),
        ({"Enrichment": ""}, {"Enrichment": None, "EnrichmentParameters": None}),
        (given, first),
    ]:
        pipes.update_pipe(Name=name, RoleArn=pipe_role, **update)
        expected = {key: value for key, value in (expected | changed).items() if value}
        assert settings(pipes, name) == expected, update


@pytest.mark.parametrize("login", ["BasicAuth", "SaslScram256Auth", "SaslScram512Auth", "ClientCertificateTlsAuth"])
def test_kafka_logs_in_with_a_connection(pipes, new_pipe, pipe_role, queues, connection, login):
    fixed = {"TopicName": "t", "ConsumerGroupID": "g", "StartingPosition": "LATEST"}
    fixed["AdditionalBootstrapServers"] = ["127.0.0.1:9093"]
    own, block = {"Credentials": {login: as_secret(connection)}}, "SelfManagedKafkaParameters"
    name = new_pipe(KAFKA, queues[1], SourceParameters={block: fixed | own | BATCH}, DesiredState="STOPPED")
    assert pipes.describe_pipe(Name=name)["SourceParameters"] == {block: fixed | own | BATCH}
    other = {"Credentials": {"BasicAuth": as_secret(connection)}}
    for update, expected in [({"Vpc": {}}, own | NO_BATCH), (other | BATCH, other | BATCH), (own, own | NO_BATCH)]:
        pipes.update_pipe(Name=name, RoleArn=pipe_role, SourceParameters={block: update})
        assert pipes.describe_pipe(Name=name)["SourceParameters"] == {block: fixed | expected}


def test_rabbitmq_logs_in_with_a_connection(daemon, events, pipes, new_pipe, pipe_role, queues):
    connection = daemon.bascule("connection", "create", own := unique(), "--no-login")["ConnectionArn"]
    fixed, login = {"QueueName": "q", "VirtualHost": "shop"}, {"Credentials": {"BasicAuth": connection}}
    block = "RabbitMQBrokerParameters"
    name = new_pipe(RABBITMQ, queues[1], SourceParameters={block: fixed | login | BATCH}, DesiredState="STOPPED")
    changed = {"BatchSize": 9, "MaximumBatchingWindowInSeconds": 1}
    pipes.update_pipe(Name=name, RoleArn=pipe_role, SourceParameters={block: login | changed})
    shown = {"Credentials": {"BasicAuth": as_secret(connection)}}
    assert pipes.describe_pipe(Name=name)["SourceParameters"] == {block: fixed | shown | changed}
    with refused(INVALID, f"used by pipe `{name}`"):
        events.delete_connection(Name=own)
    pipes.delete_pipe(Name=name)
    events.delete_connection(Name=own)


@pytest.mark.parametrize(
    "flags",
    [
        "--source postgres://127.0.0.1:1/shop --table shop.outbox --additional-address 127.0.0.1:2",
        "--source nats://127.0.0.1:1 --stream s --consumer c --tls-first",
        "--source kafka://127.0.0.1:1 --topic t --plaintext",
    ],
)
def test_a_pipe_from_grpc_keeps_what_aws_cannot_say(daemon, pipes, pipe_role, queues, connection, flags):
    name, own = unique(), "--desired-state stopped --batch-size 7 --max-concurrency 3 --maximum-retry-attempts 4"
    arns = ["--connection-arn", connection, "--role-arn", pipe_role, "--dead-letter-queue-arn", queues[0]]
    daemon.bascule("pipe", "create", name, "--target", queues[1], *arns, *f"{flags} {own}".split())

    def stored():
        return daemon.bascule("pipe", "describe", name) | {"LastModifiedTime": None}

    before, described = stored(), pipes.describe_pipe(Name=name)
    assert described["Source"] == pipes.list_pipes(NamePrefix=name)["Pipes"][0]["Source"] == flags.split()[1]
    filters = {"FilterCriteria": {"Filters": [{"Pattern": '{"eventSource":[{"exists":true}]}'}]}}
    pipes.update_pipe(Name=name, RoleArn=pipe_role, Target=queues[1], SourceParameters=filters)
    assert pipes.describe_pipe(Name=name)["SourceParameters"].items() >= filters.items()
    pipes.start_pipe(Name=name)
    eventually(lambda: "nothing listens" in pipes.describe_pipe(Name=name).get("StateReason", ""))
    pipes.stop_pipe(Name=name)
    assert stored() == before | filters
    pipes.delete_pipe(Name=name)


def kafka(**members):
    return {"SourceParameters": {"SelfManagedKafkaParameters": members}}


LOGIN = {"Credentials": {"BasicAuth": SECRET}}
LOG_GROUP = {"CloudwatchLogsLogDestination": {"LogGroupArn": in_aws("logs", "log-group:g")}}
UNSUPPORTED = {
    "KmsKeyIdentifier": {"KmsKeyIdentifier": "alias/key"},
    "LogConfiguration": {"LogConfiguration": {"Level": "ERROR"} | LOG_GROUP},
    "CloudwatchLogsLogDestination": {"LogConfiguration": {"Level": "OFF"} | LOG_GROUP},
    "FirehoseLogDestination": {"LogConfiguration": {"Level": "OFF", "FirehoseLogDestination": {}}},
    "S3LogDestination": {"LogConfiguration": {"Level": "OFF", "S3LogDestination": {}}},
    "Vpc": kafka(Vpc={"Subnets": ["subnet-1"]}),
    "ServerRootCaCertificate": kafka(ServerRootCaCertificate=SECRET),
    "EndpointId": {"TargetParameters": {"EventBridgeEventBusParameters": {"EndpointId": "a.b"}}},
}
for source in ["KinesisStream", "DynamoDBStream", "ActiveMQBroker", "ManagedStreamingKafka"]:
    UNSUPPORTED[f"{source}Parameters"] = {"SourceParameters": {f"{source}Parameters": {"BatchSize": 1}}}
for target in ["EcsTask", "BatchJob", "RedshiftData", "SageMakerPipeline", "CloudWatchLogs", "Timestream"]:
    UNSUPPORTED[f"{target}Parameters"] = {"TargetParameters": {f"{target}Parameters": {}}}


@pytest.mark.parametrize("member", UNSUPPORTED)
def test_what_is_not_supported_is_refused_by_name(daemon, pipe_role, queues, targets, member):
    pipes, bus = daemon.client("pipes", parameter_validation=False), targets["EventBridgeEventBusParameters"]
    request = {"Name": unique(), "RoleArn": pipe_role, "Target": bus} | UNSUPPORTED[member]
    source = KAFKA if "SelfManagedKafka" in str(request) else queues[0]
    with refused(INVALID, f"{member} is not supported", 400):
        pipes.create_pipe(Source=source, **request)
    with refused(INVALID, f"{member} is not supported", 400):
        pipes.update_pipe(**request)


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ({"Source": in_aws("kinesis", "stream/s")}, "Kinesis streams are not supported"),
        ({"Source": in_aws("dynamodb", "table/t/stream/2026")}, "DynamoDB streams are not supported"),
        ({"Source": in_aws("kafka", "cluster/c/1")}, "kafka://HOST:PORT"),
        ({"Source": in_aws("mq", "broker:b:1")}, "ActiveMQ is not supported"),
        ({"Source": "postgres://127.0.0.1:5432/shop"}, "bascule pipe create"),
        ({"Source": KAFKA}, "SelfManagedKafkaParameters is required"),
        ({"Source": KAFKA} | kafka(TopicName="t"), "the ARN of a connection"),
        ({"Source": KAFKA} | kafka(TopicName="t", **LOGIN), "in place of a secret"),
        (kafka(TopicName="t"), "Use SqsQueueParameters"),
        ({"SourceParameters": kafka(TopicName="t")["SourceParameters"] | {"SqsQueueParameters": {}}}, "one source"),
        ({"SourceParameters": {"FilterCriteria": {"Filters": [{"Pattern": '{"a":1}'}]}}}, "pattern is not valid"),
        ({"SourceParameters": {"SqsQueueParameters": {"BatchSize": 10_001}}}, "BatchSize"),
        ({"Target": in_aws("ecs", "cluster/c")}, "Unknown target type"),
        ({"Target": in_aws("batch", "job-queue/q")}, "Unknown target type"),
        ({"TargetParameters": {"KinesisStreamParameters": {"PartitionKey": "k"}}}, "another kind of target"),
        ({"Enrichment": in_aws("states", "stateMachine:m")}, "State machines"),
        ({"EnrichmentParameters": {"InputTemplate": "x"}}, "needs an enrichment"),
        ({"DesiredState": "DELETED"}, "RUNNING, STOPPED"),
        ({"Name": "a b"}, "Name"),
    ],
)
def test_a_wrong_pipe_is_refused_with_its_reason(new_pipe, queues, members, message):
    with refused(INVALID, message, 400):
        new_pipe(*queues, **members)


def test_a_listing_fills_its_pages_with_the_pipes_that_match(pipes, new_pipe, queues, targets):
    prefix, bus = unique(), targets["EventBridgeEventBusParameters"]
    for number in range(6):
        state = "RUNNING" if number % 3 == 2 else "STOPPED"
        new_pipe(queues[number // 3], bus if number else queues[1], Name=f"{prefix}{number}", DesiredState=state)
    for filters, expected in [
        ({}, ["01", "23", "45"]),
        ({"DesiredState": "RUNNING"}, ["25"]),
        ({"CurrentState": "STOPPED", "SourcePrefix": queues[1]}, ["34"]),
        ({"TargetPrefix": "arn:aws:sqs:"}, ["0"]),
        ({"CurrentState": "CREATE_FAILED"}, []),
    ]:
        pages = pipes.get_paginator("list_pipes").paginate(NamePrefix=prefix, Limit=2, **filters)
        names = ["".join(pipe["Name"][-1] for pipe in page["Pipes"]) for page in pages]
        assert list(filter(None, names)) == expected, filters


def test_a_change_needs_no_right_to_describe(daemon, new_pipe, pipe_role, queues):
    name = new_pipe(*queues)
    user = daemon.client("pipes", daemon.user({"NotAction": "pipes:DescribePipe", "Resource": "*"}))
    user.update_pipe(Name=name, RoleArn=pipe_role, Target=queues[1])
    user.stop_pipe(Name=name)
    with refused("AccessDeniedException", "pipes:DescribePipe", 403):
        user.describe_pipe(Name=name)
    user.delete_pipe(Name=name)


def test_cloudtrail_has_the_names_of_aws(daemon, new_pipe, pipes, queues):
    name = new_pipe(*queues, TargetParameters={"InputTemplate": "private"}, Tags={"a": "b"})
    arn = pipes.describe_pipe(Name=name)["Arn"]
    pipes.tag_resource(resourceArn=arn, tags={"c": "d"})

    def records():
        having = [{"AttributeKey": "ResourceName", "AttributeValue": arn}]
        found = daemon.client("cloudtrail").lookup_events(LookupAttributes=having)["Events"]
        return len(found) >= 4 and {it["EventName"]: json.loads(it["CloudTrailEvent"]) for it in found}

    found = eventually(records)
    assert found.keys() == {"CreatePipe", "DescribePipe", "GetPipeStatus", "TagResource"}
    assert {record["eventSource"] for record in found.values()} == {"pipes.amazonaws.com"}
    parameters = found["CreatePipe"]["requestParameters"]
    assert (parameters["source"], parameters["tags"]) == (queues[0], {"a": "b"})
    assert parameters["targetParameters"]["inputTemplate"] == "HIDDEN_DUE_TO_SECURITY_REASONS"
    assert found["CreatePipe"]["responseElements"] == {"arn": arn, "name": name}
    assert found["TagResource"]["requestParameters"] == {"resourceArn": arn, "tags": {"c": "d"}}
