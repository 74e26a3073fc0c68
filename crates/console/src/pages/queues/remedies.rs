//! Offers the steps that mend the problem of a queue, and only those that can work.

use maud::{Html, html};

use bascule_api::v1::{Queue, QueueMessage, QueueProblem, QueueStatus};

use crate::html::{links, parts};
use crate::pages::queues::messages::{ERROR_CODE, SOURCE_QUEUE};
use crate::params::url;
use crate::rights;

/// The ways in which messages can leave a dead-letter queue.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct WaysBack {
    /// For what the consumers of another queue could not process.
    can_move: bool,
    /// For what a rule or schedule could not deliver.
    can_redrive: bool,
}

impl WaysBack {
    /// `seen` are the oldest of `total` messages. `sources` is absent if the status could not be read.
    pub(super) fn of(sources: Option<&[String]>, seen: &[&QueueMessage], total: u64) -> Self {
        let has_source = |is_queue: bool| sources.map(|all| all.iter().any(|arn| arn.contains(":sqs:") == is_queue));
        let has_unseen = total > seen.len() as u64;
        let was_moved = |it: &&QueueMessage| it.attributes.contains_key(SOURCE_QUEUE);
        let is_undelivered = |it: &&QueueMessage| it.attributes.contains_key(ERROR_CODE) && !was_moved(it);
        Self {
            can_move: match has_source(true) {
                Some(has_source) => has_source && (has_unseen || !seen.iter().all(is_undelivered)),
                None => seen.iter().any(was_moved),
            },
            can_redrive: seen.iter().any(is_undelivered) || (has_unseen && has_source(false) == Some(true)),
        }
    }

    /// An update knows no messages, so it keeps the buttons that the page has.
    pub(super) fn render(&self, queue: &str) -> Html {
        html! {
            #ways-back data-keep {
                @if self.can_move {
                    p.buttons.way {
                        (links::action("Move messages", "move-messages", &[("name", queue)]))
                        span { "Returns them to the queue whose consumers could not process them." }
                    }
                }
                @if self.can_redrive {
                    p.buttons.way {
                        (links::action("Redrive dead letters", "redrive-queue", &[("queue", queue)]))
                        span { "Sends the events that could not be delivered to their targets again." }
                    }
                }
            }
        }
    }
}

/// The buttons for every problem but dead letters.
pub(super) fn for_problem(queue: Option<&Queue>, status: &QueueStatus) -> Html {
    let Some(queue) = queue else { return html! {} };
    let edit = |label| links::action(label, "put-queue", &[("name", &queue.name)]);
    let step = match status.problem() {
        QueueProblem::HandlerFailing if queue.redrive_policy.is_none() => edit("Set a dead-letter queue"),
        QueueProblem::NotDeleted => edit("Edit the timeout or the dead-letter queue"),
        QueueProblem::KeyUnavailable => parts::button("Show the keys", "/keys"),
        QueueProblem::DeleteDenied => {
            let keeps_messages =
                status.consumers.iter().min_by(|a, b| a.deleted_per_second.total_cmp(&b.deleted_per_second));
            let principal = keeps_messages.map(|it| rights::principal(&it.principal_arn)).unwrap_or_default();
            let fields = [("principal", principal.as_str()), ("action", "sqs:DeleteMessage"), ("resource", &queue.arn)];
            parts::button("Explain the denial", &url("/access", &fields))
        }
        _ => return html! {},
    };
    html! { p.buttons { (step) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_way_back_is_offered_only_if_it_can_work() {
        let with =
            |name: &str| QueueMessage { attributes: [(name.to_owned(), String::new())].into(), ..Default::default() };
        let (moved, undelivered, plain) = (with(SOURCE_QUEUE), with(ERROR_CODE), with("other"));
        let both = ["arn:aws:sqs:r:1:jobs".to_owned(), "arn:aws:events:r:1:rule/a".to_owned()];
        let (none, queue, rule) = (Some(&both[..0]), Some(&both[..1]), Some(&both[1..]));
        for (at, (sources, seen, total, (can_move, can_redrive))) in [
            (none, vec![&plain], 5, (false, false)),
            (queue, vec![], 0, (false, false)),
            (queue, vec![&moved], 1, (true, false)),
            (queue, vec![], 5, (true, false)),
            (rule, vec![&plain], 1, (false, false)),
            (rule, vec![], 5, (false, true)),
            (Some(&both[..]), vec![&undelivered], 1, (false, true)),
            (Some(&both[..]), vec![&moved], 1, (true, false)),
            (Some(&both[..]), vec![&moved], 2, (true, true)),
            // The rule is gone, but a redrive can name another target.
            (none, vec![&undelivered], 1, (false, true)),
            (None, vec![&moved], 1, (true, false)),
            (None, vec![], 5, (false, false)),
        ]
        .into_iter()
        .enumerate()
        {
            assert_eq!(WaysBack::of(sources, &seen, total), WaysBack { can_move, can_redrive }, "row {at}");
        }
    }
}
