"""SQS queues: attributes, lists, tags and permissions, and every operation through the AWS CLI."""

import json
import time

import pytest

from harness import eventually, policy, refused, unique
from harness.daemon import CliError

NO_QUEUE = "AWS.SimpleQueueService.NonExistentQueue"
SETTINGS = {
    "VisibilityTimeout": "45",
    "MessageRetentionPeriod": "120",
    "DelaySeconds": "3",
    "ReceiveMessageWaitTimeSeconds": "4",
    "MaximumMessageSize": "2048",
    "KmsDataKeyReusePeriodSeconds": "300",
}


def create(sqs, **attributes):
    return sqs.create_queue(QueueName=unique(), Attributes=attributes)["QueueUrl"]


def read(sqs, url, *names):
    return sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names or ["All"]).get("Attributes", {})


def redrive(sqs, url, count):
    return json.dumps({"deadLetterTargetArn": read(sqs, url)["QueueArn"], "maxReceiveCount": count})


def test_defaults(daemon, sqs):
    name = unique()
    url = sqs.create_queue(QueueName=name)["QueueUrl"]
    assert url == f"{daemon.endpoint}/{daemon.account}/{name}" == sqs.get_queue_url(QueueName=name)["QueueUrl"]
    attributes = read(sqs, url)
    assert attributes.pop("LastModifiedTimestamp") == attributes["CreatedTimestamp"]
    assert int(attributes.pop("CreatedTimestamp")) == pytest.approx(time.time(), abs=60)
    assert attributes == {
        "QueueArn": f"arn:aws:sqs:{daemon.region}:{daemon.account}:{name}",
        "ApproximateNumberOfMessages": "0",
        "ApproximateNumberOfMessagesNotVisible": "0",
        "ApproximateNumberOfMessagesDelayed": "0",
        "VisibilityTimeout": "30",
        "MessageRetentionPeriod": "345600",
        "DelaySeconds": "0",
        "ReceiveMessageWaitTimeSeconds": "0",
        "MaximumMessageSize": "1048576",
        "SqsManagedSseEnabled": "true",
    }
    assert "Attributes" not in sqs.get_queue_attributes(QueueUrl=url)
    assert read(sqs, url, "DelaySeconds", "Policy", "FifoQueue") == {"DelaySeconds": "0"}
    with pytest.raises(sqs.exceptions.InvalidAttributeName):
        read(sqs, url, "Colour")


@pytest.mark.parametrize("at_creation", [True, False])
def test_attributes_are_read_back(daemon, sqs, at_creation):
    name, dead = unique(), create(sqs)
    arn = f"arn:aws:sqs:{daemon.region}:{daemon.account}:{name}"
    document = policy({"Principal": {"Service": "events.amazonaws.com"}, "Action": "sqs:SendMessage", "Resource": arn})
    given = SETTINGS | {"Policy": document, "RedrivePolicy": redrive(sqs, dead, "3")}
    url = sqs.create_queue(QueueName=name, Attributes=given if at_creation else {})["QueueUrl"]
    if not at_creation:
        sqs.set_queue_attributes(QueueUrl=url, Attributes=given)
    assert read(sqs, url, *SETTINGS, "Policy") == SETTINGS | {"Policy": document}
    assert json.loads(read(sqs, url)["RedrivePolicy"]) == json.loads(redrive(sqs, dead, 3))

    for same in (given, {}, {"DelaySeconds": "3"}):
        assert sqs.create_queue(QueueName=name, Attributes=same)["QueueUrl"] == url
    others = {key: str(int(value) + 1) for key, value in SETTINGS.items()}
    others |= {"Policy": document.replace("Send", "Receive"), "RedrivePolicy": redrive(sqs, dead, 4)}
    for key, value in others.items():
        with pytest.raises(sqs.exceptions.QueueNameExists, match=f"QueueAlreadyExists.*for attribute {key}"):
            sqs.create_queue(QueueName=name, Attributes=given | {key: value})

    sqs.set_queue_attributes(QueueUrl=url, Attributes={"FifoQueue": "false", "SqsManagedSseEnabled": "true"})
    assert read(sqs, url)["Policy"] == document
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"Policy": "", "RedrivePolicy": ""})
    assert read(sqs, url, *given) == SETTINGS


@pytest.mark.parametrize("resource", ["*", "arn:aws:sqs:*:*:{name}"])
def test_policy_resources_that_templates_use(daemon, sqs, resource):
    name, user = unique(), daemon.user()
    statement = {"Principal": {"AWS": user["Arn"]}, "Action": "SQS:SendMessage"}
    statement |= {"Resource": resource.format(name=name)}
    url = sqs.create_queue(QueueName=name, Attributes={"Policy": policy(statement)})["QueueUrl"]
    assert daemon.client("sqs", user).send_message(QueueUrl=url, MessageBody="x")["MessageId"]


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("VisibilityTimeout", "43201"),
        ("VisibilityTimeout", "soon"),
        ("MessageRetentionPeriod", "59"),
        ("DelaySeconds", "901"),
        ("ReceiveMessageWaitTimeSeconds", "21"),
        ("MaximumMessageSize", "0"),
        ("Policy", "{"),
        ("RedrivePolicy", "[]"),
        ("RedrivePolicy", "{}"),
        ("RedrivePolicy", '{"deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:absent"}'),
        ("KmsMasterKeyId", "alias/mine"),
        ("SqsManagedSseEnabled", "maybe"),
        ("KmsDataKeyReusePeriodSeconds", "59"),
        ("RedriveAllowPolicy", '{"redrivePermission": "some"}'),
        ("RedriveAllowPolicy", '{"redrivePermission": "byQueue"}'),
        ("RedriveAllowPolicy", '{"redrivePermission": "byQueue", "sourceQueueArns": ["jobs"]}'),
        ("Colour", "red"),
    ],
)
def test_an_invalid_attribute_changes_nothing(sqs, name, value):
    code = "InvalidParameterValue" if name.startswith("Redrive") else "InvalidAttributeValue"
    code = "InvalidAttributeName" if name == "Colour" else code
    url, queue = create(sqs), unique()
    before = read(sqs, url)
    with pytest.raises(sqs.exceptions.ClientError, match=f"(?i){code}.*{name}"):
        sqs.set_queue_attributes(QueueUrl=url, Attributes=SETTINGS | {name: value})
    with pytest.raises(sqs.exceptions.ClientError, match=f"(?i){code}.*{name}"):
        sqs.create_queue(QueueName=queue, Attributes={name: value})
    assert read(sqs, url) == before
    assert "QueueUrls" not in sqs.list_queues(QueueNamePrefix=queue)


def test_settings_without_effect_are_read_back(sqs):
    url = create(sqs, SqsManagedSseEnabled="false")
    assert read(sqs, url, "SqsManagedSseEnabled", "KmsDataKeyReusePeriodSeconds") == {"SqsManagedSseEnabled": "false"}
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"SqsManagedSseEnabled": "true"})
    assert read(sqs, url)["SqsManagedSseEnabled"] == "true"
    expected = {"KmsMasterKeyId": "alias/aws/sqs", "KmsDataKeyReusePeriodSeconds": "300"}
    expected["SqsManagedSseEnabled"] = "false"
    assert read(sqs, create(sqs, KmsMasterKeyId="alias/aws/sqs"), *expected) == expected


def test_a_change_is_dated(sqs):
    url = create(sqs)

    def is_dated():
        sqs.set_queue_attributes(QueueUrl=url, Attributes={"DelaySeconds": "1"})
        attributes = read(sqs, url)
        return int(attributes["LastModifiedTimestamp"]) > int(attributes["CreatedTimestamp"])

    eventually(is_dated)


def test_a_redrive_allow_policy_is_enforced(sqs):
    dead, url = create(sqs, RedriveAllowPolicy='{"redrivePermission":"allowAll"}'), create(sqs, VisibilityTimeout="0")
    assert read(sqs, dead)["RedriveAllowPolicy"] == '{"redrivePermission":"allowAll"}'
    allowed = {"redrivePermission": "byQueue", "sourceQueueArns": [read(sqs, url)["QueueArn"]]}
    sqs.set_queue_attributes(QueueUrl=dead, Attributes={"RedriveAllowPolicy": json.dumps(allowed)})
    assert json.loads(read(sqs, dead)["RedriveAllowPolicy"]) == allowed
    uses = {"RedrivePolicy": redrive(sqs, dead, 1)}
    sqs.set_queue_attributes(QueueUrl=url, Attributes=uses)
    with refused("InvalidParameterValue", "does not allow"):
        create(sqs, **uses)

    sqs.set_queue_attributes(QueueUrl=dead, Attributes={"RedriveAllowPolicy": '{"redrivePermission":"denyAll"}'})
    with refused("InvalidParameterValue", "does not allow"):
        sqs.set_queue_attributes(QueueUrl=url, Attributes=uses)
    sqs.send_message(QueueUrl=url, MessageBody="stays")
    for _ in range(2):
        assert sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"][0]["Body"] == "stays"
    sqs.set_queue_attributes(QueueUrl=dead, Attributes={"RedriveAllowPolicy": ""})
    assert "RedriveAllowPolicy" not in read(sqs, dead)
    assert "Messages" not in sqs.receive_message(QueueUrl=url)


def test_addresses(daemon, sqs):
    url = create(sqs)
    name = url.rpartition("/")[2]
    for other in (name, url + "/", f"https://127.0.0.1/{daemon.account}/{name}"):
        assert read(sqs, other) == read(sqs, url)
    for invalid in (f"{daemon.endpoint}/{name}", "http://nothing"):
        with refused(NO_QUEUE, status=400):
            read(sqs, invalid)
    with refused("InvalidParameterValue", "QueueName"):
        sqs.create_queue(QueueName="no spaces")


def test_lists_are_paged(sqs):
    prefix, dead = unique(), create(sqs)
    assert sqs.list_dead_letter_source_queues(QueueUrl=dead)["queueUrls"] == []
    urls = [sqs.create_queue(QueueName=f"{prefix}-{index:03}")["QueueUrl"] for index in range(103)]
    for url in urls[::50]:
        sqs.set_queue_attributes(QueueUrl=url, Attributes={"RedrivePolicy": redrive(sqs, dead, 1)})
    assert sqs.list_queues(QueueNamePrefix=prefix)["QueueUrls"] == urls
    pages = sqs.get_paginator("list_queues").paginate(QueueNamePrefix=prefix, MaxResults=101)
    assert [page["QueueUrls"] for page in pages] == [urls[:101], urls[101:]]
    pages = sqs.get_paginator("list_dead_letter_source_queues").paginate(QueueUrl=dead, MaxResults=2)
    assert list(pages.search("queueUrls")) == urls[::50]
    for invalid in ({"NextToken": "nonsense"}, {"MaxResults": 1001}):
        with refused("InvalidParameterValue"):
            sqs.list_queues(**invalid)


def test_tags(sqs):
    url = sqs.create_queue(QueueName=unique(), tags={"team": "a", "old": "x"})["QueueUrl"]
    sqs.tag_queue(QueueUrl=url, Tags={"team": "b", "empty": ""})
    assert sqs.list_queue_tags(QueueUrl=url)["Tags"] == {"team": "b", "old": "x", "empty": ""}
    sqs.untag_queue(QueueUrl=url, TagKeys=["team", "old", "empty", "absent"])
    assert "Tags" not in sqs.list_queue_tags(QueueUrl=url)


def test_a_queue_policy_admits_another_account(daemon, sqs):
    url, account = create(sqs), "555500001111"
    other = daemon.client("sqs", daemon.keys | {"AccessKeyId": account})
    with refused("AccessDenied"):
        other.send_message(QueueUrl=url, MessageBody="too early")
    statement = {"Principal": {"AWS": account}, "Action": ["sqs:SendMessage", "sqs:GetQueueUrl"]}
    statement["Resource"] = read(sqs, url)["QueueArn"]
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"Policy": policy(statement)})
    found = other.get_queue_url(QueueName=url.rpartition("/")[2], QueueOwnerAWSAccountId=daemon.account)
    other.send_message(QueueUrl=found["QueueUrl"], MessageBody="hello")
    with refused("AccessDenied"):
        other.receive_message(QueueUrl=url)
    assert sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"][0]["Body"] == "hello"


def requests(url, handle):
    """Yields each operation with the permissions that it needs and a valid request."""
    queue, receipt = {"QueueUrl": url}, {"ReceiptHandle": handle}
    change = receipt | {"VisibilityTimeout": 60}
    yield "create_queue", "CreateQueue", {"QueueName": unique()}
    yield "list_queues", "ListQueues", {}
    yield "get_queue_url", "GetQueueUrl", {"QueueName": url.rpartition("/")[2]}
    statement = queue | {"Label": "theirs"}
    yield "add_permission", "AddPermission", statement | {"AWSAccountIds": ["555500001111"], "Actions": ["*"]}
    yield "remove_permission", "RemovePermission", statement
    yield "get_queue_attributes", "GetQueueAttributes", queue
    for attributes in ({"VisibilityTimeout": "5"}, {"Policy": ""}, {"FifoQueue": "false"}):
        yield "set_queue_attributes", "SetQueueAttributes", queue | {"Attributes": attributes}
    yield "tag_queue", "TagQueue", queue | {"Tags": {"a": "b"}}
    yield "untag_queue", "UntagQueue", queue | {"TagKeys": ["a"]}
    yield "list_queue_tags", "ListQueueTags", queue
    yield "send_message", "SendMessage", queue | {"MessageBody": "x"}
    yield "send_message_batch", "SendMessage", queue | {"Entries": [{"Id": "a", "MessageBody": "x"}]}
    yield "change_message_visibility", "ChangeMessageVisibility", queue | change
    yield "change_message_visibility_batch", "ChangeMessageVisibility", queue | {"Entries": [{"Id": "a"} | change]}
    yield "delete_message", "DeleteMessage", queue | receipt
    yield "delete_message_batch", "DeleteMessage", queue | {"Entries": [{"Id": "a"} | receipt]}
    yield "receive_message", "ReceiveMessage", queue
    yield "purge_queue", "PurgeQueue", queue
    yield "delete_queue", "DeleteQueue", queue


def test_each_operation_needs_exactly_its_permissions(daemon, sqs, iam):
    url, user = create(sqs, VisibilityTimeout="600"), daemon.user()
    client = daemon.client("sqs", user)
    sqs.send_message(QueueUrl=url, MessageBody="x")
    handle = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"][0]["ReceiptHandle"]

    def allow(**statement):
        document = policy(statement | {"Resource": "*"})
        iam.put_user_policy(UserName=user["UserName"], PolicyName="test", PolicyDocument=document)

    for operation, names, request in requests(url, handle):
        actions = [f"sqs:{name}" for name in names.split()]
        for action in actions:
            allow(NotAction=action)
            with refused("AccessDenied", action, 403):
                getattr(client, operation)(**request)
        allow(Action=actions)
        assert not getattr(client, operation)(**request).get("Failed")


def test_a_deleted_queue_does_not_exist(sqs):
    url = create(sqs)
    sqs.delete_queue(QueueUrl=url)
    for operation, _, request in requests(url, "handle"):
        if operation not in ("create_queue", "list_queues"):
            with pytest.raises(sqs.exceptions.QueueDoesNotExist, match=NO_QUEUE):
                getattr(sqs, operation)(**request)


@pytest.mark.parametrize("actions", ["ListDeadLetterSourceQueues", "GetQueueUrl ListQueues", "ListQueues"])
def test_the_permissions_to_list_sources(daemon, sqs, iam, actions):
    dead, user = create(sqs), daemon.user()
    url = create(sqs, RedrivePolicy=redrive(sqs, dead, 1))
    document = policy({"Action": [f"sqs:{name}" for name in actions.split()], "Resource": "*"})
    iam.put_user_policy(UserName=user["UserName"], PolicyName="test", PolicyDocument=document)
    if actions == "ListQueues":
        with refused("AccessDenied", "sqs:ListDeadLetterSourceQueues"):
            daemon.client("sqs", user).list_dead_letter_source_queues(QueueUrl=dead)
    else:
        assert daemon.client("sqs", user).list_dead_letter_source_queues(QueueUrl=dead)["queueUrls"] == [url]


def test_permissions_are_added_and_removed(daemon, sqs):
    url, account = create(sqs), "555500001111"
    other, arn = daemon.client("sqs", daemon.keys | {"AccessKeyId": account}), read(sqs, url)["QueueArn"]

    def add(label, *actions, client=sqs, accounts=(account,)):
        client.add_permission(QueueUrl=url, Label=label, AWSAccountIds=accounts, Actions=actions)

    for _ in range(2):
        add("they-send", "SendMessage")
    statement = {"Sid": "they-send", "Effect": "Allow", "Principal": {"AWS": f"arn:aws:iam::{account}:root"}}
    statement |= {"Action": "SQS:SendMessage", "Resource": arn}
    expected = {"Version": "2008-10-17", "Id": f"{arn}/SQSDefaultPolicy", "Statement": [statement]}
    assert json.loads(read(sqs, url)["Policy"]) == expected
    other.send_message(QueueUrl=url, MessageBody="x")
    for code, message, label, actions in [
        ("InvalidParameterValue", "Already exists", "they-send", ["PurgeQueue"]),
        ("InvalidParameterValue", "Label", "a b", ["PurgeQueue"]),
        ("InvalidParameterValue", "SetQueueAttributes", "a", ["SetQueueAttributes"]),
        ("OverLimit", "7", "a", ["PurgeQueue"] * 8),
    ]:
        with refused(code, message):
            add(label, *actions)
    with refused("InvalidParameterValue"):
        add("a", "SendMessage", accounts=["*"])

    add("all", "*")
    other.purge_queue(QueueUrl=url)
    with refused("AccessDenied"):
        other.delete_queue(QueueUrl=url)
    for label in ("they-send", "all"):
        sqs.remove_permission(QueueUrl=url, Label=label)
    assert "Policy" not in read(sqs, url)
    with refused("InvalidParameterValue", "can't find label"):
        sqs.remove_permission(QueueUrl=url, Label="all")

    everything = policy({"Principal": {"AWS": account}, "Action": "sqs:*", "Resource": arn})
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"Policy": everything})
    with refused("AccessDenied", "queue's account"):
        add("mine", "SendMessage", client=other)


def test_aws_cli(daemon, sqs):
    name = unique()
    url = daemon.aws("sqs", "create-queue", "--queue-name", name, "--tags", "a=1")["QueueUrl"]

    def run(line):
        return daemon.aws("sqs", *line.split(), "--queue-url", url)

    assert daemon.aws("sqs", "get-queue-url", "--queue-name", name) == {"QueueUrl": url}
    assert daemon.aws("sqs", "list-queues", "--queue-name-prefix", name) == {"QueueUrls": [url]}
    assert run("list-dead-letter-source-queues") == {"queueUrls": []}
    run("add-permission --label a --aws-account-ids 555500001111 --actions SendMessage")
    run("remove-permission --label a")
    run("set-queue-attributes --attributes VisibilityTimeout=600")
    assert run("get-queue-attributes --attribute-names All")["Attributes"]["VisibilityTimeout"] == "600"
    run("tag-queue --tags b=2")
    run("untag-queue --tag-keys a")
    assert run("list-queue-tags") == {"Tags": {"b": "2"}}
    run("send-message --message-body x")
    assert len(run("send-message-batch --entries Id=a,MessageBody=x Id=b,MessageBody=x")["Successful"]) == 2
    first, second = (run("receive-message --wait-time-seconds 20")["Messages"][0]["ReceiptHandle"] for _ in range(2))
    run(f"change-message-visibility --receipt-handle {first} --visibility-timeout 90")
    entries = f"--entries Id=a,ReceiptHandle={second}"
    assert run(f"change-message-visibility-batch {entries},VisibilityTimeout=90")["Successful"] == [{"Id": "a"}]
    run(f"delete-message --receipt-handle {first}")
    assert run(f"delete-message-batch {entries}")["Successful"] == [{"Id": "a"}]
    assert read(sqs, url)["ApproximateNumberOfMessagesNotVisible"] == "0"
    run("purge-queue")
    eventually(lambda: read(sqs, url)["ApproximateNumberOfMessages"] == "0")
    run("delete-queue")
    with pytest.raises(CliError, match=NO_QUEUE):
        run("purge-queue")
