//! Stages ten common reasons why an event does not arrive, each on its own bus and rule of one daemon.

use bascule_api::admin::v1::PauseTargetRequest;
use bascule_api::v1::{
    CreateEncryptionKeyRequest, CreateQueueRequest, DisableEncryptionKeyRequest, DisableRuleRequest, InputTransformer,
    PutEventsRequestEntry, Target,
};

use crate::Outcome;
use crate::client::{Client, entry, signing, target};
use crate::daemon::Daemon;
use crate::principals::{ACCOUNT, trust};
use crate::receiver::Receiver;

/// The id of each staged rule's only target.
pub const TARGET_ID: &str = "receiver";

/// A mistake or an outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The pattern has `OrderPlacd` for the detail type.
    Typo,
    /// The rule is disabled.
    RuleDisabled,
    /// The rule is on another bus than the event.
    WrongBus,
    /// The target's role may not send to its queue, so events wait.
    NoPermission,
    /// The webhook answers 503, so events are retried.
    TargetFails,
    /// The webhook answers 400, so events become dead letters.
    TargetRefuses,
    /// The target is paused.
    Paused,
    /// The target's queue does not exist, so events become dead letters.
    MissingQueue,
    /// The key of the target's queue is disabled, so events wait.
    KeyDisabled,
    /// The target's template gives invalid JSON, so events become dead letters.
    BadTransformer,
}

/// Every failure.
pub const ALL: [Failure; 10] = [
    Failure::Typo,
    Failure::RuleDisabled,
    Failure::WrongBus,
    Failure::NoPermission,
    Failure::TargetFails,
    Failure::TargetRefuses,
    Failure::Paused,
    Failure::MissingQueue,
    Failure::KeyDisabled,
    Failure::BadTransformer,
];

impl Failure {
    /// The name of its bus, its rule and all else that it creates. It does not give the cause away.
    #[must_use]
    pub fn name(self) -> String {
        format!("shop-{}", self as u8)
    }
}

/// A failure that lasts as long as this value.
#[derive(Debug)]
pub struct Staged {
    /// The bus that gets the events.
    pub bus: String,
    /// The bus of the rule. It differs from `bus` only for [`Failure::WrongBus`].
    pub rule_bus: String,
    /// The rule that was meant to get the events.
    pub rule: String,
    /// The first event.
    pub event_id: String,
    /// The webhook's server, if the target is one.
    pub receiver: Option<Receiver>,
    control_index: u64,
}

impl Staged {
    /// Puts one more event that fails in the same way, and returns its id.
    ///
    /// # Errors
    /// Fails if the put is rejected.
    pub async fn put(&self, client: &Client) -> Outcome<String> {
        let event = entry(&format!("com.example.{}", self.rule), "OrderPlaced", r#"{"item":"a 27\" screen"}"#);
        client.put_after(self.control_index, PutEventsRequestEntry { event_bus_name: self.bus.clone(), ..event }).await
    }
}

/// Sets a failure up, and puts its first event. It does not wait for the delivery.
///
/// # Errors
/// Fails if a call is rejected.
pub async fn stage(client: &Client, daemon: &Daemon, failure: Failure) -> Outcome<Staged> {
    let name = failure.name();
    client.bus(&name).await?;
    let mut rule_bus = name.clone();
    if failure == Failure::WrongBus {
        rule_bus.push_str("-new");
        client.bus(&rule_bus).await?;
    }
    let detail_type = if failure == Failure::Typo { "OrderPlacd" } else { "OrderPlaced" };
    let pattern = format!(r#"{{"source":["com.example.{name}"],"detail-type":["{detail_type}"]}}"#);
    client.rule(&rule_bus, &name, &pattern).await?;
    let (target, receiver) = create_target(client, daemon, failure).await?;
    let created_at = client.targets(&rule_bus, &name, vec![target]).await?;
    let control_index = switch_off(client, failure).await?.unwrap_or(created_at);
    let (bus, event_id) = (name.clone(), String::new());
    let mut staged = Staged { bus, rule_bus, rule: name, event_id, receiver, control_index };
    staged.event_id = staged.put(client).await?;
    Ok(staged)
}

async fn create_target(client: &Client, daemon: &Daemon, failure: Failure) -> Outcome<(Target, Option<Receiver>)> {
    let name = failure.name();
    let mut target = target(TARGET_ID, &format!("arn:aws:sqs:us-east-1:{ACCOUNT}:{name}"));
    match failure {
        Failure::TargetFails | Failure::TargetRefuses => {
            let receiver = Receiver::start(daemon)?;
            let url = receiver.url(if failure == Failure::TargetFails { "/status/503" } else { "/status/400" });
            target.arn = client.destination(&name, &url, signing()).await?;
            return Ok((target, Some(receiver)));
        }
        Failure::MissingQueue => return Ok((target, None)),
        Failure::KeyDisabled => {
            let key = CreateEncryptionKeyRequest { name: name.clone(), ..Default::default() };
            client.session().encryption_keys().create_encryption_key(key).await?;
            let queue = CreateQueueRequest { name: name.clone(), kms_key_identifier: name, ..Default::default() };
            client.session().queues().create_queue(queue).await?;
            return Ok((target, None));
        }
        Failure::NoPermission => {
            target.role_arn = client.role(&name, &trust(r#"{"Service":"events.amazonaws.com"}"#), "").await?;
        }
        Failure::BadTransformer => {
            // Values inside quotes are not escaped, and the event's has a quote.
            let input_paths_map = [("item".to_owned(), "$.detail.item".to_owned())].into();
            let input_template = r#"{"text": "sold: <item>"}"#.to_owned();
            target.input_transformer = Some(InputTransformer { input_paths_map, input_template });
        }
        Failure::Typo | Failure::RuleDisabled | Failure::WrongBus | Failure::Paused => {}
    }
    client.queue(&name).await?;
    Ok((target, None))
}

/// Disables or pauses what the failure is about, if anything. Returns the control index of that change.
async fn switch_off(client: &Client, failure: Failure) -> Outcome<Option<u64>> {
    let (name, session) = (failure.name(), client.session());
    Ok(Some(match failure {
        Failure::RuleDisabled => {
            let request = DisableRuleRequest { event_bus_name: name.clone(), name, ..Default::default() };
            session.rules().disable_rule(request).await?.into_inner().control_index
        }
        Failure::Paused => {
            let (event_bus_name, target_id) = (name.clone(), TARGET_ID.to_owned());
            let request = PauseTargetRequest { event_bus_name, rule: name, target_id, ..Default::default() };
            session.target_controls().pause_target(request).await?.into_inner().control_index
        }
        Failure::KeyDisabled => {
            let request = DisableEncryptionKeyRequest { name, ..Default::default() };
            session.encryption_keys().disable_encryption_key(request).await?.into_inner().control_index
        }
        _ => return Ok(None),
    }))
}
