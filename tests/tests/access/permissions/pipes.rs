//! Permission test rows for pipes. The one that names a database stays stopped, so nothing connects to it.

use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{NoAuthorization, PipeState};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::principals::{allow, trust};

use super::{Row, full, row, text};

const PIPE: &str = "pipes:pipe/p";
const OUTBOX: &str = "pipes:pipe/outbox";
const SOURCE: &str = "sqs:jobs";
const PASS: (&str, &str) = ("iam:PassRole", "iam:role/piper");
const RECEIVE: (&str, &str) = ("sqs:ReceiveMessage", SOURCE);
const DELETE: (&str, &str) = ("sqs:DeleteMessage", SOURCE);
const CONNECTION: (&str, &str) = ("bascule:UseConnection", "events:connection/database");

/// Creates the role, the queues and the connection.
pub async fn set_up(operator: &Client) -> Outcome {
    operator.role("piper", &trust(r#"{"Service":"pipes.amazonaws.com"}"#), &allow("*", "*")).await?;
    for queue in ["jobs", "done"] {
        operator.queue(queue).await?;
    }
    operator.connection("database", Method::None(NoAuthorization {})).await.map(drop)
}

/// The rows of all operations on pipes.
pub fn rows() -> Vec<Row> {
    let (name, outbox, desired_state) = (|| text("p"), || text("outbox"), PipeState::Stopped.into());
    let (role, done, tags) = (|| full(PASS.1), || full("sqs:done"), || [(text("team"), text("shop"))].into());
    let (bus, connection) = (full("events:event-bus/default"), || full(CONNECTION.1));
    vec![
        row!(CreatePipe {
            name: name(), role_arn: role(), source: full(SOURCE), target: done(), desired_state, tags: tags(),
        } => [("pipes:CreatePipe", PIPE), ("pipes:TagResource", PIPE), PASS, RECEIVE, DELETE]),
        row!(CreatePipe {
            name: outbox(),
            role_arn: role(),
            source: text("postgres://127.0.0.1:9/shop"),
            connection_arn: connection(),
            target: done(),
            desired_state,
        } => [("pipes:CreatePipe", OUTBOX), PASS, CONNECTION]),
        row!(UpdatePipe { name: name(), target: Some(bus) } => [("pipes:UpdatePipe", PIPE), PASS, RECEIVE, DELETE]),
        row!(UpdatePipe { name: outbox(), connection_arn: Some(connection()) } => [
            ("pipes:UpdatePipe", OUTBOX), PASS, CONNECTION,
        ]),
        row!(DescribePipe { name: name() } => [("pipes:DescribePipe", PIPE)]),
        row!(ListPipes {} => [("pipes:ListPipes", "*")]),
        row!(StartPipe { name: name() } => [("pipes:StartPipe", PIPE)]),
        row!(GetPipeStatus { name: name() } => [("pipes:DescribePipe", PIPE)]),
        row!(StopPipe { name: name() } => [("pipes:StopPipe", PIPE)]),
        row!(TagResource { resource_arn: full(PIPE), tags: tags() } => [("pipes:TagResource", PIPE)]),
        row!(ListTagsForResource { resource_arn: full(PIPE) } => [("pipes:ListTagsForResource", PIPE)]),
        row!(UntagResource { resource_arn: full(PIPE), tag_keys: vec![text("team")] } => [
            ("pipes:UntagResource", PIPE),
        ]),
        row!(DeletePipe { name: name() } => [("pipes:DeletePipe", PIPE)]),
    ]
}
