//! The nodes in their zones, and the groups that they replicate.

use std::collections::BTreeSet;

use maud::{Html, html};

use bascule_api::admin::v1::{DescribeClusterRequest, DescribeClusterResponse, Group, NodeSight, NodeState};
use bascule_api::problems::{self, archive_gap};
use bascule_api::status::Refusal;
use bascule_model::size;

use crate::html::layout::Page;
use crate::html::{format, links, parts};
use crate::pages::region_links;
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (status, regions) = tokio::join!(visit.call(DescribeClusterRequest {}), region_links::sections(visit));
    let groups = status.as_ref().map(|status| status.groups.iter().map(group).collect::<Vec<_>>()).ok();
    let body = html! {
        (parts::section("Nodes and zones", status, |status| html! { (health(&status)) (nodes(&status)) }))
        (regions)
        @if let Some(groups) = groups {
            h2 { "Raft groups" }
            (parts::table(&["Group", "Leader", "Replicas", "#Further failures it survives"], groups, "None."))
        }
    };
    Ok(Page::new("Cluster", body))
}

fn health(status: &DescribeClusterResponse) -> Html {
    let problems = problems::find(status);
    let zones: BTreeSet<_> = status.nodes.iter().filter_map(|it| Some(&it.node.as_ref()?.zone)).collect();
    html! {
        @for problem in &problems { p.notice.bad { (parts::prose(problem)) } }
        @for text in problems::growth::advice(status) { p.notice { (parts::prose(&text)) } }
        @if let Some(text) = status.growth.as_ref().and_then(problems::growth::progress) { p.notice { (text) } }
        @if let Some(text) = problems::old_keys(status) { p.notice { (parts::prose(&text)) } }
        @if let Some(text) = problems::backups::summary(status) { p.notice { (parts::prose(&text)) } }
        @if let Some(text) = problems::backups::local_keys(status) { p.notice { (parts::prose(&text)) } }
        @if problems.is_empty() {
            p.notice.good {
                "No problem was found in the groups, disks and certificates of "
                // A development node registers no nodes.
                @if status.nodes.is_empty() { "this node" } @else {
                    (format::counted(status.nodes.len() as u64, "node"))
                    " in " (format::counted(zones.len() as u64, "zone"))
                }
                "."
            }
        }
        (parts::notes(archive_gap::unchecked(status).as_slice()))
    }
}

fn nodes(status: &DescribeClusterResponse) -> Html {
    let mut nodes: Vec<&NodeSight> = status.nodes.iter().collect();
    nodes.sort_by_key(|it| it.node.as_ref().map(|node| (node.zone.clone(), node.id)));
    // A drain needs another active node.
    let active = status.nodes.iter().filter(|it| it.node.as_ref().is_some_and(|it| it.state() == NodeState::Active));
    let can_drain = active.count() > 1;
    let rows = nodes.into_iter().map(|sight| {
        let node = sight.node.clone().unwrap_or_default();
        let disk = status.disks.iter().find(|disk| disk.node_id == node.id);
        let action = |label, name| links::action(label, name, &[("node", &node.id.to_string())]);
        html! {
            td { (node.zone) }
            td {
                (node.id) @if node.id == status.seen_from_node_id { span.muted { " (this one)" } }
                p.muted { (node.address) }
            }
            td {
                @if sight.reachable { (parts::badge(node.state())) } @else { span.badge.bad { "not responding" } }
                @if sight.ready == Some(false) { " " span.badge.bad { "not ready" } }
            }
            td { (node.build) }
            td.number { (sight.led_group_count) " of " (sight.group_count) }
            td.number { (disk.map_or("unknown".to_owned(), |disk| size::format(disk.free_bytes))) }
            td {
                @match node.state() {
                    NodeState::Active if can_drain => (action("Drain", "drain-node")),
                    NodeState::Draining => (action("Resume", "resume-node")),
                    _ => {},
                }
            }
        }
    });
    let headings = ["Zone", "Node", "State", "Build", "#Groups led", "#Free disk", "Actions"];
    parts::table(&headings, rows, "This node runs alone, without a listener for peers.")
}

fn group(group: &Group) -> Html {
    html! {
        td { (group.name) }
        td { @if group.leader_node_id == 0 { span.badge.bad { "none" } } @else { "node " (group.leader_node_id) } }
        td {
            @for it in &group.replicas {
                span.badge.(if it.caught_up { "good" } else { "warning" }) {
                    "node " (it.node_id) @if !it.votes { ", learner" } @if !it.caught_up { ", behind" }
                }
                " "
            }
        }
        td.number { @if group.quorum_margin < 0 { span.badge.bad { "no majority" } } @else { (group.quorum_margin) } }
    }
}
