"""An account that blocks public access refuses public policies on the AWS endpoint too."""

from harness import policy, refused
from harness.daemon import Daemon

BLOCKED = "this account blocks public access"


def test_public_policies_are_refused(tmp_path):
    with Daemon(tmp_path) as daemon:
        daemon.bascule("account", "settings", "--block-public-access", "true")
        events, sqs, iam = (daemon.client(service) for service in ("events", "sqs", "iam"))
        with refused("ValidationException", BLOCKED):
            events.put_permission(Action="events:PutEvents", Principal="*", StatementId="all")
        with refused("MalformedPolicyDocument", BLOCKED):
            trust = policy({"Principal": "*", "Action": "sts:AssumeRole"})
            iam.create_role(RoleName="open", AssumeRolePolicyDocument=trust)
        github = "token.actions.githubusercontent.com"
        provider = {"Federated": f"arn:aws:iam::{daemon.account}:oidc-provider/{github}"}

        def create_role(subject):
            condition = {"StringLike": {f"{github}:sub": subject}}
            trust = policy({"Principal": provider, "Action": "sts:AssumeRoleWithWebIdentity", "Condition": condition})
            iam.create_role(RoleName="ci", AssumeRolePolicyDocument=trust)

        for subject in ["repo:*", "repo:*:ref:refs/heads/main", "repo:shop*"]:
            with refused("MalformedPolicyDocument", BLOCKED):
                create_role(subject)
        create_role("repo:shop/*")
        attributes = {"Policy": policy({"Principal": "*", "Action": "sqs:SendMessage", "Resource": "*"})}
        with refused("InvalidAttributeValue", BLOCKED):
            sqs.create_queue(QueueName="open", Attributes=attributes)
        assert not sqs.list_queues().get("QueueUrls")
        url = sqs.create_queue(QueueName="open")["QueueUrl"]
        with refused("InvalidAttributeValue", BLOCKED):
            sqs.set_queue_attributes(QueueUrl=url, Attributes=attributes)
