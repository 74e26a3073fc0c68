//! Handles ReadArchive, which returns or counts archived events page by page.
//!
//! In: an archive, a window of event times and a pattern; encrypted events from the leaders of all groups.
//! Out: decrypted events in order of ingestion, and a token that any node can continue from.
//! Never: unbounded work in one call, or leaving out a group or an event without reporting it.

mod merge;

use bascule_api::status::Refusal;
use bascule_api::time::{millis, timestamp};
use bascule_api::v1::{self, ReadArchiveRequest, ReadArchiveResponse};
use bascule_handlers::page::{self, Page};
use bascule_handlers::{ApiService, request_fields};
use bascule_ingress::limits::{
    ARCHIVE_FETCH_BYTES, ARCHIVE_FETCH_ROWS, ARCHIVE_FETCHES_LIMIT_COUNT, ARCHIVE_TOKEN_LIMIT_CHARS,
};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_pattern::{Event, Pattern};
use bascule_routing::archiving;
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::shard::archive_read::{ArchiveQuery, ArchiveScan, ArchivedEvent, Window};

use crate::Handlers;
use crate::handlers::archive_gaps::{KnownGaps, gap_to_api};
use crate::handlers::archives;
use crate::handlers::read_archive::merge::{Merge, Step};
use crate::limits::{ARCHIVE_PAGE_LIMIT_BYTES, ARCHIVE_PAGE_LIMIT_EVENTS};

/// A validated request for one page of an archive.
pub struct ReadInput {
    /// The archive.
    pub name: String,
    /// The times of the events.
    pub window: Window,
    /// What the events must match.
    pub pattern: Option<Pattern>,
    /// Whether the events are only counted.
    pub count_only: bool,
    /// Where to continue, and how many to return.
    pub page: Page,
}

/// Validates a start and an end. Each is the name of a field, and what [`millis`] returns for it if it is set.
pub fn window(start: (&str, Option<Option<Millis>>), end: (&str, Option<Option<Millis>>)) -> Result<Window, Refusal> {
    let invalid = |field: &str| errors::field(field, "it must be a valid time in 1970 or later", "");
    let from = start.1.unwrap_or(Some(Window::ALL.from)).ok_or_else(|| invalid(start.0))?;
    let to = end.1.unwrap_or(Some(Window::ALL.to)).ok_or_else(|| invalid(end.0))?;
    if to <= from {
        let reason = format!("it must be after the start time, {}", from.rfc3339_seconds());
        return Err(errors::field(end.0, reason, &to.rfc3339_seconds()));
    }
    Ok(Window { from, to })
}

fn check(permit: &Authorized, request: ReadArchiveRequest) -> Result<ReadInput, Refusal> {
    let (start, end) = (request.event_start_time.as_ref().map(millis), request.event_end_time.as_ref().map(millis));
    let Window { from, to } = window(("EventStartTime", start), ("EventEndTime", end))?;
    let pattern = request_fields::optional_pattern(&request.event_pattern)?;
    let filter = format!("{} {} {} {}", from.0, to.0, request.count_only, request.event_pattern);
    let limits = (ARCHIVE_PAGE_LIMIT_EVENTS, ARCHIVE_TOKEN_LIMIT_CHARS);
    let page = Page::check_within(permit, request.page_size, request.page_token, &[&filter], limits)?;
    Ok(ReadInput { name: request.name, window: Window { from, to }, pattern, count_only: request.count_only, page })
}

impl Handlers {
    async fn handle_read_archive(&self, validated: Validated<ReadInput>) -> Result<ReadArchiveResponse, Refusal> {
        let (permit, input) = validated.into_parts();
        read_archive_page(self, permit.account(), input).await
    }
}

fn add_if_matching(response: &mut ReadArchiveResponse, input: &ReadInput, event: &ArchivedEvent, text: &str) {
    let matches = |pattern: &Pattern| pattern.matches(&Event::parse(text).ok()?).ok();
    match input.pattern.as_ref().map_or(Some(true), matches) {
        Some(true) => {
            response.event_count += 1;
            response.size_bytes += u64::from(event.bytes);
            response.events.extend((!input.count_only).then(|| v1::ArchivedEvent {
                event_id: event.id.to_string(),
                event: text.to_owned(),
                archived_time: Some(timestamp(event.accepted)),
            }));
        }
        Some(false) => {}
        None => response.undecided_count += 1,
    }
}

/// The caller must be allowed to read the archive.
pub async fn read_archive_page(
    api: &ApiService,
    account: AccountId,
    input: ReadInput,
) -> Result<ReadArchiveResponse, Refusal> {
    let view = api.services.view(false).await?;
    let uid = archives::find(&view, account, &input.name)?.uid;
    let mut merge = match input.page.after(&api.services.handles)?.as_str() {
        "" => {
            let until = archives::archive_totals(api, uid).await?.iter().map(|totals| totals.reached).max();
            Merge::new(uid, until.unwrap_or_default(), &api.services.leaders.groups())
        }
        cursor => Merge::resume(uid, cursor).ok_or_else(page::refused)?,
    };
    let mut response = ReadArchiveResponse::default();
    let only_counts = input.count_only && input.pattern.is_none();
    // Leaders count from summaries, which include missing events.
    let leaders_count = only_counts && !KnownGaps::collect(&view, &*api.services.nodes).archives.contains_key(&uid);
    let mut events = fetch_archived(api, uid, &input, leaders_count, &mut merge, &mut response).await?;
    if only_counts {
        response.event_count += events.len() as u64;
        response.size_bytes += events.drain(..).map(|event| u64::from(event.bytes)).sum::<u64>();
    }
    // Meanwhile a data key may have been added, or the archive may have been deleted and be missing events.
    let view = api.services.view(false).await?;
    if archives::find(&view, account, &input.name)?.uid != uid {
        return Err(page::refused());
    }
    for event in events {
        match api.services.crypto.decrypt(&view, archiving::binding(&event), &event.frame).await {
            Ok(payload) => add_if_matching(&mut response, &input, &event, &String::from_utf8_lossy(&payload.body)),
            Err(error) if error.is_final() => response.undecryptable_count += 1,
            Err(error) => return Err(errors::crypto_error(&error)),
        }
        tokio::task::coop::consume_budget().await;
    }
    if let Some(cursor) = merge.cursor() {
        response.next_page_token = input.page.token(&api.services.handles, &cursor);
    }
    Ok(response)
}

/// Returns the next events in the window. If `leaders_count`, adds their counts to `response` instead. Gaps are
/// added to `response` too.
async fn fetch_archived(
    api: &ApiService,
    archive: Uid,
    input: &ReadInput,
    leaders_count: bool,
    merge: &mut Merge,
    response: &mut ReadArchiveResponse,
) -> Result<Vec<ArchivedEvent>, Refusal> {
    let (limit_rows, limit_bytes) = (ARCHIVE_FETCH_ROWS.min(input.page.size()), ARCHIVE_FETCH_BYTES);
    // No event can be returned before every group has been asked once.
    let mut fetches_left = api.services.leaders.groups().len() + ARCHIVE_FETCHES_LIMIT_COUNT;
    let (mut events, mut bytes) = (Vec::new(), 0);
    while events.len() + response.gaps.len() < input.page.size() && bytes < ARCHIVE_PAGE_LIMIT_BYTES {
        match merge.step() {
            Some(Step::Event(event)) => {
                bytes += counted_bytes(&event.frame);
                events.push(event);
            }
            Some(Step::Gap(gap)) => response.gaps.push(gap_to_api(gap)),
            Some(Step::Fetch(group, from)) if fetches_left > 0 => {
                fetches_left -= 1;
                let scan = ArchiveScan { archive, window: input.window, from, limit_rows, limit_bytes };
                let query = if leaders_count { ArchiveQuery::Count(scan) } else { ArchiveQuery::Events(scan) };
                let page = api.services.leaders.archive(group, query).await;
                let mut page = page.map_err(|error| errors::query_error(&error))?;
                if leaders_count {
                    response.event_count += page.count;
                    response.size_bytes += page.bytes;
                    // The page is counted whole, so the token must not point into it.
                    response.gaps.extend(page.gaps.drain(..).map(gap_to_api));
                }
                merge.fetched(group, page);
                // A local leader answers without yielding.
                tokio::task::yield_now().await;
            }
            Some(Step::Fetch(..)) | None => break,
        }
    }
    Ok(events)
}

handlers! {
    ReadArchiveRequest: check => handle_read_archive;
}
