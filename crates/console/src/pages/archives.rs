//! Archives, and the replays of their events.

use maud::{Html, html};

use bascule_api::problems::archive_gap;
use bascule_api::status::Refusal;
use bascule_api::v1::{Archive, ListArchivesRequest, ListReplaysRequest, Replay, ReplayState};
use bascule_model::size;

use crate::html::layout::Page;
use crate::html::{format, forms, links, parts};
use crate::limits::PAGE_ROWS;
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (page_size, page_token) = (PAGE_ROWS, visit.page_token());
    let list = if visit.param("show") == "replays" {
        let replays = visit.call(ListReplaysRequest { page_size, page_token, ..Default::default() }).await;
        parts::section("Replays", replays, |it| {
            let headings = ["Replay", "Source", "State", "Progress", "Started", "Actions"];
            let empty = "There are no replays. Start one from an archive.";
            html! { (parts::table(&headings, it.replays.iter().map(replay), empty)) (visit.pager(&it.next_page_token)) }
        })
    } else {
        let archives = visit.call(ListArchivesRequest { page_size, page_token, ..Default::default() }).await;
        parts::section("Archives", archives, |it| {
            let headings = ["Archive", "Bus", "State", "#Events", "#Size", "Keeps events", "Actions"];
            let empty = "There are no archives. Create one with `bascule archive create`.";
            html! {
                (parts::table(&headings, it.archives.iter().map(archive), empty))
                (visit.pager(&it.next_page_token))
            }
        })
    };
    let tabs = forms::tabs(visit, "Lists", "show", &[("", "Archives"), ("replays", "Replays")]);
    Ok(Page::new("Archives and replays", html! { (tabs) (list) }))
}

fn archive(it: &Archive) -> Html {
    let bus = it.event_bus_arn.split_once('/').map_or("", |(_, name)| name);
    html! {
        td { (it.name) p.muted { (it.description) } }
        td { a href=(links::bus(bus)) { (bus) } }
        td {
            (parts::badge(it.state())) p { (parts::prose(&it.state_reason)) }
            @if let Some(gap) = &it.missing {
                p { span.badge.bad { "incomplete" } " It lacks " (archive_gap::describe(gap)) }
            }
        }
        td.number { (it.event_count.map_or("unknown".to_owned(), format::count)) }
        td.number { (it.size_bytes.map_or("unknown".to_owned(), size::format)) }
        td {
            @if it.retention_days == 0 { "without limit" } @else { (format::counted(it.retention_days.into(), "day")) }
        }
        td { @if it.event_count != Some(0) { (links::action("Replay", "start-replay", &[("archive", &it.name)])) } }
    }
}

fn replay(it: &Replay) -> Html {
    let progress = it.progress.clone().unwrap_or_default();
    let action = |label, name| links::action(label, name, &[("replay", &it.name)]);
    html! {
        td { (it.name) @if it.dry_run { " " span.badge.plain { "dry run" } } }
        td { (format::name_of(&it.event_source_arn)) }
        td { (parts::badge(it.state())) p { (parts::prose(&it.state_reason)) } }
        td {
            (format::count(progress.examined_count)) " of " (format::count(progress.total_count)) " examined, "
            (format::count(progress.replayed_count)) " replayed"
        }
        td { (parts::time(it.replay_start_time.as_ref())) }
        td {
            @match it.state() {
                ReplayState::Starting | ReplayState::Running => {
                    (action("Pause", "pause-replay")) " " (action("Cancel", "cancel-replay"))
                },
                ReplayState::Paused => { (action("Resume", "resume-replay")) " " (action("Cancel", "cancel-replay")) },
                _ => {},
            }
        }
    }
}
