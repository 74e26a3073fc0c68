//! What the tests of pipes from NATS and RabbitMQ share.

use bascule_api::v1::{
    ConnectionAuthorization, CreateConnectionRequest, CreatePipeRequest, HttpParameters, PipeHealth, UpdatePipeRequest,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, signing};
use bascule_tests::peers::broker;
use bascule_tests::receiver::Receiver;
use serde_json::{Value, json};

pub(super) const NOT_INSTALLED: &str = "`./x test --long` installs the peer";
/// More than the first prefetch of RabbitMQ.
const GOOD_MESSAGES: usize = 120;

/// Creates a connection, and returns its ARN.
pub(super) async fn connection(client: &Client, name: &str, authorization: ConnectionAuthorization) -> Outcome<String> {
    let request =
        CreateConnectionRequest { name: name.to_owned(), authorization: Some(authorization), ..Default::default() };
    Ok(client.session().connections().create_connection(request).await?.into_inner().connection.unwrap_or_default().arn)
}

/// Returns the source settings for a broker at `url`, with a user whose password is `secret`.
pub(super) async fn source(client: &Client, url: String, user: &str) -> Outcome<CreatePipeRequest> {
    let login = ConnectionAuthorization { method: Some(broker::login(user, "secret")), ..Default::default() };
    let connection_arn = connection(client, user, login).await?;
    Ok(CreatePipeRequest { source: url, connection_arn, plaintext: true, ..Default::default() })
}

/// Waits until pipe `p` is blocked for a reason with these words.
pub(super) async fn blocked(client: &Client, words: &str) -> Outcome {
    client.pipe_until("p", |it| it.health() == PipeHealth::Blocked && it.problem.contains(words)).await.map(drop)
}

/// Creates pipe `p`, whose webhook answers with the status at `path` in each record.
pub(super) async fn pipe_to_webhook(
    client: &Client,
    receiver: &Receiver,
    source: CreatePipeRequest,
    path: &str,
) -> Outcome {
    let target = client.destination("hook", &receiver.url("/status/*"), signing()).await?;
    let (name, role_arn) = ("p".to_owned(), client.pipe_role("r").await?);
    let pipe = CreatePipeRequest { name, target, role_arn, http_parameters: status_from(path), ..source };
    client.create_pipe(pipe).await.map(drop)
}

fn status_from(path: &str) -> Option<HttpParameters> {
    Some(HttpParameters { path_parameter_values: vec![path.to_owned()], ..Default::default() })
}

/// One message that the webhook refuses, one that is too large, and good ones.
pub(super) fn mixed_messages() -> Vec<String> {
    let good = (0..GOOD_MESSAGES).map(|n| json!({"status": 200, "n": n}).to_string());
    [json!({"status": 500}).to_string(), "x".repeat(5 << 20)].into_iter().chain(good).collect()
}

/// Waits until the good [`mixed_messages`] have arrived once, and the others have failed for seconds. Returns a record.
pub(super) async fn only_the_bad_messages_wait(client: &Client, receiver: &Receiver) -> Outcome<Value> {
    let is_settled = |it: &bascule_api::v1::GetPipeStatusResponse| {
        let retried = it.failing_records.iter().filter(|record| record.attempts >= 5).count();
        (it.delivered, retried, it.backlog) == (GOOD_MESSAGES as u64, 2, Some(2))
    };
    let status = client.pipe_until("p", is_settled).await?;
    assert!(status.failing_records.iter().any(|it| it.error.contains("5242880 bytes")), "{status:?}");
    assert_eq!(receiver.at("/status/200")?.len(), GOOD_MESSAGES);
    Ok(serde_json::from_str(&receiver.at("/status/500")?[0].body)?)
}

/// Changes the pipe so that the webhook takes all. It opens its source again, and gets the refused message once more.
pub(super) async fn a_repaired_pipe_gets_the_refused_message(client: &Client, receiver: &Receiver) -> Outcome {
    let update = UpdatePipeRequest { name: "p".into(), http_parameters: status_from("201"), ..Default::default() };
    client.session().pipes().update_pipe(update).await?;
    client.pipe_until("p", |it| (it.delivered, it.failing_count, it.backlog) == (1, 1, Some(1))).await?;
    assert_eq!(receiver.at("/status/201")?.len(), 1);
    Ok(())
}
