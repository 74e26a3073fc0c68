//! Finds what a change of behavior touches in one account. The cluster itself belongs to its default account.

use bascule_api::v1::CreateWebhookSourceRequest;
use bascule_model::arn::Arn;
use bascule_model::target::Target;
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::level::resources::WEBHOOK_SOURCE;
use bascule_view::{Bus, View};
use bascule_webhooks::Settings;

use super::Comparison;

/// Returns the ARNs of what is touched.
pub(super) type Affected = fn(&Comparison<'_>) -> Vec<String>;

fn cluster_if(it: &Comparison<'_>, is_affected: impl FnOnce(&View) -> bool) -> Vec<String> {
    let own = it.before.cluster.as_ref().filter(|cluster| cluster.scope.account() == it.account);
    Vec::from_iter(own.filter(|_| is_affected(it.before)).map(|cluster| cluster.arn()))
}

fn has_targets(bus: &Bus) -> bool {
    bus.rules.values().any(|rule| !rule.targets.is_empty())
}

fn has_validators(view: &View, bus: &Bus) -> bool {
    view.validators_of(bus.uid).is_some_and(|validators| validators.iter().next().is_some())
}

pub(super) fn cluster(it: &Comparison<'_>) -> Vec<String> {
    cluster_if(it, |_| true)
}

pub(super) fn cluster_with_accounts(it: &Comparison<'_>) -> Vec<String> {
    cluster_if(it, |view| view.iam.account_count() > 1)
}

pub(super) fn cluster_with_peers(it: &Comparison<'_>) -> Vec<String> {
    cluster_if(it, |view| view.members.nodes().filter(|node| node.state != NodeState::Gone).count() > 1)
}

pub(super) fn cluster_with_targets(it: &Comparison<'_>) -> Vec<String> {
    cluster_if(it, |view| view.every_bus().any(|bus| has_targets(bus)))
}

pub(super) fn cluster_with_dead_letters(it: &Comparison<'_>) -> Vec<String> {
    cluster_if(it, |view| view.every_bus().any(|bus| has_targets(bus) || has_validators(view, bus)))
}

pub(super) fn cluster_with_principals(it: &Comparison<'_>) -> Vec<String> {
    cluster_if(it, |View { iam, .. }| {
        iam.accounts().any(|account| iam.users(account.id).next().is_some() || iam.roles(account.id).next().is_some())
    })
}

pub(super) fn buses(it: &Comparison<'_>) -> Vec<String> {
    let Some(scope) = it.scope() else { return Vec::new() };
    it.before.buses(it.account).map(|bus| Arn::bus(&scope, &bus.name).to_string()).collect()
}

pub(super) fn buses_with_token_path(it: &Comparison<'_>) -> Vec<String> {
    let Some(scope) = it.scope() else { return Vec::new() };
    let buses = it.before.buses(it.account).filter(|bus| bus.client_token_path.is_some());
    buses.map(|bus| Arn::bus(&scope, &bus.name).to_string()).collect()
}

pub(super) fn queues_that_deduplicate_content(it: &Comparison<'_>) -> Vec<String> {
    let Some(scope) = it.scope() else { return Vec::new() };
    let queues = it.before.queues(it.account).filter(|queue| queue.deduplicates_content);
    queues.map(|queue| Arn::queue(&scope, &queue.settings.name).to_string()).collect()
}

pub(super) fn rules_with_fifo_targets(it: &Comparison<'_>) -> Vec<String> {
    rules_with(it, Target::is_fifo)
}

pub(super) fn rules_with_ordered_targets(it: &Comparison<'_>) -> Vec<String> {
    rules_with(it, Target::is_ordered)
}

fn rules_with(it: &Comparison<'_>, is_affected: fn(&Target) -> bool) -> Vec<String> {
    let Some(scope) = it.scope() else { return Vec::new() };
    let rules = it.before.buses(it.account).flat_map(|bus| bus.rules.values().map(move |rule| (bus, rule)));
    let affected = rules.filter(|(_, rule)| rule.targets.values().any(|lane| is_affected(&lane.target)));
    affected.map(|(bus, rule)| Arn::rule(&scope, &bus.name, &rule.name).to_string()).collect()
}

pub(super) fn webhook_sources_without_signed_ids(it: &Comparison<'_>) -> Vec<String> {
    let Some(scope) = it.scope() else { return Vec::new() };
    let sources = it.before.resources(WEBHOOK_SOURCE.kind, it.account).filter(|source| {
        let stored = bascule_api::fields::decode::<CreateWebhookSourceRequest>(&source.spec).ok();
        // A source that cannot be read is listed, because nothing shows that it stays the same.
        stored.and_then(|stored| Settings::of(&stored).ok()).is_none_or(|settings| settings.accepts_replays())
    });
    sources.map(|source| WEBHOOK_SOURCE.arn_of(&scope, &source.name)).collect()
}
