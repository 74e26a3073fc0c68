//! The actions, which change something. Each is first shown as a dry run with its CLI command, and then confirmed.
//!
//! In: the query that names a resource, and the form that the user fills in.
//! Out: API calls; the page that asks for confirmation, or a redirect after the change.
//! Never: a change without a confirmed POST.

mod choices;
mod cluster;
pub(crate) mod confirmation;
mod dead_letter_queue;
mod deletions;
pub(crate) mod destinations;
mod discard;
mod events;
mod form;
mod pattern_trial;
mod pipes;
pub(crate) mod prerequisites;
mod put_event;
mod queues;
mod quotas;
mod replays;
mod rules;
pub(crate) mod schedules;
pub(crate) mod targets;
pub(crate) mod validators;
pub(crate) mod webhooks;

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{ScheduleState, Warning};
use bascule_model::ambient::PortFuture;

use crate::html::layout::{self, Page};
use crate::html::{links, parts};
use crate::pages;
use crate::params::url;
use crate::visit::Visit;

pub(crate) const PATH_PREFIX: &str = "/do/";

/// What a request leads to.
pub(crate) enum Answer {
    Page(Page),
    Redirect(String),
}

/// A change that was checked or made.
struct Change {
    title: String,
    /// The CLI command that does the same.
    command: String,
    /// What would happen, or what has happened.
    result: Result<String, Refusal>,
    /// The page that shows the changed resource.
    back: String,
    /// The fields that the user can edit.
    inputs: Option<Html>,
    /// More about what would happen.
    details: Option<Html>,
}

impl Change {
    fn new(title: String, command: String, result: Result<String, Refusal>, back: String) -> Self {
        Self { title, command, result, back, inputs: None, details: None }
    }

    fn with_inputs(self, inputs: Html) -> Self {
        Self { inputs: Some(inputs), ..self }
    }
}

/// Words the result of a change, such as "The rule was enabled." `consequence` holds before and after it.
fn outcome(dry_run: bool, subject: &str, done: &str, consequence: &str) -> String {
    format!("{subject} {} {done}. {consequence}", if dry_run { "will be" } else { "was" })
}

fn warnings(warnings: &[Warning]) -> String {
    warnings.iter().map(|it| format!(" Warning: {}", it.warning_message)).collect()
}

/// The event whose page led to the action, so that the user sees its effect; or else `page`.
fn back_to(visit: &Visit<'_>, page: String) -> String {
    let event = visit.param("event");
    if event.is_empty() { page } else { links::event(&visit.bus(), &event) }
}

fn run<'a>(visit: &'a Visit<'a>, name: &str, dry_run: bool) -> PortFuture<'a, Result<Change, Refusal>> {
    match name {
        "put-rule" => Box::pin(rules::put(visit, dry_run)),
        "enable-rule" => Box::pin(rules::enable(visit, dry_run)),
        "disable-rule" => Box::pin(rules::disable(visit, dry_run)),
        "copy-rule" => Box::pin(rules::copy(visit, dry_run)),
        "put-target" => Box::pin(targets::put(visit, dry_run)),
        "pause-target" => Box::pin(targets::pause(visit, dry_run)),
        "resume-target" => Box::pin(targets::resume(visit, dry_run)),
        "retry-head" => Box::pin(targets::unblock(visit, false, dry_run)),
        "give-up-head" => Box::pin(targets::unblock(visit, true, dry_run)),
        "test-target" => Box::pin(targets::test(visit, dry_run)),
        "resend-event" => Box::pin(events::resend(visit, dry_run)),
        "redrive" => Box::pin(events::redrive(visit, false, dry_run)),
        "redrive-queue" => Box::pin(dead_letter_queue::redrive(visit, dry_run)),
        "put-again" => Box::pin(events::put_again(visit, dry_run)),
        "grant" => Box::pin(prerequisites::grant(visit, dry_run)),
        "create-queue" => Box::pin(prerequisites::create_queue(visit, dry_run)),
        "enable-key" => Box::pin(prerequisites::enable_key(visit, dry_run)),
        "start-replay" => Box::pin(replays::start(visit, dry_run)),
        "pause-replay" => Box::pin(replays::control(visit, "pause", dry_run)),
        "resume-replay" => Box::pin(replays::control(visit, "resume", dry_run)),
        "cancel-replay" => Box::pin(replays::control(visit, "cancel", dry_run)),
        "drain-node" => Box::pin(cluster::drain_node(visit, dry_run)),
        "resume-node" => Box::pin(cluster::resume_node(visit, dry_run)),
        "pause-link" => Box::pin(cluster::set_link_paused(visit, true, dry_run)),
        "resume-link" => Box::pin(cluster::set_link_paused(visit, false, dry_run)),
        "put-event" => Box::pin(put_event::put(visit, dry_run)),
        "release" => Box::pin(events::redrive(visit, true, dry_run)),
        "discard" => Box::pin(discard::discard(visit, dry_run)),
        "put-queue" => Box::pin(queues::put(visit, dry_run)),
        "send-message" => Box::pin(queues::send(visit, dry_run)),
        "purge-queue" => Box::pin(queues::purge(visit, dry_run)),
        "move-messages" => Box::pin(queues::start_move(visit, dry_run)),
        "cancel-move" => Box::pin(queues::cancel_move(visit, dry_run)),
        "put-schedule" => Box::pin(schedules::put(visit, dry_run)),
        "enable-schedule" => Box::pin(schedules::switch(visit, ScheduleState::Enabled, dry_run)),
        "disable-schedule" => Box::pin(schedules::switch(visit, ScheduleState::Disabled, dry_run)),
        "start-pipe" => Box::pin(pipes::start(visit, dry_run)),
        "stop-pipe" => Box::pin(pipes::stop(visit, dry_run)),
        "put-destination" => Box::pin(destinations::put(visit, dry_run)),
        "create-connection" => Box::pin(destinations::create_connection(visit, dry_run)),
        "put-webhook" => Box::pin(webhooks::put(visit, dry_run)),
        "pause-webhook" => Box::pin(webhooks::set_paused(visit, true, dry_run)),
        "resume-webhook" => Box::pin(webhooks::set_paused(visit, false, dry_run)),
        "rotate-webhook" => Box::pin(webhooks::rotate(visit, dry_run)),
        "put-validator" => Box::pin(validators::put(visit, dry_run)),
        "set-quotas" => Box::pin(quotas::set_for_account(visit, dry_run)),
        "update-quotas" => Box::pin(quotas::update(visit, dry_run)),
        "delete-queue" => Box::pin(deletions::delete(visit, "queue", dry_run)),
        "delete-schedule" => Box::pin(deletions::delete(visit, "schedule", dry_run)),
        "delete-pipe" => Box::pin(deletions::delete(visit, "pipe", dry_run)),
        "delete-destination" => Box::pin(deletions::delete(visit, "destination", dry_run)),
        "delete-webhook" => Box::pin(deletions::delete(visit, "webhook", dry_run)),
        "delete-validator" => Box::pin(deletions::delete(visit, "validator", dry_run)),
        _ => Box::pin(async { Err(pages::not_found()) }),
    }
}

pub(crate) async fn answer(visit: &Visit<'_>) -> Result<Answer, Refusal> {
    let request = visit.request;
    let confirmed = confirmation::take(visit);
    let is_confirmed = matches!(confirmed, Ok(true));
    let name = request.path.trim_start_matches(PATH_PREFIX);
    let change = run(visit, name, !is_confirmed).await?;
    if let (true, Ok(result)) = (is_confirmed, &change.result) {
        *visit.session.result.lock() = Some(html! { p { (parts::prose(result)) } (parts::command(&change.command)) });
        return Ok(Answer::Redirect(change.back));
    }
    let here = url(request.path, &request.query.pairs().collect::<Vec<_>>());
    let heading = if is_confirmed { "It failed" } else { "What will happen" };
    let body = html! {
        @if let Err(refusal) = &confirmed { (parts::refusal(refusal)) }
        form.change method="post" action=(here) hx-post=(here) hx-trigger="input delay:300ms" hx-sync="this:replace"
            hx-select="#preview > *" hx-target="#preview" {
            (layout::form_token(visit))
            (confirmation::hidden_fields(visit, &change.command))
            @if let Some(inputs) = &change.inputs { div { (inputs) } }
            #preview aria-live="polite" {
                h2 { (heading) }
                @match &change.result {
                    Ok(result) => p.notice.plain { (parts::prose(result)) },
                    // A form that was only just opened has no mistake yet.
                    Err(it) if request.form.is_none() && it.request_id.is_none() && change.inputs.is_some() => {
                        p.notice.plain { (parts::prose(&it.message)) }
                    },
                    Err(refusal) => (parts::refusal(refusal)),
                }
                @if let Some(details) = &change.details { (details) }
                h2 { "The same with the CLI" }
                (parts::command(&change.command))
            }
            p.buttons {
                // It comes first, so that Enter in a field changes nothing.
                @if change.inputs.is_some() { button { "Check" } }
                @if change.inputs.is_some() || change.result.is_ok() || is_confirmed {
                    button.primary.danger[links::is_destructive(name)] name="confirm" value="yes" { "Confirm" }
                }
                (parts::button("Back", &change.back))
            }
        }
    };
    Ok(Answer::Page(Page::new(change.title, body)))
}
