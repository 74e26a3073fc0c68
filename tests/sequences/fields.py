"""Says which values the fields of requests can have.

A key is `FIELD`, `SERVICE.FIELD`, `MESSAGE.FIELD` or `OPERATION.FIELD`; the later form wins. Keys with the same values
share a row. Every text field needs a row, so that no address is ever made up. Flags, enums and messages need none,
and a number without one is set only when the sequence goes through every field.
"""

import json
from collections.abc import Callable
from typing import Any

from marks import FOREIGN
from pools import Draw
from resources import (
    ACCESS_KEY_ID,
    ARNS,
    EVERY_EVENT,
    GUEST,
    HOME,
    PUBLIC_KEY,
    REGION,
    SCHEMA,
    VAULT,
    allow,
    detail,
    event,
    policy,
    trust,
)

# A list to choose from, a function, or BY_TYPE.
Values = list[Any] | Callable[[Draw], Any] | None
BY_TYPE = None
TARGETS = "queue", "queue", "destination", "destination", "bus", "log-group", "function", "grpc"


def _finding(draw: Draw) -> str:
    header = {"class_uid": 2004, "activity_id": 1, "time": 1767225600000, "severity_id": 3}
    metadata = {"version": "1.1.0", "product": {"name": "test", "vendor_name": "test"}}
    return json.dumps(header | {"metadata": metadata, "finding_info": {"uid": draw.text, "title": draw.text}})


def _grant(action: str) -> Values:
    return lambda d: policy(allow(action, Principal={"AWS": d.pools.mine.account}))


def _name(kind: str) -> Values:
    return lambda d: d.name(kind)


def _arn(*kinds: str) -> Values:
    return lambda d: d.arn(*kinds)


def _reference(kind: str) -> Values:
    return lambda d: d.name_or_arn(kind)


def _seen(field: str, otherwise: str) -> Values:
    return lambda d: d.seen(field, otherwise)


# Set in every request, except where an update can leave the field as it is.
ALWAYS: dict[str, Values] = {
    # Resources
    "name registry_name group_name user_name role_name policy_name account_name": _name(""),
    "EventBuses.name Metrics.event_bus_name Alarms.event_bus_name": _name("bus"),
    "CreateQueue.name": _name("queue"),
    "Connections.name": _name("connection"),
    "ApiDestinations.name": _name("destination"),
    "LogGroups.name log_group_name": _name("log-group"),
    "Pipes.name": _name("pipe"),
    "ServiceDestinations.name": lambda d: f"grpc/{d.name()}",
    "EventSources.name EventSources.source event_source_name": lambda d: f"aws.partner/shop/{d.name()}",
    "event_bus_name DescribeEventBus.name": _reference("bus"),
    "EventHistory.event_bus_name GetEvent.event_bus_name DeadLetters.event_bus_name": lambda d: d.bus_or_group(),
    "queue_name": _reference("queue"),
    "ReadArchive.name DescribeArchive.name": _reference("archive"),
    "target_key_id destination_key": _reference("key"),
    "rule Rules.name": ["main", "main-failing"],
    "id ids target_id": ["a", "b", "c"],
    "log_stream_name statement_id label role_session_name tag_keys keywords": ["main", "other"],
    "Findings.name": ["main"],
    "EventSources.account": lambda d: d.pools.mine.account,
    "RegionLinks.name": ["eu-west-1", "eu-west-2"],
    "event_bus_arn Analysis.resource_arn buses ReplayDestination.arn": _arn("bus"),
    "arn target_arn Pipes.target": _arn(*TARGETS),
    "DeadLetterConfig.arn dead_letter_target_arn": _arn("queue"),
    "Pipes.source": _arn("pipe-source"),
    "Pipes.role_arn": _arn("role"),
    "connection_arn": _arn("connection"),
    "log_group_arn": _arn("log-group"),
    "delivery_source_arn": _arn("log-source"),
    "delivery_destination_arn": _arn("log-destination"),
    "event_source_arn": _arn("archive", "bus"),
    "schema_arn": _arn("schema"),
    "resource_arn resource_arns": _arn(*ARNS),
    "RotateDataKeys.resource_arn subject_arn": _arn("bus", "queue", "archive"),
    "AssumeRole.role_arn ScheduleTarget.role_arn policy_source_arn principal_arn TryPolicy.subject_arn": _arn("role"),
    "policy_arn": _arn("policy"),
    "account accounts account_id account_ids principal Organizations.target_id": [HOME, GUEST],
    # Addresses, all of the caller's receiver
    "invocation_endpoint authorization_endpoint": lambda d: f"https://{d.pools.https}/accept/{d.text}",
    "endpoint": lambda d: f"https://{d.pools.https}",
    "addresses endpoints": lambda d: d.pools.grpc,
    "OidcProviders.name": lambda d: f"{d.pools.https}/{d.name()}",
    # Ids from earlier replies
    "event_id": lambda d: d.event_id(),
    "receipt_handle receipt_handles": _seen("receipt_handle", "none"),
    "access_key_id": _seen("access_key_id", ACCESS_KEY_ID),
    "task_id": _seen("task_id", "none"),
    "token_id": _seen("CreateJoinToken.id", "none"),
    "parent_id organizational_unit_id": _seen("root_id", "r-root"),
    "Organizations.policy_arn": lambda d: d.pools.control_policy,
    # Content
    "body message value plain username client_id client_ids audience values": lambda d: d.text,
    "detail input_template ScheduleTarget.input": lambda d: detail(d.text),
    "event GetDiscoveredSchema.events": lambda d: event(d.text),
    "findings": _finding,
    "source": ["shop"],
    "UpdateWebhookSource.source": ["public"],
    "detail_type": ["order", "order", "checked"],
    "event_pattern": [EVERY_EVENT, EVERY_EVENT, '{"detail":{"card":[{"exists":true}]}}'],
    "PipeFilter.pattern": ['{"messageId":[{"exists":true}]}'],
    "SearchEvents.schedule": [""],
    "TryPattern.event_pattern": [EVERY_EVENT, '{"detail":{"card":[1]}}'],
    "content": lambda d: json.dumps(json.loads(SCHEMA) | {"title": d.text}),
    "Schedules.schedule_expression": lambda d: d.random.choice(["rate(1 minute)", f"at({d.pools.start_time[:19]})"]),
    "WebhookSources.value": [FOREIGN.text("signing")],
    "Tags.tags TagQueue.tags TagUser.tags TagRole.tags TagPolicy.tags": lambda d: {"main": d.text},
    "event_bridge_parameters": lambda d: {"source": "shop", "detail_type": "order"} if "bus" in d.kinds else None,
    "LogEvent.time": lambda d: d.pools.start_time,
    # Policies
    "policy_document document Organizations.content": [policy(allow())],
    "assume_role_policy_document": lambda d: trust(d.pools.mine.account),
    "LogPolicies.policy_document": [policy(allow("logs:*", Principal={"Service": "events.amazonaws.com"}))],
    "PutQueuePolicy.policy": _grant("sqs:*"),
    "PutRegistryPolicy.policy": _grant("schemas:*"),
    "CheckPolicy.document": _grant("*"),
    "action action_name action_names": ["events:PutEvents"],
    "FailMessage.error": ["it failed"],
    "Queues.action_names": ["SendMessage", "ReceiveMessage"],
    "identity identities": lambda d: f"spiffe://sequences/{d.name()}",
    "version_id": ["v1", "v2"],
    # Settings
    "AwsAuthorization.account_id": lambda d: d.names().aws_account,
    "AwsAccessKey.access_key_id": [ACCESS_KEY_ID],
    "region": [REGION],
    "api_key_name key": ["x-key", "x-other"],
    "Schemas.type": ["SCHEMA_TYPE_JSON_SCHEMA_DRAFT4"],
    "preset": ["WEBHOOK_PRESET_GITHUB"],
    "signing_keys": [PUBLIC_KEY],
    "metric_name metric_names": ["FailedInvocations", "MatchedEvents"],
    "log_type": ["ERROR_LOGS", "INFO_LOGS", "TRACE_LOGS"],
    "log": ["management", "data"],
    "loss": ["node-1/management:1"],
    "AcknowledgeAuditLoss.reason": lambda d: d.text,
    "attribute_key": ["EventName"],
    "attribute_value": lambda d: d.random.choice(d.pools.owners_operations),
    "redrive_permission": ["allowAll"],
    "serial_number": lambda d: d.random.randbytes(16).hex(),
    "node_id sequence max_receive_count DeleteSchemaVersion.schema_version": [1],
    "credits ReceiveMessage.max_messages": [10],
    "end_index": [15, 150],
    "StreamEvents.timeout_ms": [30000],
    "rate_limit_per_second": [1, 1000],
    "DeadLetters.all root_key RetireOldKeys.force": [True],
    "entries targets target destination events authorization put start filter type http_method place status": BY_TYPE,
    "secret secrets token password api_key_value client_secret secret_access_key finding_type level": BY_TYPE,
    # These would stop the only node, or end the certificates of the test.
    "DrainNode.validate_only RemoveNode.validate_only RetireOldKeys.validate_only GrowCluster.validate_only": [True],
    "GrowCluster.group_count": [2],
    "DestroyOldRootKeys.validate_only": [True],
    # The name of a destroyed key cannot be used again.
    "DestroyEncryptionKey.validate_only": lambda d: d.subject != VAULT,
}

SOMETIMES: dict[str, Values] = {
    "description reason resources": lambda d: d.text,
    "tags header_parameters query_string_parameters": lambda d: {"main": d.text},
    "input": lambda d: detail(d.text),
    "Pipes.input_template": lambda d: f'{{"body":<$.body>,"note":"{d.text}"}}',
    "enrichment": _arn("destination"),
    "input_path": ["$.detail"],
    "ordering_key client_token": lambda d: d.text,
    "ordering_key_path": ["$.detail.card"],
    "input_paths_map": [{"card": "$.detail.card"}],
    "kms_key_identifier": lambda d: d.random.choice(["", d.name_or_arn("key"), d.arn("alias")]),
    "role_arn": _arn("role"),
    "rule_arn filter_arns": _arn("rule"),
    "permissions_boundary": _arn("policy"),
    "destination_queue_name": _reference("queue"),
    "archive_name": _reference("archive"),
    "Metrics.queue_name Alarms.queue_name": _name("queue"),
    "LogPolicies.log_group_arn": _arn("log-group"),
    "TryPattern.rule ExplainEvent.rule Metrics.rule Alarms.rule": ["main", "main-failing"],
    "fallback_target_id ReplayDestination.target_id Deliveries.target_id": ["a", "b", "c"],
    "event_ids": lambda d: d.event_id(),
    "AuditFilter.account_id": [HOME, GUEST],
    "EncryptionKeys.policy": _grant("kms:*"),
    "Archives.policy": _grant("bascule:ReadArchive"),
    "Connections.policy": _grant("bascule:UseConnection"),
    "Schemas.policy": _grant("schemas:*"),
    "AssumeRole.policy policy_input_list": [policy(allow())],
    "record_fields": ["", "message_type,error"],
    "retention_days": [1, 7],
    "PostponeRetirement.days": [60],
    "maximum_retry_attempts": [0],
    "visibility_timeout visibility_timeout_seconds": [1, 30],
    "queues_per_account": [500],
}

# Set only when the sequence goes through every field.
ON_PURPOSE: dict[str, Values] = {
    "detail_type_from id_from": ["$.card"],
    "copied_headers": ["x-hub-signature-256"],
    "client_token_path": ["$.detail.card"],
    "deduplication_scope": ["messageGroup"],
    "message_attributes": lambda d: {"main": {"data_type": "String", "string_value": d.text}},
    "Pipes.connection_arn": _arn("connection"),
    "dead_letter_queue_arn": _arn("queue"),
    "additional_addresses": lambda d: d.pools.grpc,
    "filter_pattern": ["card"],
    "message_retention_seconds": [60],
    # Lower quotas would stop the owner too.
    "stored_bytes": [1 << 40],
    "events_per_second event_pattern_characters": [4096],
    "event_buses_per_account rules_per_event_bus connections_per_account api_destinations_per_account": [500],
    "targets_per_rule": [10],
}

UNSAFE = [
    # The node would ask AWS or the machine's metadata service for credentials.
    "AwsAuthorization.node web_identity",
    # The test's own connections would fail.
    "authority signer node_certificates RevokeCertificate.certificate",
    # The canaries would stop, because most targets have no role.
    "require_target_roles",
]

# Like ON_PURPOSE, with any value of the field's type. None of them is an address.
SELDOM = [
    # The call would wait.
    "use_queue_wait",
    # These only narrow or continue a result.
    "name_prefix name_patterns path_prefix log_stream_names log_stream_name_prefix error_code",
    "start_time end_time event_start_time event_end_time start_date end_date page_token next_token revision_id",
    # Another field says the same.
    "PutPermission.policy condition CheckEvent.detail kind previous_document add_client_ids remove_client_ids",
    "Rules.schedule_expression CreateEventBus.event_source_name source_queue_arns",
    # Only for replies, or for later messages of a stream.
    "Target.connection_arn Target.paused LogEvent.event_id LogEvent.log_stream_name ingestion_time",
    "credit ack nack extend",
    # For brokers, services and signatures that have no mock here.
    "topic ServiceDestinations.key sasl_mechanism subject stream tls_first virtual_host exchange routing_key nkey tls",
    "plaintext services sqs_parameters kinesis_parameters message_group_id provider jwks thumbprints signature",
    "sasl_extensions consumer_group starting_position consumer Pipes.queue table Pipes.maximum_retry_attempts",
    "signature_header signature_prefix signature_delimiter signature_encoding algorithm signed_text timestamp_header",
    "timestamp_prefix secret_encoding",
    # Only for FIFO queues, which have other names.
    "fifo_throughput_limit content_based_deduplication message_deduplication_id",
    "receive_request_attempt_id",
    # A pipe refuses each of these with most targets.
    "Pipes.event_source Pipes.detail_type event_resources event_time partition_key invocation_type wrap_records",
    "Pipes.http_parameters enrichment_http_parameters enrichment_input_template",
    # A put would store nothing.
    "attempt_id resolve",
    # Details that name no resource.
    "request_id time trace_header traceparent tracestate path_parameter_values path zone",
    "schedule_expression_timezone flexible_time_window output_format field_delimiter log_group_class external_id",
    "source_identity context_entries",
]
