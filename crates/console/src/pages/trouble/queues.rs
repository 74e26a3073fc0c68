//! Looks for queues that need attention.

use maud::html;

use bascule_api::status::Refusal;

use crate::html::{format, links, parts};
use crate::pages::lists::read_all;
use crate::pages::queues::{ListedQueue, problem};
use crate::pages::severity::Severity;
use crate::pages::trouble::{Trouble, first};
use crate::visit::Visit;

pub(super) async fn check(visit: &Visit<'_>) -> Result<Trouble, Refusal> {
    let (all, is_whole) = read_all(visit, ListedQueue::request, ListedQueue::all_of).await?;
    Ok(judge(&all, is_whole))
}

fn judge(all: &[ListedQueue], is_whole: bool) -> Trouble {
    let (mut found, mut unchecked) = (Trouble::default(), Vec::new());
    for ListedQueue { queue, status, .. } in all {
        let (rows, words) = match problem::of(status) {
            None => continue,
            Some((Severity::Unchecked, _)) => {
                unchecked.push(status.notes.first().unwrap_or(&status.summary));
                continue;
            }
            Some((Severity::Warning, words)) => (&mut found.warnings, words),
            Some((Severity::Bad, words)) => (&mut found.bad, words),
        };
        rows.push(html! {
            strong { "Queue " a href=(links::named("/queue", &queue.name)) { (queue.name) } ": " (words) ". " }
            (parts::prose(&status.summary)) " " (parts::prose(problem::advice(status)))
        });
    }
    for rows in [&mut found.bad, &mut found.warnings] {
        *rows = first(std::mem::take(rows), "such queues. The page Queues shows all.");
    }
    if let Some(why) = unchecked.first() {
        let count = format::count(unchecked.len() as u64);
        found.unchecked.push(html! { (count) " of the " a href="/queues" { "queues" } ". " (parts::prose(why)) });
    }
    if !is_whole {
        let count = format::count(all.len() as u64);
        found.unchecked.push(html! { "all but the first " (count) " " a href="/queues" { "queues" } });
    }
    found
}

#[cfg(test)]
mod tests {
    use bascule_api::v1::{QueueProblem, QueueStatus};

    use super::*;

    #[test]
    fn only_queues_that_are_known_to_work_are_calm() {
        for (problem, count, is_whole, expected) in [
            (QueueProblem::None, 2, true, [0, 0, 0]),
            (QueueProblem::None, 2, false, [0, 0, 1]),
            (QueueProblem::Unknown, 2, true, [0, 0, 1]),
            (QueueProblem::Unspecified, 1, true, [0, 0, 1]),
            (QueueProblem::ConsumersSlow, 1, true, [0, 1, 0]),
            (QueueProblem::DeadLetters, 2, true, [2, 0, 0]),
            (QueueProblem::NoConsumer, 500, true, [11, 0, 0]),
        ] {
            let status = QueueStatus { problem: problem.into(), summary: "<img>".to_owned(), ..Default::default() };
            let found = judge(&vec![ListedQueue { status, ..Default::default() }; count], is_whole);
            assert_eq!([found.bad.len(), found.warnings.len(), found.unchecked.len()], expected, "{problem:?}");
            assert!(!found.render().into_string().contains("<img"));
        }
    }
}
