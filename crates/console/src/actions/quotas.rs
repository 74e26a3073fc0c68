//! Changes the quotas of an account, and those on the numbers of resources.

use bascule_api::admin::v1::{DescribeQuotasRequest, UpdateAccountQuotasRequest, UpdateQuotasRequest};
use bascule_api::status::Refusal;
use bascule_model::size;

use crate::actions::form::Form;
use crate::actions::{Change, outcome};
use crate::visit::Visit;

const QUOTAS_PAGE: &str = "/quotas";

pub(super) async fn set_for_account(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (account, mut form) = (visit.param("account"), Form::new(visit));
    let text = form.line("Size of what it may store", "stored-bytes", "", "50GiB");
    let stored_bytes = size::parse(&text);
    form.require(text.is_empty() || stored_bytes.is_some(), &format!("`{text:.20}` is not a size such as `50GiB`."));
    let events_per_second = form.number("Events and messages per second", "events-per-second", None, "2000");
    form.hint("An empty field stays as it is, and 0 removes the quota.");
    form.require(stored_bytes.is_some() || events_per_second.is_some(), "Enter a quota.");
    let set = async {
        form.check()?;
        let (account_id, request_id) = (account.clone(), String::new());
        visit
            .call(UpdateAccountQuotasRequest { account_id, stored_bytes, events_per_second, request_id, validate_only })
            .await?;
        Ok(outcome(validate_only, "The account's limit", "set", "Puts beyond it fail. Nothing is deleted."))
    };
    let result = set.await;
    Ok(form.change(format!("Quotas of account `{account}`"), ("quota set", &account), result, QUOTAS_PAGE.to_owned()))
}

pub(super) async fn update(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let stored = visit.call(DescribeQuotasRequest::default()).await?.quotas.unwrap_or_default();
    let mut form = Form::new(visit);
    let mut read = |label, flag, stored| form.number(label, flag, Some(stored), "");
    let request = UpdateQuotasRequest {
        event_buses_per_account: read("Buses per account", "event-buses-per-account", stored.event_buses_per_account),
        queues_per_account: read("Queues per account", "queues-per-account", stored.queues_per_account),
        connections_per_account: read(
            "Connections per account",
            "connections-per-account",
            stored.connections_per_account,
        ),
        api_destinations_per_account: read(
            "Destinations per account",
            "api-destinations-per-account",
            stored.api_destinations_per_account,
        ),
        rules_per_event_bus: read("Rules per bus", "rules-per-event-bus", stored.rules_per_event_bus),
        targets_per_rule: read("Targets per rule", "targets-per-rule", stored.targets_per_rule),
        event_pattern_characters: read(
            "Characters per pattern",
            "event-pattern-characters",
            stored.event_pattern_characters,
        ),
        request_id: String::new(),
        validate_only,
    };
    let update = async {
        form.check()?;
        visit.call(request).await?;
        Ok(outcome(validate_only, "Each quota", "set for all accounts", "Resources beyond a lower one are kept."))
    };
    let result = update.await;
    Ok(form.change("Quotas on resources".to_owned(), ("quota update", ""), result, QUOTAS_PAGE.to_owned()))
}
