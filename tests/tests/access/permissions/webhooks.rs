//! Permission test rows for webhook sources. Whatever lets events in also needs the right to put them.

use bascule_api::v1::{UpdateWebhookSourceRequest, WebhookPreset};
use bascule_tests::client::secret;
use bascule_tests::principals::ACCOUNT;

use super::{Row, row, text};

const SOURCE: &str = "events:webhook-source/code";
const UPDATE: (&str, &str) = ("bascule:UpdateWebhookSource", SOURCE);
const PUT: (&str, &str) = ("events:PutEvents", "events:event-bus/default");

/// The rows of all operations on webhook sources.
pub fn rows() -> Vec<Row> {
    let update =
        |paused, secret| UpdateWebhookSourceRequest { name: text("code"), paused, secret, ..Default::default() };
    vec![
        row!(CreateWebhookSource {
            name: text("code"), event_bus_arn: format!("arn:aws:events:us-east-1:{ACCOUNT}:event-bus/default"),
            source: text("github"), preset: WebhookPreset::Github.into(),
        } => [("bascule:CreateWebhookSource", SOURCE), PUT]),
        row(&update(Some(true), None), &[UPDATE]),
        row(&update(Some(true), secret("a secret of the caller's choice")), &[UPDATE, PUT]),
        row(&update(Some(false), None), &[UPDATE, PUT]),
        row!(DescribeWebhookSource { name: text("code") } => [("bascule:DescribeWebhookSource", SOURCE)]),
        row!(ListWebhookSources {} => [("bascule:ListWebhookSources", "*")]),
        row!(DeleteWebhookSource { name: text("code") } => [("bascule:DeleteWebhookSource", SOURCE)]),
    ]
}
