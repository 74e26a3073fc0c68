//! Looks for what needs attention, and keeps track of what it could not look at.
//!
//! It checks the first 20 buses, the first 20 groups of schedules and the first 2,000 queues. The number of stuck runs
//! is the account's backlog less that of its buses. So it is approximate, is missing with more than 20 buses, and
//! names no schedule.
//!
//! In: API responses, and the buses that the overview has read.
//! Out: the notices at the top of the overview.
//! Never: "no problem" for what was not checked in full.

mod pipes;
mod queues;

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::admin::v1::DescribeClusterRequest;
use bascule_api::problems::{self, archive_gap};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    AlarmState, GetMetricDataRequest, ListAlarmsRequest, ListScheduleGroupsRequest, ListValidatorsRequest,
};
use bascule_model::time::Millis;

use crate::html::links::{self, GROUP_PREFIX, QUARANTINED};
use crate::html::{format, parts};
use crate::limits::{DETAILED_PAGE_ROWS, TROUBLE_LIMIT_ROWS, WAITING_LIMIT_SECONDS};
use crate::pages::buses::Buses;
use crate::pages::held_events;
use crate::pages::lists::read_all;
use crate::visit::Visit;

/// Dead letters that are counted for one bus or group.
const COUNTED_ROWS: u32 = 100;
/// How far back the backlog is read. Leaders sample it at least every 30 seconds.
const BACKLOG_MS: u64 = 40_000;

/// The result of some checks.
#[derive(Default)]
pub(super) struct Trouble {
    bad: Vec<Html>,
    warnings: Vec<Html>,
    /// What was checked in full, and is in order.
    fine: Vec<&'static str>,
    unchecked: Vec<Html>,
    /// Facts that are no problem.
    notes: Vec<String>,
}

impl Trouble {
    /// Runs one check. It counts as fine only if it finds nothing and leaves nothing out.
    async fn of(subject: &'static str, check: impl Future<Output = Result<Self, Refusal>>) -> Self {
        let mut found = check.await.unwrap_or_else(|refusal| Self::default().without(subject, &refusal));
        found.fine.extend(found.is_calm().then_some(subject));
        found
    }

    fn without(mut self, subject: &str, refusal: &Refusal) -> Self {
        let why = if refusal.reason == Reason::AccessDenied { "you lack the right" } else { &refusal.message };
        self.unchecked.push(html! { (subject) ": " (parts::prose(why)) });
        self
    }

    const fn is_calm(&self) -> bool {
        self.bad.is_empty() && self.warnings.is_empty() && self.unchecked.is_empty()
    }

    /// `buses` has the first buses with their traffic.
    pub(super) async fn find(visit: &Visit<'_>, buses: &Result<Buses, Refusal>) -> Self {
        let buses = || buses.as_ref().map_err(Clone::clone);
        let checks = tokio::join!(
            Box::pin(Self::of("nodes", nodes(visit))),
            Box::pin(Self::of("alarms", alarms(visit))),
            Box::pin(Self::of("waiting deliveries", backlog(visit, buses().ok()))),
            Box::pin(Self::of("queues and their consumers", queues::check(visit))),
            Box::pin(Self::of("dead letters and quarantine of buses", async { Ok(held(visit, buses()?).await) })),
            Box::pin(Self::of("failed runs of schedules", failed_runs(visit))),
            Box::pin(Self::of("pipes", pipes::check(visit))),
            Box::pin(Self::of("validators", validators(visit))),
            Box::pin(Self::of("the traffic of buses", async { Ok(traffic(buses()?)) })),
        );
        <[Self; 9]>::from(checks).into_iter().fold(Self::default(), |mut all, one| {
            all.bad.extend(one.bad);
            all.warnings.extend(one.warnings);
            all.fine.extend(one.fine);
            all.unchecked.extend(one.unchecked);
            all.notes.extend(one.notes);
            all
        })
    }

    pub(super) fn render(&self) -> Html {
        let fine = html! { "No problem was found in: " (self.fine.join(", ")) "." };
        html! {
            @if self.is_calm() { p.notice.good { (fine) } }
            @for it in &self.bad { p.notice.bad { (it) } }
            @for it in &self.warnings { p.notice.warning { (it) } }
            @if !self.unchecked.is_empty() {
                .notice.plain { p { strong { "Not checked" } } ul { @for it in &self.unchecked { li { (it) } } } }
            }
            (parts::notes(&self.notes))
            @if !self.is_calm() && !self.fine.is_empty() { p.muted { (fine) } }
        }
    }
}

async fn nodes(visit: &Visit<'_>) -> Result<Trouble, Refusal> {
    let status = visit.call(DescribeClusterRequest {}).await?;
    Ok(Trouble {
        bad: problems::find(&status).iter().map(|it| parts::prose(it)).collect(),
        unchecked: archive_gap::unchecked(&status).iter().map(|it| parts::prose(it)).collect(),
        notes: problems::old_keys(&status).into_iter().chain(problems::backups::summary(&status)).collect(),
        ..Trouble::default()
    })
}

/// The first rows, and how many more there are.
fn first(mut rows: Vec<Html>, what: &str) -> Vec<Html> {
    let more = rows.len().saturating_sub(TROUBLE_LIMIT_ROWS) as u64;
    rows.truncate(TROUBLE_LIMIT_ROWS);
    rows.extend((more > 0).then(|| html! { "And " (format::count(more)) " more " (parts::prose(what)) }));
    rows
}

async fn alarms(visit: &Visit<'_>) -> Result<Trouble, Refusal> {
    let request = |page_token| ListAlarmsRequest { page_token, ..Default::default() };
    let (all, is_whole) = read_all(visit, request, |it| (it.alarms, it.next_page_token)).await?;
    let in_state = |states: &[AlarmState], says: &str| {
        let rows = all.iter().filter(|it| states.contains(&it.state())).map(|it| {
            html! {
                strong { "The alarm " code { (it.name) } " " (says) }
                @if it.state_time.is_some() { " since " (parts::time(it.state_time.as_ref())) }
                ". " (parts::prose(&it.state_reason))
            }
        });
        first(rows.collect(), "such alarms. `bascule alarm list` shows all.")
    };
    let mut unchecked = in_state(&[AlarmState::InsufficientData], "has too little data");
    unchecked.extend((!is_whole).then(|| html! { "alarms: all but the first " (format::count(all.len() as u64)) }));
    let warnings = in_state(&[AlarmState::Unknown, AlarmState::Unspecified], "is not evaluated");
    Ok(Trouble { bad: in_state(&[AlarmState::Alarm], "is firing"), warnings, unchecked, ..Trouble::default() })
}

async fn validators(visit: &Visit<'_>) -> Result<Trouble, Refusal> {
    let request = |page_token| ListValidatorsRequest { page_token, ..Default::default() };
    let (all, is_whole) = read_all(visit, request, |it| (it.validators, it.next_page_token)).await?;
    let broken = all.iter().filter(|it| !it.problem.is_empty()).map(|it| {
        html! {
            strong { "No event passes the validator " a href=(links::named("/validator", &it.name)) { (it.name) } ". " }
            (parts::prose(&it.problem))
        }
    });
    let rest = (!is_whole).then(|| html! { "validators: all but the first " (format::count(all.len() as u64)) });
    Ok(Trouble {
        bad: first(broken.collect(), "such validators."),
        unchecked: Vec::from_iter(rest),
        ..Trouble::default()
    })
}

/// The API has no backlog for schedules, but the account's includes theirs. So what no bus accounts for is theirs.
async fn backlog(visit: &Visit<'_>, buses: Option<&Buses>) -> Result<Trouble, Refusal> {
    let request = GetMetricDataRequest {
        metric_names: vec!["PendingEvents".to_owned(), "ApproximateBacklogAge".to_owned()],
        period_seconds: 10,
        start_time: Some(timestamp(Millis(visit.now.0.saturating_sub(BACKLOG_MS)))),
        ..Default::default()
    };
    let (response, mut found) = (visit.call(request).await?, Trouble::default());
    let newest = |at: usize| Some(response.results.get(at)?.datapoints.last()?.value as u64);
    if response.results.iter().any(|it| it.is_partial) || newest(0).is_none() {
        found
            .unchecked
            .push(html! { "waiting deliveries: the latest count is incomplete. " (response.notes.join(" ")) });
    }
    let (waiting, age_seconds) = (newest(0).unwrap_or_default(), newest(1).unwrap_or_default());
    if waiting > 0 && age_seconds >= WAITING_LIMIT_SECONDS {
        let runs = buses.and_then(Buses::waiting).map(|on_buses| waiting.saturating_sub(on_buses));
        found.bad.push(html! {
            strong {
                @if waiting == 1 { "1 delivery is stuck" } @else { (format::count(waiting)) " deliveries wait" }
                @if waiting == 1 { " for " } @else { ", the oldest for " } (format::duration(age_seconds)) ". "
            }
            @match runs {
                None => { "They can be on any bus, or runs of " a href="/schedules" { "schedules" } "." },
                Some(0) => "The buses are listed below.",
                Some(runs) => {
                    "That includes about " (format::counted(runs, "run")) " of " a href="/schedules" { "schedules" }
                    ". A run is stuck while its target fails, or its role may not send there."
                },
            }
        });
    }
    Ok(found)
}

fn counted(count: usize, has_more: bool, noun: &str) -> String {
    format!("{}{}", if has_more { "At least " } else { "" }, format::counted(count as u64, noun))
}

async fn held(visit: &Visit<'_>, buses: &Buses) -> Trouble {
    let read = async |bus: &str| {
        let (letters, next) = held_events::read(visit, (bus, ""), String::new(), COUNTED_ROWS).await?;
        let quarantined = letters.iter().filter(|it| it.error_code == QUARANTINED).count();
        let dead = (letters.len() - quarantined, !next.is_empty());
        if next.is_empty() {
            return Ok::<_, Refusal>((dead, (quarantined, false)));
        }
        // Other dead letters can come before all of these.
        let (letters, next) = held_events::read(visit, (bus, QUARANTINED), String::new(), COUNTED_ROWS).await?;
        Ok((dead, (letters.len(), !next.is_empty())))
    };
    let (names, mut found, mut refused) = (buses.names(), Trouble::default(), Vec::new());
    let mut reads = Vec::new();
    for bus in &names {
        reads.push(read(bus));
    }
    for (bus, result) in names.iter().zip(join_all(reads).await) {
        let Ok((dead, quarantined)) = result.map_err(|refusal| refused.push(refusal)) else { continue };
        for ((count, has_more), noun, code) in
            [(quarantined, "quarantined event", QUARANTINED), (dead, "dead letter", "")]
        {
            let url = links::dead_letters(bus, code);
            if count > 0 {
                let count = counted(count, has_more, noun);
                found.bad.push(html! { a href=(url) { strong { (count) } } " on the bus " code { (bus) } "." });
            } else if has_more {
                found.unchecked.push(html! { "some " a href=(url) { (noun) "s" } " of the bus " code { (bus) } });
            }
        }
    }
    if buses.has_more() {
        found.unchecked.push(html! { "dead letters and quarantine: all but " (names.len()) " buses" });
    }
    match refused.first() {
        Some(first) => found.without(&format!("dead letters and quarantine of {} of the buses", refused.len()), first),
        None => found,
    }
}

async fn failed_runs(visit: &Visit<'_>) -> Result<Trouble, Refusal> {
    let listed = visit.call(ListScheduleGroupsRequest { page_size: DETAILED_PAGE_ROWS, ..Default::default() }).await?;
    let owners: Vec<_> = listed.schedule_groups.iter().map(|it| format!("{GROUP_PREFIX}{}", it.name)).collect();
    let reads = owners.iter().map(|owner| held_events::read(visit, (owner, ""), String::new(), COUNTED_ROWS));
    let (mut found, mut refused) = (Trouble::default(), Vec::new());
    for (group, result) in listed.schedule_groups.iter().zip(join_all(reads).await) {
        let Ok((runs, next)) = result.map_err(|refusal| refused.push(refusal)) else { continue };
        if !runs.is_empty() {
            let count = counted(runs.len(), !next.is_empty(), "failed run");
            found.bad.push(html! {
                a href=(links::failed_runs(&group.name)) { strong { (count) } }
                " of the schedules in the group " code { (group.name) } "."
            });
        } else if !next.is_empty() {
            found.unchecked.push(html! { "some failed runs of the group " code { (group.name) } });
        }
    }
    if !listed.next_page_token.is_empty() {
        found.unchecked.push(html! { "failed runs: all but the first " (owners.len()) " groups of schedules" });
    }
    Ok(match refused.first() {
        Some(first) => found.without(&format!("failed runs of {} of the groups of schedules", refused.len()), first),
        None => found,
    })
}

fn traffic(buses: &Buses) -> Trouble {
    let (troubled, uncounted) = buses.troubled_and_uncounted();
    let mut found = Trouble::default();
    if troubled > 0 {
        let noun = if troubled == 1 { "bus has" } else { "buses have" };
        found
            .warnings
            .push(html! { (troubled) " " (noun) " had unmatched, refused, failed or waiting events. See below." });
    }
    if uncounted > 0 {
        found
            .unchecked
            .push(html! { "the traffic of " (uncounted) " of the buses: the counts are missing or incomplete" });
    }
    if buses.has_more() {
        let checked = buses.names().len();
        found.unchecked.push(html! { "the traffic of all but " (checked) " " a href="/buses" { "buses" } });
    }
    found
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn only_a_complete_check_without_findings_is_fine() {
        let one = || vec![html! { "x" }];
        for (result, is_fine) in [
            (Ok(Trouble::default()), true),
            (Ok(Trouble { notes: vec!["x".to_owned()], ..Trouble::default() }), true),
            (Ok(Trouble { bad: one(), ..Trouble::default() }), false),
            (Ok(Trouble { warnings: one(), ..Trouble::default() }), false),
            (Ok(Trouble { unchecked: one(), ..Trouble::default() }), false),
            (Err(Refusal::new(Reason::AccessDenied, "no")), false),
        ] {
            let page = Trouble::of("alarms", async { result }).now_or_never().unwrap().render().into_string();
            assert_eq!([page.contains("notice good"), page.contains("No problem")], [is_fine; 2], "{page}");
        }
    }
}
