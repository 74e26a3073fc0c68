//! Creates, edits, pauses and resumes webhook sources, and replaces their secrets.

use bascule_api::status::Refusal;
use bascule_api::v1::{
    CreateWebhookSourceRequest, DescribeWebhookSourceRequest, UpdateWebhookSourceRequest, WebhookPreset, WebhookSource,
};

use crate::actions::choices::Choices;
use crate::actions::form::{Form, Saving};
use crate::actions::{Change, outcome};
use crate::html::{format, links};
use crate::visit::Visit;

const PRESETS: [(&str, &str, i32); 5] = [
    ("standard", "Standard Webhooks", WebhookPreset::Standard as i32),
    ("github", "GitHub", WebhookPreset::Github as i32),
    ("stripe", "Stripe", WebhookPreset::Stripe as i32),
    ("slack", "Slack", WebhookPreset::Slack as i32),
    ("shopify", "Shopify", WebhookPreset::Shopify as i32),
];
/// The API could generate a secret, but the console would have to show it.
const SECRET_HINT: &str = "Enter the secret that the sender signs with. The console never shows a secret. To have \
                           one generated, run the command without `--secret-file`.";

pub(crate) fn sender(preset: i32) -> &'static str {
    PRESETS.iter().find(|(.., value)| *value == preset).map_or("custom signature", |(_, label, _)| label)
}

pub(crate) async fn stored_source(visit: &Visit<'_>) -> Result<WebhookSource, Refusal> {
    let request = DescribeWebhookSourceRequest { name: visit.param("name"), allow_stale: false };
    Ok(visit.call(request).await?.webhook_source.unwrap_or_default())
}

pub(super) async fn put(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let saving = Saving::of(visit, "webhook source", validate_only);
    let stored = if saving.is_new() { WebhookSource::default() } else { stored_source(visit).await? };
    let (mut form, buses) = (Form::new(visit), Choices::buses(visit).await);
    let name = form.name(&stored.name);
    let event_bus_arn = form.pick("Bus", "bus", &stored.event_bus_arn, &buses);
    form.require(!event_bus_arn.is_empty(), "Pick the bus that gets the events.");
    let source = form.line("Source of its events", "source", &stored.source, "github");
    form.require(!source.is_empty(), "Enter the source of its events.");
    let (mut preset, mut secret) = (stored.preset, None);
    if saving.is_new() {
        preset = form.one_of("Sender", "preset", preset, &PRESETS);
        secret = form.secret("Secret", "secret-file");
        form.require(secret.is_some(), "Enter the secret.");
        form.hint(SECRET_HINT);
    }
    let description = form.line("Description", "description", &stored.description, "");
    let save = async {
        form.check()?;
        let name = name.clone();
        if saving.is_new() {
            let rest = CreateWebhookSourceRequest { preset, secret, validate_only, ..Default::default() };
            visit.call(CreateWebhookSourceRequest { name, description, event_bus_arn, source, ..rest }).await?;
            return Ok("Its page has the path to give to the sender.".to_owned());
        }
        let (description, event_bus_arn, source) = (Some(description), Some(event_bus_arn), Some(source));
        let rest = UpdateWebhookSourceRequest { validate_only, ..Default::default() };
        visit.call(UpdateWebhookSourceRequest { name, description, event_bus_arn, source, ..rest }).await?;
        Ok("Its path and its secret stay.".to_owned())
    };
    let result = save.await;
    Ok(saving.change(form, ("webhook", &name), result, ("/webhooks", links::named("/webhook", &name))))
}

pub(super) async fn set_paused(visit: &Visit<'_>, is_paused: bool, validate_only: bool) -> Result<Change, Refusal> {
    let name = visit.param("name");
    let (verb, done, consequence) = match is_paused {
        true => ("Pause", "paused", "It answers with 503 and stores nothing. Not every sender tries again later."),
        false => ("Resume", "resumed", "It then accepts requests again."),
    };
    let request =
        UpdateWebhookSourceRequest { name: name.clone(), paused: Some(is_paused), validate_only, ..Default::default() };
    let result = visit.call(request).await.map(|_| outcome(validate_only, "The webhook source", done, consequence));
    let command = format::command(&format!("webhook {}", verb.to_lowercase()), &[&name], &[]);
    Ok(Change::new(format!("{verb} webhook source `{name}`"), command, result, links::named("/webhook", &name)))
}

pub(super) async fn rotate(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (name, mut form) = (visit.param("name"), Form::new(visit));
    let secret = form.secret("New secret", "secret-file");
    form.require(secret.is_some(), "Enter the new secret.");
    form.hint(SECRET_HINT);
    let previous_secret_seconds = form.number("Seconds that the old one still works", "keep-previous", None, "900");
    let rotate = async {
        form.check()?;
        let rest = UpdateWebhookSourceRequest { secret, previous_secret_seconds, validate_only, ..Default::default() };
        visit.call(UpdateWebhookSourceRequest { name: name.clone(), ..rest }).await?;
        Ok(outcome(validate_only, "The secret", "replaced", "The sender needs the new one before the old one ends."))
    };
    let (result, back) = (rotate.await, links::named("/webhook", &name));
    Ok(form.change(format!("Replace the secret of `{name}`"), ("webhook rotate", &name), result, back))
}
