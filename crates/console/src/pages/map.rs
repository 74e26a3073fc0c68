//! One picture of the account: who sends, where events go, and who consumes them.
//!
//! `survey` reads the API, `graph` turns that into nodes and edges, and `layout` gives each node its row. `picture`
//! draws them, and `outline` lists them for narrow screens. Only `survey` makes calls, and their number has a limit
//! that does not depend on the size of the account.
//!
//! In: the query's filter, and what the viewer may read.
//! Out: what is in trouble and what is busiest, with the rest folded into counted nodes.
//! Never: leaving something out without saying so, or a position that depends on a rate.

mod graph;
mod layout;
mod outline;
mod picture;
mod selection;
mod survey;
mod totals;

#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use maud::{Html, html};

use bascule_api::status::Refusal;

use crate::html::layout::Page;
use crate::html::{format, forms, parts};
use crate::limits::TROUBLE_LIMIT_ROWS;
use crate::pages::map::graph::{Graph, Node, Problem};
use crate::pages::map::layout::Layout;
use crate::pages::map::selection::Filter;
use crate::visit::Visit;

/// Each window has its value in the query, its label, and its length in seconds.
const WINDOWS: [(&str, &str, u32); 3] =
    [("", "Last minute", 60), ("5m", "Last 5 minutes", 300), ("15m", "Last 15 minutes", 900)];

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let range = visit.param("range");
    let (_, _, window_seconds) = WINDOWS.into_iter().find(|(name, ..)| *name == range).unwrap_or(WINDOWS[0]);
    let filter = Filter::new(visit.param("bus"), &visit.param("name"));
    let survey = Box::pin(survey::read(visit, filter, window_seconds)).await;
    let graph = Graph::of(&survey);
    let layout = Layout::of(&graph);
    let troubled = troubled(&graph, &layout);
    let fields = html! {
        input type="hidden" name="range" value=(range);
        (forms::suggesting("Bus", "bus", &survey.filter.bus, &survey.bus_names))
        (forms::line("Name contains", "name", &visit.param("name"), "a bus, rule, queue, schedule or pipe"))
    };
    let body = html! {
        (forms::filter(visit, "Filter", &fields))
        (forms::tabs(visit, "Rates and counts of the", "range", &WINDOWS.map(|(value, label, _)| (value, label))))
        // The picture comes before all that grows and shrinks, so that an update does not move it.
        p.flow-status { (headline(&troubled, survey.left_out.len())) }
        @if graph.nodes.is_empty() { p.empty { "Nothing was found to draw." } } @else {
            (picture::draw(&graph, &layout))
            (outline::list(&graph, &layout))
        }
        (attention(&troubled))
        @if !survey.left_out.is_empty() {
            #left-out.notice.plain {
                p { strong { "Left out" } }
                ul { @for it in &survey.left_out { li { (parts::prose(it)) } } }
            }
        }
        p.muted {
            "The map shows what is in trouble and what is busiest, and folds the rest. Senders are those of each bus's \
             newest events in the last hour, and their rates are estimates. One-time schedules show only as senders. \
             A dashed line leads to a dead-letter queue."
        }
    };
    Ok(Page::new("Map", body))
}

/// The nodes in trouble, the worst first. A target is left out if its rule says the same.
fn troubled<'a>(graph: &'a Graph, layout: &Layout) -> Vec<(&'a Node, &'a Problem)> {
    let found = layout.order.iter().filter_map(|at| {
        let (node, before) = (&graph.nodes[*at], graph.edges.iter().filter(|it| it.to == *at));
        let problem = node.trouble()?;
        let is_repeat = before.filter_map(|it| graph.nodes[it.from].trouble()).any(|it| it.cause == problem.cause);
        (!is_repeat).then_some((node, problem))
    });
    let mut troubled: Vec<_> = found.collect();
    troubled.sort_by_key(|(_, problem)| Reverse(problem.severity));
    troubled
}

fn headline(troubled: &[(&Node, &Problem)], gaps: usize) -> Html {
    html! {
        @if let Some((_, worst)) = troubled.first() {
            a.badge.(worst.severity.tone()) href="#attention" { (format::counted(troubled.len() as u64, "problem")) }
        } @else { span.muted { "No trouble was found in what is drawn." } }
        @if gaps > 0 { " " a.badge.plain href="#left-out" { "Parts are left out" } }
    }
}

/// The trouble in full sentences.
fn attention(troubled: &[(&Node, &Problem)]) -> Html {
    html! {
        @if !troubled.is_empty() {
            section #attention {
                h2 { "What needs attention" }
                @for (node, problem) in troubled.iter().take(TROUBLE_LIMIT_ROWS) {
                    p.notice.(problem.severity.tone()) {
                        strong { (node.kind) " " a href=(node.url) { (node.name) } ": " (problem.words) ". " }
                        (parts::prose(&problem.cause))
                    }
                }
                @if troubled.len() > TROUBLE_LIMIT_ROWS {
                    p.muted { "The map marks " (troubled.len() - TROUBLE_LIMIT_ROWS) " more." }
                }
            }
        }
    }
}
