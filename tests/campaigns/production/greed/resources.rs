//! Creates and deletes what several turns need.

use anyhow::{Context as _, ensure};
use bascule_api::iam::v1::CreateAccessKeyRequest;
use bascule_api::v1::{DeleteRuleRequest, RemoveTargetsRequest, SendMessageEntry, SendMessageRequest, Target};
use bascule_egress::aws::credentials::Credentials;
use bascule_model::connection::Secret;
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use serde_json::json;

/// Rules that must not outlast their turn.
#[derive(Default)]
pub(super) struct Rules(Vec<(Client, RemoveTargetsRequest)>);

impl Rules {
    /// Creates a rule for the events of `source`, and returns its name.
    pub(super) async fn add(
        &mut self,
        client: &Client,
        bus: &str,
        source: &str,
        targets: Vec<Target>,
    ) -> Outcome<String> {
        let (rule, ids) = (format!("{source}-{}", self.0.len()), targets.iter().map(|it| it.id.clone()).collect());
        client.rule(bus, &rule, &json!({"source": [source]}).to_string()).await?;
        client.targets(bus, &rule, targets).await?;
        let event_bus_name = bus.to_owned();
        self.0.push((
            client.clone(),
            RemoveTargetsRequest { rule: rule.clone(), event_bus_name, ids, ..Default::default() },
        ));
        Ok(rule)
    }

    pub(super) async fn delete(self) -> Outcome {
        for (client, request) in self.0 {
            let (name, event_bus_name) = (request.rule.clone(), request.event_bus_name.clone());
            client.session().targets().remove_targets(request).await?;
            client
                .session()
                .rules()
                .delete_rule(DeleteRuleRequest { name, event_bus_name, ..Default::default() })
                .await?;
        }
        Ok(())
    }
}

/// Copies a target, with new ids.
pub(super) fn copies(target: &Target, count: usize) -> Vec<Target> {
    (0..count).map(|number| Target { id: format!("t{number}"), ..target.clone() }).collect()
}

/// Creates a queue with copies of a message, and returns its ARN.
pub(super) async fn fill_queue(client: &Client, name: &str, count: usize, body: &str) -> Outcome<String> {
    let arn = client.queue(name).await?;
    for entries in vec![SendMessageEntry { body: body.to_owned(), ..Default::default() }; count].chunks(10) {
        let request = SendMessageRequest { queue_name: name.to_owned(), entries: entries.into(), ..Default::default() };
        let sent = client.session().queues().send_message(request).await?.into_inner();
        ensure!(sent.failed_entry_count == 0, "{sent:?}");
    }
    Ok(arn)
}

pub(super) async fn access_key(owner: &Client, user_name: String) -> Outcome<Credentials> {
    let request = CreateAccessKeyRequest { user_name, ..Default::default() };
    let created = owner.session().access_keys().create_access_key(request).await?.into_inner();
    let (key, secret) = created.access_key.zip(created.secret_access_key).context("an answer without the key")?;
    Ok(Credentials { key_id: key.access_key_id, secret: Secret::new(secret.value), session_token: None })
}
