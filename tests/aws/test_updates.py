"""An update needs what creating the result would need. `access::updates` has the whole table, over gRPC."""

from harness import refused, unique

DENIED = "AccessDeniedException"


def all_but(daemon, service, resource):
    everything = {"Action": "*", "Resource": "*"}
    return daemon.client(service, daemon.user(everything, everything | {"Effect": "Deny", "Resource": resource}))


def test_an_archive_of_a_denied_bus_cannot_be_widened(daemon, events, bus):
    name, source = unique(), events.describe_event_bus(Name=bus)["Arn"]
    events.create_archive(ArchiveName=name, EventSourceArn=source, EventPattern='{"source":["public"]}')
    editor = all_but(daemon, "events", source)
    with refused(DENIED, "events:CreateArchive"):
        editor.update_archive(ArchiveName=name, EventPattern="")
    editor.update_archive(ArchiveName=name, Description="harmless")
    assert "public" in events.describe_archive(ArchiveName=name)["EventPattern"]
    events.delete_archive(ArchiveName=name)


def test_a_denied_key_cannot_be_taken_off(daemon, events, sqs):
    name = unique()
    daemon.bascule("encryption-key", "create", name)
    key = f"arn:aws:kms:{daemon.region}:{daemon.account}:key/{name}"
    events.create_event_bus(Name=name, KmsKeyIdentifier=key)
    url = sqs.create_queue(QueueName=name, Attributes={"KmsMasterKeyId": key})["QueueUrl"]
    with refused(DENIED, "kms:GenerateDataKey"):
        all_but(daemon, "events", key).update_event_bus(Name=name, KmsKeyIdentifier="")
    with refused("AccessDenied", "kms:GenerateDataKey"):
        all_but(daemon, "sqs", key).set_queue_attributes(QueueUrl=url, Attributes={"SqsManagedSseEnabled": "true"})
    events.delete_event_bus(Name=name)
    sqs.delete_queue(QueueUrl=url)
