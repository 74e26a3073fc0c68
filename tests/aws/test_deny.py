"""A Deny that was written for AWS denies here: by action, by resource and by condition key.

The first tests make a request for every operation from botocore's model. One whose members need particular values
fails until `values` has them.
"""

import base64
import functools
import json
import os
import re
import subprocess

import pytest
from botocore import xform_name
from botocore.exceptions import ClientError

from harness import policy, reference
from harness.daemon import Daemon
from harness.pipes import TRUST as PIPES_TRUST

IAM = "arn:aws:iam::000000000000"
EVERYTHING = {"Action": "*", "Resource": "*"}
DOCUMENT = policy(EVERYTHING)
TRUST = policy({"Principal": {"AWS": "000000000000"}, "Action": ["sts:AssumeRole", "sts:TagSession"]})
BOUNDARY = f"{IAM}:policy/it"
# It is unsigned, so only the trust policy decides; see test_sts_web_identity.py.
SKIPPED = reference.UNDENIABLE | {"sts:AssumeRoleWithWebIdentity"}
OPERATIONS = [":".join(each) for each in reference.operations() if ":".join(each) not in SKIPPED]


def arn(service, resource):
    return f"arn:aws:{service}:us-east-1:000000000000:{resource}"


BUS, QUEUE, GROUP = arn("events", "event-bus/it"), arn("sqs", "it"), arn("logs", "log-group:it")
DESTINATION, PIPE = arn("events", "api-destination/it"), arn("pipes", "pipe/it")
# Optional members without which a request would not name its resource, or give it a tag.
NAMING = {"EventBusName", "Name", "UserName", "RegistryName", "logGroupName", "policyName", "policyDocument"}
NAMING |= {"GroupName", "Tags", "tags"}


def values(operation):
    """Returns the members whose value is not simply `it`, and the optional members that the operation needs."""
    service, name = operation.split(":")
    event = {"Source": "aws.partner/it/it" if "Partner" in name else "it", "DetailType": "it", "Detail": "{}"}
    tagged = {"scheduler": arn("scheduler", "schedule-group/it"), "schemas": arn("schemas", "registry/it")}
    common = {
        **dict.fromkeys(["PolicyDocument", "Policy", "policyDocument"], DOCUMENT),
        **dict.fromkeys(["PolicyArn", "PermissionsBoundary"], BOUNDARY),
        **dict.fromkeys(["Account", "AWSAccountIds"], "000000000000"),
        **dict.fromkeys(["EventSourceName", "NamePrefix"], "aws.partner/it/it"),
        **dict.fromkeys(["Event", "Events", "EventPattern", "Content"], '{"source":["it"]}'),
        **dict.fromkeys(["Arn", "TargetArn", "ResourceARN", "EventSourceArn"], BUS),
        "Name": "aws.partner/it/it" if "EventSource" in name else "it",
        "SourceArn": QUEUE if service == "sqs" else BUS,
        "ResourceArn": tagged.get(service),
        "resourceArn": PIPE if service == "pipes" else BUS if name == "PutDeliverySource" else GROUP,
        "AssumeRolePolicyDocument": TRUST,
        "RoleArn": f"{IAM}:role/it",
        "OpenIDConnectProviderArn": f"{IAM}:oidc-provider/it",
        "Url": "https://it",
        "ConnectionArn": arn("events", "connection/it"),
        "InvocationEndpoint": "https://127.0.0.1:1/",
        "AuthParameters": {"BasicAuthParameters": {"Username": "it", "Password": "it"}},
        "QueueUrl": "https://127.0.0.1/000000000000/it",
        "Attributes": {"DelaySeconds": "0"},
        "TaskHandle": base64.b64encode(json.dumps({"taskId": "it", "sourceArn": QUEUE}).encode()).decode(),
        "AliasName": "alias/it",
        "VersionId": "v1",
        "SchemaVersion": "1",
        "logType": "INFO_LOGS",
        "deliveryDestinationArn": arn("logs", "delivery-destination:it"),
    }
    own = {
        "events:PutEvents": {"Entries": [event | {"EventBusName": "it"}]},
        "events:PutPartnerEvents": {"Entries": [event]},
        "events:PutRule": {"EventPattern": common["EventPattern"]},
        "events:StartReplay": {"EventSourceArn": arn("events", "archive/it")},
        "pipes:CreatePipe": {"Source": QUEUE, "Target": BUS, "DesiredState": "STOPPED"},
        "schemas:ExportSchema": {"Type": "JSONSchemaDraft4"},
        "schemas:CreateSchema": {"Type": "JSONSchemaDraft4", "Content": "{}"},
        "logs:PutDeliveryDestination": {"deliveryDestinationConfiguration": {"destinationResourceArn": GROUP}},
    }
    return common, own.get(operation, {})


def example(shape, name, known):
    if shape.type_name == "list":
        return [example(shape.member, name, known)]
    if name in known:
        return known[name]
    if shape.type_name == "structure":
        return {member: example(shape.members[member], member, known) for member in shape.required_members}
    if shape.type_name == "string":
        return shape.enum[0] if shape.enum else "it".ljust(shape.metadata.get("min", 0), "t")
    return {"map": {"it": "it"}, "boolean": False}.get(shape.type_name, 1)


def deny(action="*", resource="*", **condition):
    statement = {"Sid": "Tested", "Effect": "Deny", "Action": action, "Resource": resource}
    return statement | ({"Condition": condition} if condition else {})


class Caller:
    """Makes up requests with these keys. They do not count for docs/reference/compatibility.md."""

    def __init__(self, daemon, keys, ids=()):
        # The ids that the server chose, by the member that takes them.
        self.ids = dict(ids)
        self.daemon, self.keys, self.iam = daemon, keys, daemon.client("iam")
        self.client = functools.cache(lambda service: daemon.client(service, keys, recorded=False))

    def may(self, *statements):
        self.iam.put_user_policy(UserName=self.keys["UserName"], PolicyName="p", PolicyDocument=policy(*statements))
        return self

    def call(self, operation, **members):
        service, name = operation.split(":")
        client, (common, own) = self.client(service), values(operation)
        shape = client.meta.service_model.operation_model(name).input_shape
        names = {*shape.required_members, *(NAMING & shape.members.keys())} if shape else ()
        request = {member: example(shape.members[member], member, common | self.ids) for member in names}
        return getattr(client, xform_name(name))(**request | own | members)

    def outcome(self, operation, **members):
        """Returns `done`, `denied` if the tested statement refuses the call, or any other error."""
        try:
            self.call(operation, **members)
        except ClientError as error:
            return "denied" if "denied by statement `Tested`" in str(error) else str(error)
        return "done"


@pytest.fixture(scope="module")
def admin(tmp_path_factory):
    """Creates the resources whose stored state matters. A call for any other is decided before it is looked up."""
    with Daemon(tmp_path_factory.mktemp("deny")) as daemon:
        admin = Caller(daemon, daemon.keys)
        daemon.bascule("encryption-key", "create", "it", "--tag", "it=it")
        for operation in """iam:CreatePolicy iam:CreateOpenIDConnectProvider kms:CreateAlias events:CreateEventBus
                events:PutRule events:CreateConnection events:CreateApiDestination logs:CreateLogGroup
                logs:PutDeliverySource logs:PutDeliveryDestination scheduler:CreateScheduleGroup
                schemas:CreateRegistry schemas:CreateSchema""".split():
            admin.call(operation)
        for kind in ("User", "Role"):
            admin.call(f"iam:Create{kind}", PermissionsBoundary=BOUNDARY)
            admin.call(f"iam:Put{kind}Policy")
            admin.call(f"iam:Attach{kind}Policy")
        admin.call("sqs:CreateQueue", Attributes={"KmsMasterKeyId": "it"})
        admin.call("iam:CreateRole", RoleName="pipe", AssumeRolePolicyDocument=PIPES_TRUST)
        admin.call("pipes:CreatePipe", RoleArn=f"{IAM}:role/pipe")
        admin.ids["id"] = admin.call("logs:CreateDelivery")["delivery"]["id"]
        admin.ids["DiscovererId"] = admin.call("schemas:CreateDiscoverer")["DiscovererId"]
        yield admin


@pytest.fixture(scope="module")
def user(admin):
    return Caller(admin.daemon, admin.daemon.user(), admin.ids)


@pytest.mark.parametrize("operation", OPERATIONS)
def test_a_deny_of_the_own_action_or_of_any_resource_refuses(user, operation):
    action = reference.action_of(*operation.split(":"))
    assert user.may(EVERYTHING, deny(action)).outcome(operation) == "denied"
    service, name = operation.split(":")
    accepted = user.client(service).meta.service_model.operation_model(name).input_shape
    for kind, resource_type in reference.resource_types(action).items():
        resource = reference.arn(resource_type)
        members = dict.fromkeys(["ResourceARN", "ResourceArn"], resource)
        if name.endswith("Resource"):
            members["resourceArn"] = resource
        if kind == "rule-on-default-event-bus":
            members["EventBusName"] = "default"
        if kind in ("key", "alias"):
            members["KmsKeyIdentifier"] = "alias/it"
        if kind in ("delivery", "discoverer"):
            members |= dict.fromkeys(user.ids, "it")
        # These name no resource, or one whose id the server chooses.
        if name in ("ListRegistries", "ListDiscoverers", "ListSchemas", "SearchSchemas", "CreateDelivery"):
            resource = resource.removesuffix("it") + "*"
        members = {member: value for member, value in members.items() if member in accepted.members}
        # The ARNs that AWS really returns are longer than the reference says.
        suffixes = {"connection": ["/*", "/8b1c-6ee1"], "api-destination": ["/*", "/8b1c-6ee1"], "log-group": [":*"]}
        for form in [resource + suffix for suffix in ["", *suffixes.get(kind, [])]]:
            assert user.may(EVERYTHING, deny(action, form)).outcome(operation, **members) == "denied", form


@pytest.mark.parametrize(
    ("operation", "earlier"),
    [
        ("iam:GetUserPolicy", ["iam:GetUser"]),
        ("iam:ListRoleTags", ["iam:GetRole"]),
        ("iam:GetPolicyVersion", ["iam:GetPolicy"]),
        ("iam:UpdateRoleDescription", ["iam:UpdateRole"]),
        ("iam:AddClientIDToOpenIDConnectProvider", ["iam:UpdateOpenIDConnectProvider"]),
        ("iam:ListEntitiesForPolicy", ["iam:GetPolicy", "iam:ListUsers", "iam:ListRoles"]),
        ("iam:PutUserPermissionsBoundary", ["iam:UpdateUser", "iam:PutUserPermissionsBoundary"]),
        ("iam:PutRolePermissionsBoundary", ["iam:UpdateRole", "iam:PutRolePermissionsBoundary"]),
        ("kms:GetKeyPolicy", ["kms:DescribeKey"]),
        ("logs:TagLogGroup", ["logs:TagResource"]),
        ("logs:ListLogGroups", ["logs:DescribeLogGroups"]),
        ("sqs:ListDeadLetterSourceQueues", ["sqs:GetQueueUrl", "sqs:ListQueues"]),
    ],
)
def test_the_own_action_admits_and_so_do_those_of_earlier_releases(user, operation, earlier):
    assert user.may({"Action": earlier, "Resource": "*"}).outcome(operation) == "done"
    assert "AccessDenied" in user.may({"Action": [*earlier[:-1], "sqs:PurgeQueue"], "Resource": "*"}).outcome(operation)
    nothing_else = {"Effect": "Deny", "NotAction": operation, "Resource": "*"}
    assert user.may({"Action": operation, "Resource": "*"}, nothing_else).outcome(operation) == "done"


@pytest.mark.parametrize(
    ("action", "operation", "members", "expected"),
    [
        ("logs:TagLogGroup", "logs:TagResource", {}, "denied"),
        ("logs:UntagResource", "logs:UntagLogGroup", {}, "denied"),
        ("iam:UpdateRoleDescription", "iam:UpdateRole", {"Description": "it"}, "denied"),
        ("iam:UpdateRoleDescription", "iam:UpdateRole", {"MaxSessionDuration": 3600}, "done"),
        ("iam:DeleteRolePolicy", "iam:DeleteRole", {}, "denied"),
        ("iam:DetachUserPolicy", "iam:DeleteUser", {}, "denied"),
        ("iam:GetUserPolicy", "iam:GetUser", {}, "done"),
    ],
)
def test_a_deny_holds_for_the_same_change_by_another_operation(user, action, operation, members, expected):
    assert user.may(EVERYTHING, deny(action)).outcome(operation, **members) == expected


def test_not_resource_excludes_an_arn_with_an_id(user):
    others = {"Sid": "Tested", "Effect": "Deny", "Action": "*", "NotResource": arn("events", "connection/it/*")}
    assert user.may(EVERYTHING, others).outcome("events:DescribeConnection") == "done"
    assert user.outcome("events:DescribeConnection", Name="item") == "denied"


# The value of each key in the requests below.
KEYS = {
    "iam:PermissionsBoundary": BOUNDARY,
    "iam:PolicyARN": BOUNDARY,
    **dict.fromkeys(["iam:ResourceTag/it", "aws:ResourceTag/it", "aws:RequestTag/it", "aws:TagKeys"], "it"),
    "kms:BypassPolicyLockoutSafetyCheck": "true",
    "kms:CallerAccount": "000000000000",
    "kms:KeyOrigin": "AWS_KMS",
    "kms:KeySpec": "SYMMETRIC_DEFAULT",
    "kms:KeyUsage": "ENCRYPT_DECRYPT",
    "kms:MultiRegion": "false",
    "kms:RequestAlias": "alias/it",
    "kms:ResourceAliases": "alias/it",
    "kms:RotationPeriodInDays": "365",
    "kms:ScheduleKeyDeletionPendingWindowInDays": "30",
    "logs:DeliveryDestinationResourceArn": f"{GROUP}:*",
    "logs:LogGeneratingResourceArns": BUS,
    "events:TargetArn": f"{DESTINATION}/8b1c-6ee1",
    "events:source": "it",
    "sts:RoleSessionName": "it",
}
MEMBERS = {
    **dict.fromkeys(["iam:CreateUser", "iam:CreateRole"], {"PermissionsBoundary": BOUNDARY}),
    **dict.fromkeys(["kms:CreateKey", "kms:PutKeyPolicy"], {"BypassPolicyLockoutSafetyCheck": True}),
    "kms:DescribeKey": {"KeyId": "alias/it"},
    "events:PutTargets": {"Targets": [{"Id": "it", "Arn": DESTINATION}]},
}


def listed_keys(operation):
    action = reference.action_of(*operation.split(":"))
    listed, name = reference.condition_keys(action), operation.split(":")[1]
    # A new resource has no tags yet, and a listing has no single resource.
    new = ("CreateUser", "CreateRole", "CreatePolicy", "CreateKey", "CreateDelivery")
    if name in (*new, "ListDiscoverers", "ListRegistries", "ListSchemas", "SearchSchemas"):
        listed -= {"iam:ResourceTag/it", "aws:ResourceTag/it"}
    # Its request has no tags.
    if name == "UpdateDeliveryConfiguration":
        listed -= {"aws:RequestTag/it", "aws:TagKeys"}
    return {key: KEYS[key] for key in listed & KEYS.keys()}


@pytest.mark.parametrize("operation", list(filter(listed_keys, OPERATIONS)))
def test_a_request_has_the_keys_that_the_reference_lists(user, operation):
    user.may(EVERYTHING, deny(reference.action_of(*operation.split(":")), StringEquals=listed_keys(operation)))
    assert user.outcome(operation, **MEMBERS.get(operation, {})) == "denied"


def test_a_key_is_used_through_the_service_of_its_resource(user):
    user.may(EVERYTHING, deny("kms:*", StringEquals={"kms:ViaService": "sqs.us-east-1.amazonaws.com"}))
    assert user.outcome("sqs:ReceiveMessage") == "denied"
    assert user.outcome("sqs:CreateQueue", QueueName="other", Attributes={"KmsMasterKeyId": "it"}) == "denied"
    assert user.outcome("events:CreateEventBus", Name="other", KmsKeyIdentifier="it") == "done"


@pytest.mark.parametrize(
    "condition", [{"Bool": {"aws:MultiFactorAuthPresent": "false"}}, {"Null": {"aws:TokenIssueTime": "false"}}]
)
def test_only_temporary_credentials_have_the_keys_of_a_session(user, condition):
    statements = [EVERYTHING, deny("sqs:*", **condition)]
    assert user.may(*statements).outcome("sqs:ListQueues") == "done"
    for issued in (user.call("sts:GetSessionToken"), user.call("sts:AssumeRole", Policy=policy(*statements))):
        assert Caller(user.daemon, issued["Credentials"]).outcome("sqs:ListQueues") == "denied"


def test_grpc_does_not_get_around_a_deny(admin):
    daemon = admin.daemon
    token = daemon.bascule("role", "assume", f"{IAM}:role/it")["SessionToken"]

    def run(statement, words):
        admin.call("iam:PutRolePolicy", PolicyDocument=policy(EVERYTHING, statement))
        command = [os.environ["BASCULE"], "--context", daemon.folder / "context.toml", "-o", "json", *words.split()]
        return subprocess.run(command, capture_output=True, text=True, env={"BASCULE_SESSION_TOKEN": token}, timeout=60)

    admin.call("iam:AddClientIDToOpenIDConnectProvider")
    admin.call(
        "kms:PutKeyPolicy", Policy=policy({"Principal": {"AWS": "000000000000"}, "Action": "kms:*", "Resource": "*"})
    )
    soon = {"kms:ScheduleKeyDeletionPendingWindowInDays": "7"}
    for statement, words in [
        (deny("iam:AddClientID*"), "oidc-provider update it --client-id new"),
        (deny("iam:RemoveClientID*"), "oidc-provider update it --client-id new"),
        (deny("iam:UpdateRoleDescription"), "role update it --description new"),
        (deny("iam:GetUserPolicy"), "user show it"),
        (deny("iam:ListAttachedRolePolicies"), "role show it"),
        (deny("iam:GetPolicyVersion"), f"policy show {BOUNDARY}"),
        (deny("kms:GetKeyPolicy"), "encryption-key describe it"),
        (deny("kms:ScheduleKeyDeletion", NumericLessThan=soon), "encryption-key destroy it --yes"),
        (deny("*", "arn:aws:organizations::*:account/o-*/000000000000"), "account show 000000000000"),
    ]:
        assert "`Tested`" in run(statement, words).stderr, words
    for action, kind in [
        ("iam:GetUserPolicy", "user"),
        ("iam:GetRolePolicy", "role"),
        ("kms:GetKeyPolicy", "encryption-key"),
    ]:
        shown, hidden = (run(deny(each), f"{kind} update it --description new") for each in ("sqs:*", action))
        assert hidden.returncode == 0, hidden.stderr
        # A trust policy has no `Resource`.
        assert re.search(r"\bResource\b", shown.stdout) and not re.search(r"\bResource\b", hidden.stdout), kind
