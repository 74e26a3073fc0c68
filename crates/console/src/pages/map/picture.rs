//! Draws the map as SVG. Its colours come from the style sheet, because the content policy allows no inline style.

use std::collections::BTreeSet;

use maud::{Html, html};

use crate::pages::map::graph::{Column, Edge, Flow, Graph, Node};
use crate::pages::map::layout::{self, Layout};
use crate::pages::rates;

const HEADINGS: [&str; 5] =
    ["Senders", "Buses", "Rules, schedules, pipes", "Targets and queues", "Consumers, failures"];
const NODE_WIDTH: usize = 160;
const NODE_HEIGHT: usize = 52;
const GAP: usize = 78;
const ROW_HEIGHT: usize = 62;
const TOP: usize = 30;
/// Room for the outline of a focused node.
const MARGIN: usize = 4;
/// How far from a node its edges part or meet.
const STEM: usize = 10;
const TEXT_LEFT: usize = 10;
/// Characters that fit into a node in the font of its name, and in that of its other lines.
const NAME_CHARS: usize = 17;
const CAPTION_CHARS: usize = 24;

const fn left(column: usize) -> usize {
    MARGIN + column * (NODE_WIDTH + GAP)
}

const fn middle(row: usize) -> usize {
    TOP + row * ROW_HEIGHT + NODE_HEIGHT / 2
}

/// Shortens in the middle, because names that are alike tend to differ at their ends.
fn fit(text: &str, limit: usize) -> String {
    let length = text.chars().count();
    if length <= limit {
        return text.to_owned();
    }
    let (start, end) = (text.chars().take(limit / 2), text.chars().skip(length - (limit - 1) / 2));
    start.chain(['…']).chain(end).collect()
}

/// The rate of a flow, if it is known and something moves.
pub(super) fn rate(flow: Flow) -> Option<String> {
    flow.per_second.filter(|it| !rates::is_idle(*it)).map(rates::text)
}

pub(super) fn draw(graph: &Graph, layout: &Layout) -> Html {
    let (width, height) = (left(HEADINGS.len()) - GAP + MARGIN, TOP + layout.row_count * ROW_HEIGHT);
    let mut edges: Vec<&Edge> = graph.edges.iter().collect();
    // Edges share their stems. What is drawn last is seen.
    edges.sort_by_key(|it| (it.flow.severity, rate(it.flow).is_some(), layout.rows[it.from], layout.rows[it.to]));
    html! {
        #picture.flow {
            svg viewBox={ "0 0 " (width) " " (height) } role="group" aria-label="The flow of events" {
                g aria-hidden="true" {
                    @for (column, heading) in HEADINGS.iter().enumerate() {
                        text.heading x=(left(column)) y="16" { (heading) }
                    }
                    @for it in &edges { (line(graph, layout, it)) }
                    @for (x, row, text) in labels(graph, layout) { text.rate x=(x) y=(middle(row) - 7) { (text) } }
                }
                @for at in &layout.order { (node(graph, layout, *at)) }
            }
        }
    }
}

fn line(graph: &Graph, layout: &Layout, edge: &Edge) -> Html {
    let (column, flow) = (graph.nodes[edge.from].column, edge.flow);
    let (x1, y1) = (left(column as usize) + NODE_WIDTH, middle(layout.rows[edge.from]));
    let (x2, y2) = (x1 + GAP - 2, middle(layout.rows[edge.to]));
    let course = match column {
        Column::Senders => format!("H{}V{y2}H{x2}", x2 - STEM - 4),
        _ if layout.parents[edge.to] == Some(edge.from) => format!("H{}V{y2}H{x2}", x1 + STEM),
        // It leaves the tree. A curve cannot be mistaken for the stem of another node.
        _ => format!("H{}C{} {y1} {} {y2} {x2} {y2}", x2 - 20, x2 - 2, x2 - 22),
    };
    let tone = flow.severity.map_or_else(|| if rate(flow).is_some() { "accent" } else { "idle" }, |it| it.tone());
    html! {
        path.edge.(tone).dead[flow.is_dead_letters] d={ "M" (x1) " " (y1) (course) } {}
        path.arrow.(tone) d={ "M" (x2 + 2) " " (y2) "l-7 -4v8z" } {}
    }
}

/// The centre, the row and the text of each rate. A gap has room for one in each row.
fn labels(graph: &Graph, layout: &Layout) -> Vec<(usize, usize, String)> {
    let is_in_tree = |it: &Edge| layout.parents[it.to] == Some(it.from);
    let mut edges: Vec<&Edge> = graph.edges.iter().collect();
    edges.sort_by_key(|it| (!is_in_tree(it), layout.rows[it.from], layout.rows[it.to]));
    let mut taken = BTreeSet::new();
    let placed = edges.into_iter().filter_map(|it| {
        let column = graph.nodes[it.from].column;
        let row = layout.rows[if is_in_tree(it) { it.to } else { it.from }];
        let shift = if column == Column::Senders { (GAP - STEM) / 2 - 3 } else { GAP / 2 - 1 };
        let x = left(column as usize) + NODE_WIDTH + shift;
        // An idle edge takes its place too, or another's rate would seem to be its own.
        taken.insert((column, row)).then(|| Some((x, row, rate(it.flow)?))).flatten()
    });
    placed.collect()
}

/// All that the picture says about a node, for the pointer and for screen readers.
fn description(graph: &Graph, at: usize) -> String {
    let node = &graph.nodes[at];
    let mut text = format!("{}: {}.", node.caption(), node.name);
    if let Some(problem) = &node.problem {
        text += &format!(" Status: {}.", problem.words);
    }
    for edge in layout::outgoing(graph, at) {
        let verb = if edge.flow.is_dead_letters { "Dead letters go to" } else { "To" };
        let rate = rate(edge.flow).map(|it| format!(", {it}")).unwrap_or_default();
        text += &format!(" {verb} {}{rate}.", graph.nodes[edge.to].name);
    }
    text
}

fn node(graph: &Graph, layout: &Layout, at: usize) -> Html {
    let it: &Node = &graph.nodes[at];
    let (x, y) = (left(it.column as usize), middle(layout.rows[at]) - NODE_HEIGHT / 2);
    let tone = it.problem.as_ref().map_or("calm", |it| it.severity.tone());
    let first_line = if it.problem.is_some() { 16 } else { 23 };
    html! {
        a.node.(tone).fold[it.is_fold] href=(it.url) {
            title { (description(graph, at)) }
            rect x=(x) y=(y) width=(NODE_WIDTH) height=(NODE_HEIGHT) rx="7" {}
            // This clips text that is wider than expected.
            svg x=(x + TEXT_LEFT) y=(y) width=(NODE_WIDTH - TEXT_LEFT - 3) height=(NODE_HEIGHT) aria-hidden="true" {
                text.name y=(first_line) { (fit(&it.name, NAME_CHARS)) }
                text.caption y=(first_line + 15) { (fit(&it.caption(), CAPTION_CHARS)) }
                @if let Some(problem) = &it.problem {
                    text.problem y=(first_line + 29) { (fit(&problem.words, CAPTION_CHARS)) }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_keep_both_ends() {
        assert_eq!(["", "abcde", "abcdef", "äöüßäöü"].map(|it| fit(it, 5)), ["", "abcde", "ab…ef", "äö…öü"]);
    }
}
