//! The permissions for sending messages, redriving dead letters, tagging queues and policies, and OIDC providers.

use bascule_api::v1;

use super::{Row, full, row, text};

const QUEUE: &str = "sqs:direct";
const POLICY: &str = "iam:policy/Tagged";
const PROVIDER: &str = "iam:oidc-provider/id.example:8443/a";

pub fn rows() -> Vec<Row> {
    [queues(), dead_letters(), policy_tags(), providers()].into_iter().flatten().collect()
}

fn queues() -> Vec<Row> {
    vec![
        row!(CreateQueue { name: text("direct"), tags: [(text("team"), text("a"))].into() } => [
            ("sqs:CreateQueue", QUEUE), ("sqs:TagQueue", QUEUE),
        ]),
        row!(SendMessage {
            queue_name: text("direct"), entries: vec![v1::SendMessageEntry { body: text("x"), ..Default::default() }],
        } => [("sqs:SendMessage", QUEUE)]),
        row!(GetQueueArn { queue_name: text("direct") } => [("sqs:GetQueueUrl", QUEUE)]),
        row!(TagQueue { queue_name: text("direct"), tags: [(text("team"), text("a"))].into() } => [
            ("sqs:TagQueue", QUEUE),
        ]),
        row!(UntagQueue { queue_name: text("direct"), tag_keys: vec![text("team")] } => [("sqs:UntagQueue", QUEUE)]),
        row!(ListQueueTags { queue_name: text("direct") } => [("sqs:ListQueueTags", QUEUE)]),
    ]
}

fn dead_letters() -> Vec<Row> {
    vec![
        row!(RedriveDeadLetters { all: true } => [("bascule:RedriveDeadLetters", "events:event-bus/default")]),
        row!(PurgeDeadLetters { all: true } => [("bascule:PurgeDeadLetters", "events:event-bus/default")]),
    ]
}

fn policy_tags() -> Vec<Row> {
    vec![
        row!(CreatePolicy {
            policy_name: text("Tagged"), policy_document: bascule_tests::principals::allow("events:PutEvents", "*"),
            tags: [(text("team"), text("a"))].into(),
        } => [("iam:CreatePolicy", POLICY), ("iam:TagPolicy", POLICY)]),
        row!(TagPolicy { policy_arn: full(POLICY), tags: [(text("team"), text("a"))].into() } => [
            ("iam:TagPolicy", POLICY),
        ]),
        row!(UntagPolicy { policy_arn: full(POLICY), tag_keys: vec![text("team")] } => [("iam:UntagPolicy", POLICY)]),
    ]
}

fn providers() -> Vec<Row> {
    vec![
        row!(CreateOidcProvider { name: text("id.example:8443/a"), client_ids: vec![text("app")] } => [
            ("iam:CreateOpenIDConnectProvider", PROVIDER),
        ]),
        row!(DescribeOidcProvider { name: text("id.example:8443/a") } => [("iam:GetOpenIDConnectProvider", PROVIDER)]),
        row!(UpdateOidcProvider { name: text("id.example:8443/a"), client_ids: vec![text("app")] } => [
            ("iam:UpdateOpenIDConnectProvider", PROVIDER),
        ]),
        row!(DeleteOidcProvider { name: text("id.example:8443/a") } => [("iam:DeleteOpenIDConnectProvider", PROVIDER)]),
        row!(ListOidcProviders { page_size: 1 } => [("iam:ListOpenIDConnectProviders", "*")]),
    ]
}
