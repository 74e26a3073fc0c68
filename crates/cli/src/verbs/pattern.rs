//! `bascule pattern`: tests patterns against events, explains mismatches, and lints patterns.
//!
//! In: a pattern and events, or an event and a bus's rules.
//! Out: match results with the first failing field and its expected and actual values; lint findings.
//! Never: changes anything, or contacts the cluster without `--bus` or `--remote`.

use std::path::{Path, PathBuf};

use bascule_api::v1::{ListRulesRequest, Rule, TestEventPatternRequest};
use bascule_pattern::explain::explain;
use bascule_pattern::{Event, Invalid, Pattern};
use clap::{Args, Subcommand};

use crate::error::Error;
use crate::explain::Exit;
use crate::inputs::Inputs;
use crate::inputs::events::Events;
use crate::inputs::pattern::locate;
use crate::limits::{EVENTS_TESTED_MAX_COUNT, PAGE_MAX_COUNT};
use crate::link::{ask, every};
use crate::output::View;
use crate::output::pattern::{self, Verdict};
use crate::output::record::Record;
use crate::verbs::{Desk, Outcome};

pub mod lint;

/// The exit codes, which follow `grep`.
const AFTER: &str = "Exit codes, as for grep: 0 at least one match (with --all: everything matched); 1 no match; 2 a pattern, \
     event or file is invalid, even if others matched. With --bus or --remote, the general exit codes also apply.";

/// The subcommands for patterns.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Test a pattern against events, or an event against a bus's rules; exits with 0 on a match and 1 otherwise
    #[command(after_help = AFTER)]
    Test(Test),
    /// Find likely mistakes in a pattern or a bus's rules: conditions that never match, always match, have no effect or
    /// are expensive
    #[command(after_help = lint::AFTER)]
    Lint(lint::Lint),
}

/// A pattern and events, or an event and a bus.
#[derive(Debug, Args)]
pub struct Test {
    /// Pattern: JSON, `@FILE`, or `-` for stdin
    #[arg(long, value_name = "JSON", required_unless_present = "bus", conflicts_with = "bus")]
    pattern: Option<String>,
    /// Whole event: JSON, `@FILE`, or `-`; may be repeated
    #[arg(long = "event", value_name = "JSON", required_unless_present = "files")]
    events: Vec<String>,
    /// File of events as JSON Lines or a JSON array, `-` for the standard input; may be repeated
    #[arg(long = "events", value_name = "FILE", conflicts_with_all = ["bus", "remote"])]
    files: Vec<PathBuf>,
    /// Name or ARN of a bus: test the event against all of its rules
    #[arg(long, conflicts_with = "remote")]
    bus: Option<String>,
    /// Evaluate on the cluster with TestEventPattern, which does not explain mismatches; the event must have `id`,
    /// `account`, `source`, `time`, `region` and `detail-type`
    #[arg(long)]
    remote: bool,
    /// Exit with 0 only if everything matched
    #[arg(long)]
    all: bool,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, desk: &mut Desk) -> Result<Outcome, Error> {
    let test = match verb {
        Verb::Lint(it) => return lint::lint(&it, desk).await,
        Verb::Test(it) => it,
    };
    match (&test.bus, test.remote) {
        (Some(bus), _) => rules(bus, &test, desk).await,
        (None, true) => remote(&test, desk).await,
        (None, false) => here(&test, &mut desk.inputs),
    }
}

/// Tests one pattern against events locally.
fn here(test: &Test, inputs: &mut Inputs) -> Result<Outcome, Error> {
    let text = inputs.document("--pattern", test.pattern.as_deref().unwrap_or_default())?;
    let pattern = Pattern::parse(&text).map_err(|why| refused(&why, test.pattern.as_deref(), &text))?;
    let mut verdicts = Vec::new();
    for (at, event) in test.events.iter().enumerate() {
        let text = inputs.document("--event", event)?;
        let name = event.strip_prefix('@').map_or_else(|| format!("#{}", at + 1), str::to_owned);
        verdicts.push((name, judge(&pattern, &text)));
    }
    if let ([(_, verdict)], []) = (verdicts.as_slice(), test.files.as_slice()) {
        return Ok(ended(pattern::one(verdict), std::slice::from_ref(verdict), test.all));
    }
    for path in &test.files {
        lines(path, inputs, &pattern, &mut verdicts)?;
    }
    let view = pattern::events(&verdicts);
    let verdicts: Vec<Verdict> = verdicts.into_iter().map(|(_, verdict)| verdict).collect();
    Ok(ended(view, &verdicts, test.all))
}

/// Tests each event of a file.
fn lines(
    path: &Path,
    inputs: &mut Inputs,
    pattern: &Pattern,
    verdicts: &mut Vec<(String, Verdict)>,
) -> Result<(), Error> {
    let mut events = Events::new(inputs.lines("--events", path)?.from);
    let form = "give JSON objects, one after another or in an array";
    while let Some(item) = events.next().map_err(|problem| problem.in_file(path, form))? {
        if verdicts.len() == EVENTS_TESTED_MAX_COUNT {
            let problem = format!("there are more than {EVENTS_TESTED_MAX_COUNT} events; test them in parts");
            return Err(Error::Argument { flag: "--events", problem });
        }
        let verdict =
            item.json().map_or_else(|problem| Verdict::Wrong(problem.to_string()), |text| judge(pattern, text));
        let entry = item.origin.entry.map(|number| format!("#{number}")).unwrap_or_default();
        verdicts.push((format!("{}:{}{entry}", path.display(), item.origin.line), verdict));
    }
    Ok(())
}

fn judge(pattern: &Pattern, event: &str) -> Verdict {
    let event = match Event::parse(event) {
        Ok(event) => event,
        Err(error) => return Verdict::Wrong(bad_event(&error, event)),
    };
    match explain(pattern, &event) {
        Ok(None) => Verdict::Match,
        Ok(Some(why)) => Verdict::No(why),
        Err(error) => Verdict::Wrong(error.to_string()),
    }
}

/// Builds the error for an invalid pattern, with EventBridge's message and any limit that was exceeded.
fn refused(why: &Invalid, argument: Option<&str>, text: &str) -> Error {
    let error =
        Error::Pattern { reason: why.to_string(), excess: why.excess().map(ToString::to_string).unwrap_or_default() };
    locate(error, argument.unwrap_or_default(), text)
}

/// All rules of a bus.
async fn rules_of(bus: &str, desk: &Desk) -> Result<Vec<Rule>, Error> {
    let link = desk.dial.link().await?;
    every(|page_token| {
        let request = ListRulesRequest {
            event_bus_name: bus.to_owned(),
            page_size: PAGE_MAX_COUNT,
            page_token,
            ..ListRulesRequest::default()
        };
        let page = ask!(link, rules.list_rules, request);
        async move { page.await.map(|page| (page.rules, page.next_page_token)) }
    })
    .await
}

/// Tests one event against all rules of a bus.
async fn rules(bus: &str, test: &Test, desk: &mut Desk) -> Result<Outcome, Error> {
    let [event] = test.events.as_slice() else {
        let problem = "pass exactly one event with `--bus`".to_owned();
        return Err(Error::Argument { flag: "--event", problem });
    };
    let text = desk.inputs.document("--event", event)?;
    let event =
        Event::parse(&text).map_err(|error| Error::Argument { flag: "--event", problem: bad_event(&error, &text) })?;
    let rules = rules_of(bus, desk).await?;
    let verdict = |rule: &Rule| {
        if rule.event_pattern.is_empty() {
            return Verdict::NoPattern;
        }
        match Pattern::parse(&rule.event_pattern).map(|pattern| explain(&pattern, &event)) {
            Ok(Ok(None)) => Verdict::Match,
            Ok(Ok(Some(why))) => Verdict::No(why),
            Ok(Err(error)) => Verdict::Wrong(error.to_string()),
            Err(reason) => Verdict::Wrong(reason.to_string()),
        }
    };
    let verdicts: Vec<Verdict> = rules.iter().map(verdict).collect();
    Ok(ended(pattern::rules(&rules, &verdicts), &verdicts, test.all))
}

async fn remote(test: &Test, desk: &mut Desk) -> Result<Outcome, Error> {
    let [event] = test.events.as_slice() else {
        let problem = "pass exactly one event with `--remote`".to_owned();
        return Err(Error::Argument { flag: "--event", problem });
    };
    let request = TestEventPatternRequest {
        event_pattern: desk.inputs.document("--pattern", test.pattern.as_deref().unwrap_or_default())?,
        event: desk.inputs.document("--event", event)?,
    };
    let link = desk.dial.link().await?;
    let answer = ask!(link, rules.test_event_pattern, request.clone()).await;
    let answer =
        answer.map_err(|error| locate(error, test.pattern.as_deref().unwrap_or_default(), &request.event_pattern))?;
    let json = Record::new().flag("Result", answer.result);
    let (text, exit) = if answer.result { ("match", Exit::Done) } else { ("no match", Exit::Negative) };
    Ok(Outcome { exit, ..Outcome::done(View::line(text, json)) })
}

fn ended(view: View, verdicts: &[Verdict], all: bool) -> Outcome {
    let is_match = |verdict: &Verdict| *verdict == Verdict::Match;
    let relevant = || verdicts.iter().filter(|verdict| **verdict != Verdict::NoPattern);
    let holds = if all { relevant().all(is_match) } else { relevant().any(is_match) };
    let exit = match holds {
        _ if verdicts.iter().any(|verdict| matches!(verdict, Verdict::Wrong(_))) => Exit::Usage,
        true => Exit::Done,
        false => Exit::Negative,
    };
    Outcome { exit, ..Outcome::done(view) }
}

fn bad_event(error: &bascule_pattern::BadEvent, text: &str) -> String {
    match crate::inputs::json::syntax_error(text) {
        Some(syntax) => format!("the event is not a JSON object: {syntax}"),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests;
