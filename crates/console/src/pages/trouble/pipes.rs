//! Looks for pipes that need attention.

use maud::html;

use bascule_api::status::Refusal;
use bascule_api::v1::{GetPipeStatusResponse as Status, ListPipesRequest, Pipe, PipeHealth, PipeState};

use crate::html::{format, links, parts};
use crate::limits::{DETAILED_PAGE_ROWS, TROUBLE_LIMIT_ROWS};
use crate::pages::lists::read_all;
use crate::pages::pipes::statuses;
use crate::pages::trouble::{Trouble, first};
use crate::visit::Visit;

pub(super) async fn check(visit: &Visit<'_>) -> Result<Trouble, Refusal> {
    let request = |page_token| ListPipesRequest { page_token, ..Default::default() };
    let (all, is_whole) = read_all(visit, request, |it| (it.pipes, it.next_page_token)).await?;
    let (stopped, running): (Vec<Pipe>, _) = all.into_iter().partition(|it| it.desired_state() == PipeState::Stopped);
    let (mut found, mut refused, mut asked) = (Trouble::default(), Vec::new(), 0);
    for some in running.chunks(DETAILED_PAGE_ROWS as usize) {
        // Each round waits for a node that does not answer.
        if !visit.has_time_left() {
            break;
        }
        asked += some.len();
        for result in statuses(visit, some).await {
            match result {
                Ok(status) => add(&mut found, &status),
                Err(refusal) => refused.push(refusal),
            }
        }
    }
    for rows in [&mut found.bad, &mut found.warnings, &mut found.unchecked] {
        *rows = first(std::mem::take(rows), "such pipes. The page Pipes shows all.");
    }
    if !is_whole || asked < running.len() {
        found.unchecked.push(html! { "all but " (asked) " " a href="/pipes" { "pipes" } });
    }
    if !stopped.is_empty() {
        let count = format::counted(stopped.len() as u64, "stopped pipe");
        found.notes.push(format!("The account has {count}. Records wait in the source of a stopped pipe."));
    }
    Ok(match refused.first() {
        Some(refusal) => found.without(&format!("{} of the pipes", refused.len()), refusal),
        None => found,
    })
}

fn add(found: &mut Trouble, it: &Status) {
    // The count stays after the queue was emptied, so it is no warning.
    if it.dead_letters > 0 && found.notes.len() < TROUBLE_LIMIT_ROWS {
        let count = format::counted(it.dead_letters, "record");
        found.notes.push(format!("The pipe `{}` has sent {count} to its dead-letter queue.", it.name));
    }
    let (rows, says) = match it.health() {
        PipeHealth::Blocked => (&mut found.bad, "is blocked"),
        PipeHealth::Retrying => (&mut found.warnings, "is retrying"),
        PipeHealth::Starting => (&mut found.unchecked, "has not read its source yet"),
        PipeHealth::Unspecified => (&mut found.unchecked, "has no status"),
        PipeHealth::Ok if !it.problem.is_empty() => (&mut found.warnings, "needs attention"),
        PipeHealth::Ok | PipeHealth::Stopped => return,
    };
    rows.push(html! {
        strong { "The pipe " a href=(links::named("/pipe", &it.name)) { (it.name) } " " (says) }
        @if it.problem.is_empty() { "." } @else { ": " (parts::prose(&it.problem)) }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pipe_that_is_known_to_work_is_calm() {
        for (health, problem, dead_letters, expected) in [
            (PipeHealth::Ok.into(), "", 0, [0, 0, 0]),
            (PipeHealth::Stopped.into(), "", 0, [0, 0, 0]),
            (PipeHealth::Ok.into(), "<img>", 0, [0, 1, 0]),
            (PipeHealth::Ok.into(), "", 1, [0, 0, 0]),
            (PipeHealth::Retrying.into(), "record `<img>`", 0, [0, 1, 0]),
            (PipeHealth::Blocked.into(), "<img>", 0, [1, 0, 0]),
            (PipeHealth::Starting.into(), "", 0, [0, 0, 1]),
            (PipeHealth::Unspecified.into(), "", 0, [0, 0, 1]),
            // A newer node can report a state that this one does not know.
            (99, "", 0, [0, 0, 1]),
        ] {
            let mut found = Trouble::default();
            add(&mut found, &Status { health, problem: problem.to_owned(), dead_letters, ..Status::default() });
            assert_eq!([found.bad.len(), found.warnings.len(), found.unchecked.len()], expected, "{health} {problem}");
            assert_eq!(found.notes.len() as u64, dead_letters);
            assert!(!found.render().into_string().contains("<img"));
        }
    }
}
