//! Writes the map as nested lists. Narrow screens show these in place of the picture.

use maud::{Html, html};

use crate::pages::map::graph::{Column, Flow, Graph, Node};
use crate::pages::map::layout::{self, Layout};
use crate::pages::map::picture::rate;

pub(super) fn list(graph: &Graph, layout: &Layout) -> Html {
    let is_root = |at: &&usize| layout.parents[**at].is_none() && graph.nodes[**at].column != Column::Senders;
    html! {
        ul #outline.flow-outline {
            @for at in layout.order.iter().filter(is_root) {
                li {
                    @let senders = layout::senders(graph, *at);
                    @if !senders.is_empty() {
                        ul.senders aria-label="Senders" {
                            @for sender in senders {
                                @let edge = graph.edges.iter().find(|it| it.from == sender);
                                li { (card(&graph.nodes[sender], edge.map(|it| it.flow).unwrap_or_default())) }
                            }
                        }
                    }
                    (card(&graph.nodes[*at], Flow::default()))
                    (successors(graph, layout, *at))
                }
            }
        }
    }
}

/// A node that several others lead to has its own successors only after the first.
fn successors(graph: &Graph, layout: &Layout, at: usize) -> Html {
    let edges = layout::outgoing(graph, at);
    html! {
        @if !edges.is_empty() {
            ul {
                @for edge in edges {
                    li {
                        (card(&graph.nodes[edge.to], edge.flow))
                        @if layout.parents[edge.to] == Some(at) { (successors(graph, layout, edge.to)) }
                    }
                }
            }
        }
    }
}

fn card(node: &Node, flow: Flow) -> Html {
    html! {
        a.node.(node.problem.as_ref().map_or("calm", |it| it.severity.tone())).fold[node.is_fold] href=(node.url) {
            @if let Some(rate) = rate(flow) { span.rate { (rate) } " " }
            span.name { (node.name) } " "
            span.caption {
                (node.caption())
                @if node.column == Column::Senders { " · sends to the bus below" }
                @if flow.is_dead_letters { " · gets the dead letters" }
            }
            @if let Some(problem) = &node.problem { " " span.problem { (problem.words) } }
        }
    }
}
