//! Output for the consumers and the problem of a queue. What was not checked is never shown as fine.

use std::collections::BTreeSet;

use bascule_api::v1::{DescribeQueueStatusResponse, QueueConsumer, QueueProblem, QueueStatus};

use crate::output::queue::{ListedQueue, counted};
use crate::output::record::Record;
use crate::output::{Column, CommandOutput, OutputBlock, rows, whole_rows};

/// The most problems that get a sentence above or below a table. The table names them all.
const PROBLEM_LINES_MAX_COUNT: usize = 5;

/// Shows the problem of one queue and what to do, then its counts and its consumers.
pub fn status(name: &str, response: &DescribeQueueStatusResponse) -> CommandOutput {
    let (counts, status) = (response.counts.clone().unwrap_or_default(), response.status.clone().unwrap_or_default());
    let mut answer = vec![match status.problem() {
        QueueProblem::None => format!("queue `{name}`: {}", status.summary),
        _ if is_unknown(&status) => format!("queue `{name}` could not be checked"),
        _ => format!("queue `{name}` has a problem ({})", problem_name(&status)),
    }];
    answer.extend((status.problem() != QueueProblem::None).then(|| format!("  why: {}", status.summary)));
    answer.extend((!status.advice.is_empty()).then(|| format!("  do:  {}", status.advice)));
    let fields = counted(Record::new(), &counts).texts("DeadLetterQueueOf", &status.dead_letter_source_arns);
    let consumers: Vec<Record> = status.consumers.iter().map(consumer).collect();
    let columns = [
        ("CONSUMER", "Consumer"),
        ("FROM", "Address"),
        ("PROGRAM", "Program"),
        ("ACTIVE", "Active"),
        ("IN FLIGHT", "InFlight"),
        ("RECEIVED/S", "Received"),
        ("DELETED/S", "Deleted"),
        ("FAILED/S", "Failed"),
        ("LAST SEEN", "LastSeenTime"),
    ];
    let more = [("WAITING", "WaitingCount"), ("ARN", "PrincipalArn"), ("USER AGENT", "UserAgent")];
    let blocks = |table: OutputBlock| {
        let mut parts = vec![OutputBlock::Block(answer.clone()), OutputBlock::Fields(fields.flat())];
        parts.push(match consumers.is_empty() {
            true => OutputBlock::Line("no consumer is known from the last hour".to_owned()),
            false => table,
        });
        parts.extend(status.notes.iter().map(|note| OutputBlock::Line(format!("note: {note}"))));
        parts
    };
    let wide = blocks(whole_rows(&consumers, &[&columns[..], &more].concat()));
    CommandOutput {
        wide: Some(wide),
        ..CommandOutput::new(blocks(rows(&consumers, &columns)), Record::with_empty_lists(response))
    }
}

fn consumer(consumer: &QueueConsumer) -> Record {
    let rate = |per_second: f64| match per_second {
        0.0 => "0".to_owned(),
        ..0.01 => "<0.01".to_owned(),
        ..10.0 => format!("{per_second:.2}"),
        _ => format!("{per_second:.0}"),
    };
    Record::of(consumer)
        .text("Consumer", consumer.principal_arn.splitn(6, ':').last().unwrap_or_default())
        .text("Program", consumer.user_agent.split(' ').next().unwrap_or_default())
        .flag("Active", consumer.is_active)
        .text("InFlight", &consumer.in_flight_message_count.map(|count| count.to_string()).unwrap_or_default())
        .text("Received", &rate(consumer.received_per_second))
        .text("Deleted", &rate(consumer.deleted_per_second))
        .text("Failed", &rate(consumer.failed_per_second))
}

fn is_unknown(status: &QueueStatus) -> bool {
    [QueueProblem::Unspecified, QueueProblem::Unknown].map(i32::from).contains(&status.problem)
}

/// A newer server can report a problem that has no name here.
fn problem_name(status: &QueueStatus) -> &'static str {
    QueueProblem::try_from(status.problem).map_or("OTHER", |it| it.as_str_name().trim_start_matches("QUEUE_PROBLEM_"))
}

/// How bad a queue's problem is: 0 for none or unknown, and most for dead letters.
pub fn severity(queue: &ListedQueue) -> u8 {
    match &queue.status {
        Some(status) if status.problem() == QueueProblem::DeadLetters => 2,
        Some(status) if status.problem() != QueueProblem::None && !is_unknown(status) => 1,
        _ => 0,
    }
}

/// The columns of the status, unless the server is too old to report it.
pub fn columns(queues: &[ListedQueue]) -> &'static [Column] {
    match queues.iter().any(|it| it.status.is_some()) {
        true => &[("CONSUMERS", "Status.ActiveConsumerCount"), ("PROBLEM", "Status.Problem")],
        false => &[],
    }
}

/// Adds the status to a listed queue's record, if it has one.
pub fn add_to(record: Record, queue: &ListedQueue) -> Record {
    let Some(status) = &queue.status else { return record };
    let shown = Record::of(status).without(&["Problem"]).text("Problem", problem_name(status));
    // That none was found says nothing if the queue was not checked.
    let lacks_count = is_unknown(status) && status.active_consumer_count == 0;
    record.record("Status", if lacks_count { shown.without(&["ActiveConsumerCount"]) } else { shown })
}

/// A sentence for each of the worst problems, dead letters first.
pub fn problem_lines(queues: &[ListedQueue]) -> Vec<String> {
    let with_severity = |wanted| queues.iter().filter(move |it| severity(it) == wanted);
    let mut lines: Vec<String> = (with_severity(2).chain(with_severity(1)))
        .filter_map(|it| Some(format!("queue `{}`: {}", it.queue.name, it.status.as_ref()?.summary)))
        .collect();
    let others = lines.split_off(lines.len().min(PROBLEM_LINES_MAX_COUNT)).len();
    if !lines.is_empty() {
        let more = if others == 0 { String::new() } else { format!("more queues with a problem: {others}; ") };
        lines.push(format!("{more}`bascule queue status NAME` says what to do"));
    }
    lines
}

/// Says what was not checked, once for each reason.
pub fn notes(queues: &[ListedQueue]) -> BTreeSet<String> {
    let statuses = || queues.iter().filter_map(|it| it.status.as_ref());
    let unknown =
        statuses().filter(|it| is_unknown(it)).map(|it| format!("some queues were not checked: {}", it.summary));
    unknown.chain(statuses().flat_map(|it| it.notes.iter().cloned())).collect()
}

#[cfg(test)]
mod tests {
    use bascule_api::v1::Queue;

    use super::*;
    use crate::output::{OutputFormat, queue};

    fn lines(view: &CommandOutput) -> Vec<String> {
        let mut bytes = Vec::new();
        view.write(OutputFormat::Table, false, &mut bytes).unwrap();
        let text = String::from_utf8(bytes).unwrap();
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    fn listed(name: &str, problem: i32) -> ListedQueue {
        let status = Some(QueueStatus { problem, summary: format!("about {name}"), ..QueueStatus::default() });
        ListedQueue { queue: Queue { name: name.to_owned(), ..Queue::default() }, status, ..ListedQueue::default() }
    }

    #[test]
    fn a_list_tells_dead_letters_first_and_never_calls_the_unchecked_fine() {
        let queues = [
            listed("calm", QueueProblem::None.into()),
            listed("idle", QueueProblem::NoConsumer.into()),
            listed("denied", QueueProblem::Unknown.into()),
            listed("newer", 99),
            listed("dead", QueueProblem::DeadLetters.into()),
        ];
        let expected = [
            "calm - - - 0 NONE 0 0 - -",
            "idle - - - 0 NO_CONSUMER 0 0 - -",
            "denied - - - - UNKNOWN 0 0 - -",
            "newer - - - 0 OTHER 0 0 - -",
            "dead - - - 0 DEAD_LETTERS 0 0 - -",
            "",
            "queue `dead`: about dead",
            "queue `idle`: about idle",
            "queue `newer`: about newer",
            "`bascule queue status NAME` says what to do",
            "some queues were not checked: about denied",
        ];
        assert_eq!(lines(&queue::list(&queues))[1..], expected);
    }

    #[test]
    fn many_problems_take_few_lines() {
        let lines = problem_lines(&vec![listed("idle", QueueProblem::NoConsumer.into()); 9]);
        assert_eq!(lines[5..], ["more queues with a problem: 4; `bascule queue status NAME` says what to do"]);
    }

    #[test]
    fn a_status_begins_with_the_answer_and_escapes_what_consumers_call_themselves() {
        let worker = QueueConsumer {
            principal_arn: "arn:aws:iam::000000000001:user/worker".to_owned(),
            address: "10.0.0.7".to_owned(),
            user_agent: "\u{1b}[2Jboto3/1.40 more".to_owned(),
            is_active: true,
            received_per_second: 1_234.4,
            failed_per_second: 0.5,
            ..QueueConsumer::default()
        };
        for (problem, first) in [
            (QueueProblem::None, "queue `jobs`: about jobs"),
            (QueueProblem::Unknown, "queue `jobs` could not be checked"),
            (QueueProblem::HandlerFailing, "queue `jobs` has a problem (HANDLER_FAILING)"),
        ] {
            let found =
                QueueStatus { consumers: vec![worker.clone()], ..listed("jobs", problem.into()).status.unwrap() };
            let lines = lines(&status("jobs", &DescribeQueueStatusResponse { counts: None, status: Some(found) }));
            assert_eq!(lines[0], first);
            assert_eq!(lines.last().unwrap(), "user/worker 10.0.0.7 \\u{1b}[2Jboto3/1.40 yes - 1234 0 0.50 -");
        }
    }
}
