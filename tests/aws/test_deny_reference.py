"""Compares the catalog with AWS's reference, through the linter: it warns of whatever the catalog lacks."""

import json
import os
import re
import subprocess
from fnmatch import fnmatch
from pathlib import Path

from harness import policy, reference

CATALOG = Path(__file__).parents[2] / "crates/policy/src"
ANY = "*"

OWN_ACTIONS = {
    "organizations:ListOrganizationalUnits": "lists the whole tree, and AWS only one parent's units",
}
# (action, what the linter warns of): why no request has it.
EXCEPTIONS = {
    ("sts:GetSessionToken", "sts:GetSessionToken"): "no policy applies to it in AWS either",
    (ANY, "events:ManagedBy"): "no service manages rules",
    (ANY, "events:SystemMetadata/*"): "belongs to another kind of bus",
    (ANY, "iam:*IdentityCenter*"): "there is no IAM Identity Center",
    (ANY, "iam:*IdentityProviderIssuers"): "not derived; a policy can match the issuer in the provider's ARN",
    (ANY, "iam:EnableIdentityPropagation"): "there are no context providers",
    (ANY, "iam:RequestSigninSessionDuration"): "roles have no such setting",
    (ANY, "iam:RoleTemplateARN"): "there are no role templates",
    (ANY, "kms:EncryptionContext*"): "keys are used without an encryption context",
    (ANY, "kms:MultiRegionKeyType"): "there are no multi-Region keys",
    (ANY, "kms:PolicyName"): "not derived; the only policy of a key is `default`",
    (ANY, "kms:RecipientAttestation*"): "there are no enclaves",
    (ANY, "kms:TrailingDaysWithoutKeyUsage"): "the last use of a key is not stored",
    (ANY, "kms:ViaService"): "services only encrypt and decrypt for their callers",
    (ANY, "saml:*"): "there is no SAML",
    (ANY, "sts:RequestContext*"): "the member ProvidedContexts is refused",
    (ANY, "sts:TransitiveTagKeys"): "the member is refused",
    ("sts:AssumeRoleWithWebIdentity", "aws:*Tag*"): "tokens with tags are refused",
    ("sts:AssumeRoleWithWebIdentity", "sts:*"): "the claims that only AWS defines are not read",
    ("sts:GetWebIdentityToken", ANY): "only deliveries get tokens, and they choose nothing but the audience",
    ("organizations:*", "aws:*Tag*"): "the organization has no tags",
    ("logs:UpdateDeliveryConfiguration", "aws:*Tag*"): "the request has no tags",
    ("schemas:[CL]*", "aws:ResourceTag/*"): "a listing has no single resource",
}


def catalog():
    """Returns the actions of the AWS services whose operations Bascule has."""
    services = {service for service, _ in reference.operations()} | {"organizations"}
    sources = {"catalog.rs": r'\("(\w+):(\w+)", &', "catalog/*ions.rs": r'"(\w+):(\w+)"'}
    found = (re.findall(form, path.read_text()) for files, form in sources.items() for path in CATALOG.glob(files))
    return {f"{service}:{name}" for names in found for service, name in names if service in services}


def statements(action):
    deny = {"Effect": "Deny", "Action": action, "Resource": "*"}
    yield deny
    yield from (deny | {"Resource": reference.arn(each)} for each in reference.resource_types(action).values())
    # Keys with a host name are the claims of tokens, and any claim is a key.
    keys = sorted(key for key in reference.condition_keys(action) if "." not in key.split(":")[0])
    yield from (deny | {"Condition": {"StringEquals": {key: "it"}}} for key in keys)


def warnings(every):
    """Yields (action, value). Each policy stays below the limits on size and warnings."""
    for start in range(0, len(every), 35):
        some = every[start : start + 35]
        command = [os.environ["BASCULE"], "-o", "json", "policy", "lint", "-"]
        done = subprocess.run(command, input=policy(*some), capture_output=True, text=True, env={}, timeout=60)
        assert done.returncode == 0, done.stderr
        for warning in json.loads(done.stdout).get("Warnings", []):
            yield some[int(re.search(r"\d+", warning["Place"])[0])]["Action"], warning["Value"]


def test_the_catalog_invents_no_action_of_an_aws_service():
    unknown = {action for action in catalog() if not reference.DATA.actions.action_exists(*action.split(":"))}
    assert unknown == OWN_ACTIONS.keys()


def test_the_catalog_has_the_actions_arns_and_keys_of_the_reference():
    actions = catalog() - OWN_ACTIONS.keys() | {reference.action_of(*each) for each in reference.operations()}
    found = set(warnings([statement for action in sorted(actions) for statement in statements(action)]))
    excused = {
        pattern: {each for each in found if all(map(fnmatch, each, pattern, strict=True))} for pattern in EXCEPTIONS
    }
    assert sorted(found.difference(*excused.values())) == []
    assert [pattern for pattern, uses in excused.items() if not uses] == []
