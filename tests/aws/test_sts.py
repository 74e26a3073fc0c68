"""Temporary credentials from AssumeRole and GetSessionToken."""

import time

import pytest

from harness import policy, refused, unique

EVERYTHING = {"Action": "*", "Resource": "*"}


@pytest.fixture
def role(daemon, iam):
    """Creates a role that trusts the account, and returns the arguments that assume it."""

    def create(permissions=EVERYTHING, **trust):
        name, trust = unique(), policy({"Principal": {"AWS": daemon.account}, "Action": "sts:*"} | trust)
        arn = iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust, MaxSessionDuration=7200)["Role"]["Arn"]
        iam.put_role_policy(RoleName=name, PolicyName="test", PolicyDocument=policy(permissions))
        return {"RoleArn": arn, "RoleSessionName": "session"}

    return create


def test_caller_identity_needs_no_permission(daemon, nobody):
    assert daemon.client("sts", nobody).get_caller_identity()["Arn"] == nobody["Arn"]


def test_every_member_of_assume_role_has_its_effect(daemon, sts, role):
    needed = {"StringEquals": {"aws:PrincipalTag/team": "shop", "aws:SourceIdentity": "alice"}}
    request = role(EVERYTHING | {"Condition": needed}, Condition={"StringEquals": {"sts:ExternalId": "agreed"}})
    with refused("AccessDenied", status=403):
        sts.assume_role(**request)
    session = sts.assume_role(
        **request,
        ExternalId="agreed",
        SourceIdentity="alice",
        DurationSeconds=7200,
        Tags=[{"Key": "team", "Value": "shop"}],
        Policy=policy({"Action": "events:ListRules", "Resource": "*"}),
    )
    keys = session["Credentials"]
    assert keys["Expiration"].timestamp() == pytest.approx(time.time() + 7200, abs=30)
    caller = daemon.client("sts", keys).get_caller_identity()
    assert session["AssumedRoleUser"] == {"Arn": caller["Arn"], "AssumedRoleId": caller["UserId"]}
    daemon.client("events", keys).list_rules()
    with refused("AccessDeniedException"):
        daemon.client("events", keys).list_event_buses()
    log = daemon.log.read_text()
    assert not any(
        secret in log for secret in (keys["SecretAccessKey"], keys["SessionToken"], daemon.keys["SecretAccessKey"])
    )


def test_assume_role_needs_permission(daemon, nobody, role):
    with refused("AccessDenied"):
        daemon.client("sts", nobody).assume_role(**role())


@pytest.mark.parametrize(
    ("members", "code", "message"),
    [
        ({"DurationSeconds": 7201}, "ValidationError", "exceeds the MaxSessionDuration set for this role."),
        ({"Policy": "{"}, "MalformedPolicyDocument", ""),
        ({"Tags": [{"Key": f"k{n}", "Value": "v" * 256} for n in range(30)]}, "PackedPolicyTooLarge", ""),
        ({"PolicyArns": [{"arn": "arn:aws:iam::aws:policy/ReadOnly"}]}, "ValidationError", "PolicyArns"),
        ({"TransitiveTagKeys": ["team"]}, "ValidationError", "TransitiveTagKeys"),
        ({"SerialNumber": "123456789"}, "ValidationError", "SerialNumber"),
        ({"TokenCode": "123456"}, "ValidationError", "TokenCode"),
    ],
)
def test_invalid_and_unsupported_members(sts, role, members, code, message):
    with refused(code, message):
        sts.assume_role(**role(), **members)


def test_empty_lists_are_accepted(daemon, role):
    # Otherwise the page on compatibility would list these members as supported.
    sts = daemon.client("sts", recorded=False)
    assert sts.assume_role(**role(), Tags=[], PolicyArns=[], TransitiveTagKeys=[])["Credentials"]


def test_a_chained_session_lasts_an_hour_and_keeps_its_source(daemon, sts, role):
    chained = daemon.client("sts", sts.assume_role(**role(), SourceIdentity="alice")["Credentials"])
    assert chained.assume_role(**role())["SourceIdentity"] == "alice"
    with refused("ValidationError", "exceeds the 1 hour session limit for roles assumed by role chaining."):
        chained.assume_role(**role(), DurationSeconds=3601)
    with refused("AccessDenied"):
        chained.get_session_token()


def test_parts_of_different_sessions_do_not_combine(daemon, sts, role):
    first, second = (sts.assume_role(**role())["Credentials"] for _ in range(2))
    changes = [{part: second[part]} for part in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
    for change in [*changes, {"SessionToken": None}, {"SessionToken": first["SessionToken"][:-4]}]:
        with refused("InvalidClientTokenId", status=403):
            daemon.client("sts", first | change).get_caller_identity()


def test_revoking_sessions_takes_effect_at_once(daemon, sts, role):
    request = role()
    events = daemon.client("events", sts.assume_role(**request)["Credentials"])
    events.list_rules()
    daemon.bascule("role", "revoke-sessions", request["RoleArn"].rpartition("/")[2])
    with refused("AccessDeniedException", "revoked"):
        events.list_rules()


def test_a_user_session_cannot_outlive_its_key(daemon, iam):
    user = daemon.user(EVERYTHING)
    keys = daemon.client("sts", user).get_session_token(DurationSeconds=900)["Credentials"]
    assert keys["Expiration"].timestamp() == pytest.approx(time.time() + 900, abs=30)
    assert daemon.client("sts", keys).get_caller_identity()["Arn"] == user["Arn"]
    with refused("AccessDenied", "session credentials"):
        daemon.client("sts", keys).get_session_token()
    with refused("AccessDenied", "GetSessionToken"):
        daemon.client("iam", keys).create_access_key(UserName=user["UserName"])
    iam.delete_access_key(UserName=user["UserName"], AccessKeyId=user["AccessKeyId"])
    with refused("AccessDeniedException", "access key"):
        daemon.client("events", keys).list_rules()


def test_a_user_session_has_only_the_permissions_of_its_user(daemon, nobody):
    keys = daemon.client("sts", nobody).get_session_token()["Credentials"]
    with refused("AccessDeniedException"):
        daemon.client("events", keys).list_rules()


def test_cli(daemon, role):
    keys = daemon.aws("sts", "get-session-token")["Credentials"]
    session = daemon.aws("sts", "assume-role", "--role-arn", role()["RoleArn"], "--role-session-name", "cli", keys=keys)
    assert daemon.aws("sts", "get-caller-identity", keys=session["Credentials"])["Arn"].endswith("/cli")
