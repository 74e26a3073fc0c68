//! Reads what the map shows, with a limited number of calls, and notes what it could not read.

use std::collections::BTreeSet;

use futures_util::future::join_all;

use bascule_api::admin::v1::{DescribeDeliveryRequest, TargetDelivery};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    EventSource, GetMetricTotalsRequest, GetPipeStatusResponse, ListEventBusesRequest, ListEventSourcesRequest,
    ListPipesRequest, ListRulesRequest, ListSchedulesRequest, ListTargetsByRuleRequest, ListWebhookSourcesRequest,
    Pipe, RecentEvent, Rule, Schedule, SearchEventsRequest, WebhookSource,
};
use bascule_model::time::Millis;

use crate::html::format;
use crate::pages::map::selection::{Filter, Fold, Rank, pick};
use crate::pages::map::totals::{METRICS, Totals};
use crate::pages::pipes;
use crate::pages::queues::{ListedQueue, problem};
use crate::visit::Visit;

/// Buses that are drawn. Each takes a search for its senders.
const BUSES_COUNT: usize = 6;
/// Rules that are drawn, of all buses together. Each takes a call for its targets.
pub(super) const RULES_COUNT: usize = 15;
/// Pipes whose health is read.
const PIPES_COUNT: usize = 8;
/// Calls that list rules, after the first for each bus. Each returns up to 100.
const MORE_RULES_CALLS: usize = 12;
/// Calls that list queues. Each returns up to 100.
const QUEUES_CALLS: usize = 5;
/// The newest events of a bus, whose origins are its senders.
pub(super) const SAMPLE_EVENTS: u32 = 50;
/// How many rules show whether the viewer may read targets.
const PROBED_RULES_COUNT: usize = 3;
/// How old those events may be.
const SAMPLE_MS: u64 = 3_600_000;

/// What the API has said about the account.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) filter: Filter,
    pub(super) now: Millis,
    /// `:REGION:ACCOUNT:`, as in the ARNs of the account's own resources.
    pub(super) home: String,
    pub(super) totals: Totals,
    /// The buses that the filter suggests.
    pub(super) bus_names: Vec<String>,
    pub(super) buses: Vec<Bus>,
    pub(super) other_buses: Fold,
    pub(super) queues: Vec<ListedQueue>,
    pub(super) has_all_queues: bool,
    pub(super) webhooks: Vec<WebhookSource>,
    pub(super) partners: Vec<EventSource>,
    pub(super) schedules: Vec<Schedule>,
    /// Each with its status, if that was read.
    pub(super) pipes: Vec<(Pipe, Option<GetPipeStatusResponse>)>,
    /// Sentences that say what is missing, and why.
    pub(super) left_out: BTreeSet<String>,
}

/// A bus that is drawn.
#[derive(Default)]
pub(super) struct Bus {
    pub(super) name: String,
    /// Each with its targets, if they were read.
    pub(super) rules: Vec<(Rule, Option<Vec<TargetDelivery>>)>,
    pub(super) other_rules: Fold,
    /// Newest first.
    pub(super) sample: Vec<RecentEvent>,
    /// Whether an earlier update read the sample, so that it gives only the shares of the senders.
    pub(super) is_sample_old: bool,
}

pub(super) async fn read(visit: &Visit<'_>, filter: Filter, window_seconds: u32) -> Survey {
    let home = format!(":{}:{}:", visit.region(), visit.session.identity.account);
    let mut survey = Survey { filter, now: visit.now, home, ..Survey::default() };
    let has_more_buses = Box::pin(survey.read_lists(visit, window_seconds)).await;
    survey.choose_buses(has_more_buses);
    let listed = Box::pin(survey.read_rules(visit)).await;
    survey.choose_rules(listed);
    Box::pin(survey.read_details(visit)).await;
    survey
}

impl Survey {
    /// The name of the account's own bus with this ARN.
    pub(super) fn bus_of<'a>(&self, arn: &'a str) -> Option<&'a str> {
        arn.split_once(&self.home)?.1.strip_prefix("event-bus/")
    }

    /// Returns the response, or notes that `subject` is left out.
    fn or_note<T>(&mut self, subject: &str, result: Result<T, Refusal>) -> Option<T> {
        let note = |it: Refusal| {
            let why = if it.reason == Reason::AccessDenied { "you lack the right." } else { &it.message };
            self.left_out.insert(format!("{subject}: {why}"))
        };
        result.map_err(note).ok()
    }

    /// Returns the first page of a list, and notes if there is another.
    fn first_page<T>(&mut self, subject: &str, result: Result<(Vec<T>, String), Refusal>) -> Vec<T> {
        let (items, next_page_token) = self.or_note(subject, result).unwrap_or_default();
        if !next_page_token.is_empty() {
            self.left_out.insert(format!("{subject}: all but the first {}.", format::count(items.len() as u64)));
        }
        items
    }

    /// Returns whether there are more buses than were listed.
    async fn read_lists(&mut self, visit: &Visit<'_>, window_seconds: u32) -> bool {
        let metric_names = METRICS.map(str::to_owned).to_vec();
        let (totals, buses, queues, webhooks, partners, schedules, pipes) = tokio::join!(
            visit.call(GetMetricTotalsRequest { metric_names, window_seconds }),
            visit.call(ListEventBusesRequest { allow_stale: true, ..Default::default() }),
            list_queues(visit),
            visit.call(ListWebhookSourcesRequest { allow_stale: true, ..Default::default() }),
            visit.call(ListEventSourcesRequest { allow_stale: true, ..Default::default() }),
            visit.call(ListSchedulesRequest { recurring_only: true, allow_stale: true, ..Default::default() }),
            visit.call(ListPipesRequest { allow_stale: true, ..Default::default() }),
        );
        if let Some(mut totals) = self.or_note("Rates, and the trouble of buses and of folded rules", totals) {
            self.left_out.extend(std::mem::take(&mut totals.notes));
            self.totals = Totals::of(totals);
        }
        self.has_all_queues = queues.as_ref().is_ok_and(|(_, next_page_token)| next_page_token.is_empty());
        self.queues = self.first_page("Queues and their consumers", queues);
        if self.queues.iter().any(|it| problem::of(&it.status).is_some_and(|(severity, _)| !severity.is_trouble())) {
            self.left_out.insert("The problems of some queues, which could not be checked.".to_owned());
        }
        self.webhooks = self.first_page("Webhook sources", webhooks.map(|it| (it.webhook_sources, it.next_page_token)));
        self.partners = self.first_page("Partners", partners.map(|it| (it.event_sources, it.next_page_token)));
        self.schedules = self.first_page("Schedules", schedules.map(|it| (it.schedules, it.next_page_token)));
        let pipes = self.first_page("Pipes", pipes.map(|it| (it.pipes, it.next_page_token)));
        self.pipes = pipes.into_iter().map(|it| (it, None)).collect();
        let buses = buses.map(|it| (it.event_buses.into_iter().map(|it| it.name).collect(), it.next_page_token));
        let has_more = buses.as_ref().is_ok_and(|(_, next_page_token)| !next_page_token.is_empty());
        self.bus_names = match self.filter.bus.as_str() {
            "" => self.first_page("Buses that the filter does not name", buses),
            _ => buses.unwrap_or_default().0,
        };
        has_more
    }

    pub(super) fn choose_buses(&mut self, has_more: bool) {
        let is_all = self.filter.bus.is_empty();
        let names = if is_all { self.bus_names.clone() } else { vec![self.filter.bus.clone()] };
        let rank = |bus: &String| match self.filter.admits(bus) {
            // A bus whose name was asked for comes before those in which it may be found.
            true if self.filter.has_name() => Rank { count: u64::MAX, ..self.totals.bus(bus).rank() },
            true => self.totals.bus(bus).rank(),
            false => {
                let rules = self.totals.rules(bus).filter(|rule| self.filter.admits(rule));
                Fold::of(rules.map(|rule| self.totals.rule(bus, rule).rank()), false).rank
            }
        };
        let (mut shown, rest) = pick(names, BUSES_COUNT, rank);
        if !self.filter.has_name() {
            self.other_buses = Fold::of(rest.iter().map(rank), has_more && is_all);
        } else if !rest.is_empty() {
            let count = format::count(rest.len() as u64);
            self.left_out.insert(format!("Buses that were not searched for the name: {count}. Choose a bus."));
        }
        shown.sort();
        self.buses = shown.into_iter().map(|name| Bus { name, ..Bus::default() }).collect();
    }

    /// Returns for each bus its rules and the token of the next page, or nothing if they cannot be listed.
    async fn read_rules(&mut self, visit: &Visit<'_>) -> Vec<Option<(Vec<Rule>, String)>> {
        let list = |bus: &str, page_token| {
            let event_bus_name = bus.to_owned();
            visit.call(ListRulesRequest { event_bus_name, page_token, allow_stale: true, ..Default::default() })
        };
        let names: Vec<String> = self.buses.iter().map(|it| it.name.clone()).collect();
        let first_pages = join_all(names.iter().map(|bus| list(bus, String::new()))).await;
        let (mut all, mut calls_left) = (Vec::new(), MORE_RULES_CALLS);
        for (bus, first) in names.iter().zip(first_pages) {
            let subject = format!("The rules of `{bus}`");
            let mut listed = self.or_note(&subject, first).map(|it| (it.rules, it.next_page_token));
            while let Some((rules, token)) = listed.as_mut().filter(|(_, token)| !token.is_empty() && calls_left > 0) {
                calls_left -= 1;
                let Some(page) = self.or_note(&subject, list(bus, token.clone()).await) else { break };
                rules.extend(page.rules);
                *token = page.next_page_token;
            }
            all.push(listed);
        }
        all
    }

    pub(super) fn choose_rules(&mut self, listed: Vec<Option<(Vec<Rule>, String)>>) {
        let mut candidates = Vec::new();
        for (at, (bus, listed)) in self.buses.iter_mut().zip(listed).enumerate() {
            let Some((mut rules, next_page_token)) = listed else { continue };
            if !next_page_token.is_empty() {
                bus.other_rules.has_more = true;
                let count = format::count(rules.len() as u64);
                self.left_out.insert(format!("The idle rules of `{}` after its first {count}.", bus.name));
                // The list is in order of name. The totals name those after it that matter.
                let last = rules.last().map(|it| it.name.clone()).unwrap_or_default();
                let later = self.totals.rules(&bus.name).filter(|name| **name > last);
                rules.extend(later.map(|name| Rule { name: name.clone(), ..Rule::default() }));
            }
            rules.retain(|rule| self.filter.admits(&bus.name) || self.filter.admits(&rule.name));
            let ranked = rules.into_iter().enumerate();
            candidates.extend(ranked.map(|(nth, it)| (nth, at, self.totals.rule(&bus.name, &it.name).rank(), it)));
        }
        // Among equals, the buses take turns.
        candidates.sort_by_key(|(nth, at, ..)| (*nth, *at));
        let (shown, rest) = pick(candidates, RULES_COUNT, |(_, _, rank, _)| *rank);
        shown.into_iter().for_each(|(_, at, _, rule)| self.buses[at].rules.push((rule, None)));
        rest.into_iter().for_each(|(_, at, rank, _)| self.buses[at].other_rules.add(rank));
    }

    /// Whether a schedule or a pipe with this name and target is on the map.
    pub(super) fn shows(&self, name: &str, target_arn: &str) -> bool {
        match self.bus_of(target_arn) {
            Some(bus) => self.buses.iter().any(|it| it.name == bus),
            None => {
                self.filter.bus.is_empty()
                    && (self.filter.admits(name) || self.filter.admits(format::name_of(target_arn)))
            }
        }
    }

    async fn read_details(&mut self, visit: &Visit<'_>) {
        let mut pipes: Vec<Pipe> = std::mem::take(&mut self.pipes).into_iter().map(|(pipe, _)| pipe).collect();
        pipes.retain(|it| self.shows(&it.name, &it.target));
        let names: Vec<String> = self.buses.iter().map(|bus| bus.name.clone()).collect();
        let samples: Vec<_> = names.iter().map(|bus| read_sample(visit, bus)).collect();
        let rules =
            self.buses.iter().flat_map(|bus| bus.rules.iter().map(|(rule, _)| (bus.name.clone(), rule.name.clone())));
        let rules: Vec<_> = rules.collect();
        let checked = &pipes[..pipes.len().min(PIPES_COUNT)];
        let (targets, samples, statuses) =
            tokio::join!(read_all_targets(visit, &rules), join_all(samples), pipes::statuses(visit, checked));
        let (mut buses, mut targets) = (std::mem::take(&mut self.buses), targets.into_iter());
        for (bus, sample) in buses.iter_mut().zip(samples) {
            (bus.sample, bus.is_sample_old) =
                self.or_note(&format!("The senders of `{}`", bus.name), sample).unwrap_or_default();
            for ((_, slot), (found, described)) in bus.rules.iter_mut().zip(&mut targets) {
                let subject = if found.is_some() { "The state of some targets" } else { "The targets of some rules" };
                self.or_note(subject, described);
                *slot = found;
            }
        }
        self.buses = buses;
        if pipes.len() > PIPES_COUNT {
            self.left_out.insert(format!("The health of all but {PIPES_COUNT} pipes. The overview checks all."));
        }
        let mut statuses = statuses.into_iter();
        for pipe in pipes {
            let status = statuses.next().and_then(|it| self.or_note("The health of some pipes", it));
            self.pipes.push((pipe, status));
        }
    }
}

/// Returns the newest events of a bus, and whether an earlier update read them. Only a full sample is reused.
async fn read_sample(visit: &Visit<'_>, bus: &str) -> Result<(Vec<RecentEvent>, bool), Refusal> {
    let kept = visit.session.event_samples.lock().get(bus, visit.now);
    if let Some(events) = kept.filter(|_| visit.is_update()) {
        return Ok((events, true));
    }
    let request = SearchEventsRequest {
        event_bus_name: bus.to_owned(),
        start_time: Some(timestamp(Millis(visit.now.0.saturating_sub(SAMPLE_MS)))),
        page_size: SAMPLE_EVENTS,
        ..Default::default()
    };
    let events = visit.call(request).await.map(|it| it.events);
    let full = events.as_deref().ok().filter(|events| events.len() >= SAMPLE_EVENTS as usize);
    visit.session.event_samples.lock().set(bus, full, visit.now);
    Ok((events?, false))
}

async fn list_queues(visit: &Visit<'_>) -> Result<(Vec<ListedQueue>, String), Refusal> {
    let (mut all, mut token) = (Vec::new(), String::new());
    for _ in 0..QUEUES_CALLS {
        let (page, next) = ListedQueue::all_of(visit.call(ListedQueue::request(token)).await?);
        all.extend(page);
        token = next;
        if token.is_empty() {
            break;
        }
    }
    Ok((all, token))
}

/// The targets of a rule if there is a way to read them, and whether their state was read too.
type Targets = (Option<Vec<TargetDelivery>>, Result<(), Refusal>);

/// Many denials would look like an attack. So a call that is denied for the first rules is not made for the others.
async fn read_all_targets(visit: &Visit<'_>, rules: &[(String, String)]) -> Vec<Targets> {
    let (first, rest) = rules.split_at(rules.len().min(PROBED_RULES_COUNT));
    let mut all = join_all(first.iter().map(|(bus, rule)| read_targets(visit, bus, rule, None))).await;
    let denial_of = |it: &Targets| it.1.clone().err().filter(|refusal| refusal.reason == Reason::AccessDenied);
    let denial = all.iter().map(denial_of).collect::<Option<Vec<_>>>().and_then(|mut denials| denials.pop());
    match denial {
        Some(denial) if all.iter().all(|it| it.0.is_none()) => all.resize(rules.len(), (None, Err(denial))),
        _ => all.extend(join_all(rest.iter().map(|(bus, rule)| read_targets(visit, bus, rule, denial.clone()))).await),
    }
    all
}

/// With a `denial`, it does not ask for the state.
async fn read_targets(visit: &Visit<'_>, bus: &str, rule: &str, denial: Option<Refusal>) -> Targets {
    let (event_bus_name, rule) = (bus.to_owned(), rule.to_owned());
    let describe =
        DescribeDeliveryRequest { event_bus_name: event_bus_name.clone(), rule: rule.clone(), ..Default::default() };
    let refusal = match denial {
        Some(denial) => denial,
        None => match visit.call(describe).await {
            Ok(it) => return (Some(it.targets), Ok(())),
            Err(refusal) => refusal,
        },
    };
    let listed = visit.call(ListTargetsByRuleRequest { event_bus_name, rule, allow_stale: true, ..Default::default() });
    let targets = listed.await.ok().map(|it| {
        let targets = it.targets.into_iter();
        targets.map(|it| TargetDelivery { target_id: it.id, target_arn: it.arn, ..Default::default() }).collect()
    });
    (targets, Err(refusal))
}
