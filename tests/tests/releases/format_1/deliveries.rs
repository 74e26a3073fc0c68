//! Checks the fixture's pending deliveries, and that its stored rules match and deliver new events.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_tests::contract::DescriptorClient;
use bascule_tests::receiver::{Receiver, Record};
use bascule_tests::{Outcome, signature, wait};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Fixture, FixtureDaemon, TARGETS};

/// The maximum retry delay, plus a margin for a slow machine.
const PENDING_LIMIT: Duration = Duration::from_secs(150);
const NEW_LIMIT: Duration = Duration::from_secs(60);
/// One target per authorization type. Each name is also the URL path.
const KINDS: [&str; 4] = ["api-key", "basic", "oauth", "signing"];

/// An event that was pending for one target.
#[derive(Debug, Deserialize)]
pub(super) struct Pending {
    event: String,
    event_id: String,
    target_id: String,
}

/// The secrets of the stored connections.
#[derive(Debug, Deserialize)]
pub(super) struct Secrets {
    api_key: String,
    basic: String,
    oauth: String,
    signing: Vec<String>,
}

/// Runs the delivery checks and adds any differences to `wrong`.
pub(super) async fn compare(said: &Fixture, wrong: &mut Vec<String>) -> Outcome {
    let mut receiver = None;
    let listen = |home: &Path| {
        let secrets: Vec<&str> = said.secrets.signing.iter().map(String::as_str).collect();
        // Use the stored certificate, because the receiver must be running before the daemon starts.
        receiver = Some(Receiver::within_at(&home.join("receiver"), &home.join("pki"), &secrets, Some(TARGETS))?);
        Ok(())
    };
    let opened = FixtureDaemon::form("rows", listen).await?;
    let receiver = receiver.context("the receiver was not started")?;
    pending(&opened.caller, &receiver, said, wrong).await?;
    new_event(&opened.caller, &receiver, said, wrong).await?;
    matching(&opened.caller, said).await?;
    let client = basic("client", &said.secrets.oauth);
    if receiver.at("/token")?.iter().any(|record| record.headers.get("authorization") != Some(&client)) {
        wrong.push("/token: it was asked for with another client or secret".to_owned());
    }
    opened.daemon.end()
}

/// Checks that each pending event arrives with its connection's credentials. Events with a one-minute age limit are
/// dead-lettered instead.
async fn pending(api: &DescriptorClient, receiver: &Receiver, said: &Fixture, wrong: &mut Vec<String>) -> Outcome {
    let key = |pending: &Pending| (pending.target_id.clone(), pending.event_id.clone());
    let mut owed: BTreeMap<(String, String), &Pending> = said.pending.iter().map(|it| (key(it), it)).collect();
    ensure!(!owed.is_empty(), "nothing was pending");
    let mut missing = String::new();
    let all = wait::until("pending events arrive", PENDING_LIMIT, async || {
        for record in receiver.records()? {
            let at = (record.path.trim_start_matches('/').to_owned(), record.event_id.clone());
            if let Some(pending) = owed.remove(&at) {
                let name = format!("/pending/{}/{}", at.0, at.1);
                let (came, stored): (Value, Value) =
                    (serde_json::from_str(&record.body)?, serde_json::from_str(&pending.event)?);
                if came != stored {
                    wrong.push(format!("{name}: it came with another text: {}", record.body));
                }
                authorised(&name, &record, &said.secrets, wrong);
            }
        }
        for letter in api.all("ListDeadLetters", json!({})).await? {
            let part = |name: &str| letter[name].as_str().unwrap_or_default().to_owned();
            // Only events that exceeded their one-minute age limit may be dead letters.
            if part("target_id") == "short"
                && let Some(pending) = owed.remove(&(part("target_id"), part("event_id")))
                && part("event") != pending.event
            {
                wrong.push(format!("/pending/short/{}: its dead letter has another text", pending.event_id));
            }
        }
        missing = format!("{:?}", owed.keys());
        Ok(owed.is_empty().then_some(()))
    });
    let all = all.await;
    all.with_context(|| format!("neither delivered nor dead letters: {missing}"))
}

/// A new event goes to every target of the old rule.
async fn new_event(api: &DescriptorClient, receiver: &Receiver, said: &Fixture, wrong: &mut Vec<String>) -> Outcome {
    let entry = json!({"source": "fixture.pending", "detail_type": "New", "detail": "{}"});
    let answer = api.call("PutEvents", json!({"entries": [entry]})).await?;
    let id = answer["entries"][0]["event_id"].as_str().with_context(|| format!("it was refused: {answer}"))?;
    let mut open = BTreeSet::from(KINDS);
    wait::until("a new event arrives by the old rules", NEW_LIMIT, async || {
        for record in receiver.records()?.into_iter().filter(|record| record.event_id == id) {
            let name = record.path.trim_start_matches('/').to_owned();
            if open.remove(name.as_str()) {
                authorised(&format!("/new/{name}"), &record, &said.secrets, wrong);
            }
        }
        Ok(open.is_empty().then_some(()))
    })
    .await
}

/// Checks that each rule of the bus `orders` still matches its entry.
async fn matching(api: &DescriptorClient, said: &Fixture) -> Outcome {
    let entries = said.matching.as_object().context("entries by rule")?;
    let taken = async || {
        let mut taken = BTreeMap::new();
        for rule in entries.keys() {
            let answer = api.call("DescribeDelivery", json!({"event_bus_name": "orders", "rule": rule})).await?;
            let count = answer["targets"][0]["delivered"].as_str().map_or(Ok(0), str::parse::<u64>)?;
            taken.insert(rule.clone(), count);
        }
        Outcome::Ok(taken)
    };
    let before = taken().await?;
    for (rule, fields) in entries {
        let mut entry = json!({"event_bus_name": "orders", "source": "x", "detail_type": "T"});
        for (name, value) in fields.as_object().context("an entry")? {
            entry[name] = if name == "detail" { Value::String(value.to_string()) } else { value.clone() };
        }
        let answer = api.call("PutEvents", json!({"entries": [entry]})).await?;
        ensure!(answer["entries"][0].get("event_id").is_some(), "the entry of `{rule}` was refused: {answer}");
    }
    let mut unmatched = Vec::new();
    let all = wait::until("every old rule matches", NEW_LIMIT, async || {
        let now = taken().await?;
        unmatched = before.iter().filter(|(rule, count)| now[*rule] <= **count).map(|(rule, _)| rule.clone()).collect();
        Ok(unmatched.is_empty().then_some(()))
    });
    let all = all.await;
    all.with_context(|| format!("these rules did not: {unmatched:?}"))
}

/// Adds an error to `wrong` if the request lacks its connection's credentials.
fn authorised(name: &str, record: &Record, secrets: &Secrets, wrong: &mut Vec<String>) {
    if !is_authorised(record, secrets) {
        wrong.push(format!("{name}: it is not authorised as its connection says: {:?}", record.headers));
    }
}

/// Whether a request carries the credentials of the connection that belongs to its URL path.
fn is_authorised(record: &Record, secrets: &Secrets) -> bool {
    let header = |name: &str| record.headers.get(name).map(String::as_str).unwrap_or_default();
    match record.path.as_str() {
        "/api-key" => header("x-api-key") == secrets.api_key,
        "/basic" => header("authorization") == basic("user", &secrets.basic),
        "/oauth" => header("authorization").starts_with("Bearer token-"),
        "/signing" => {
            let signatures = header("webhook-signature");
            let (id, time, body) = (&record.webhook_id, &record.webhook_timestamp, record.body.as_bytes());
            let verifies = |secret: &String| signature::verify(secret, id, time, body, signatures);
            signatures.split(' ').count() == secrets.signing.len() && secrets.signing.iter().all(verifies)
        }
        _ => false,
    }
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}
