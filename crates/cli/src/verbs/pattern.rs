//! `bascule pattern`: tests patterns against given or real events, explains mismatches, and lints patterns.
//!
//! In: a pattern and events, or an event and a bus's rules.
//! Out: match results with the first failing field and its expected and actual values; lint findings.
//! Never: changes anything, or contacts the cluster for `test` or `lint` without `--bus` or `--remote`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use bascule_api::v1::{ListRulesRequest, Rule, TestEventPatternRequest};
use bascule_cli_io::client::all_pages;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::inputs::Inputs;
use bascule_cli_io::inputs::argument;
use bascule_cli_io::inputs::events::Events;
use bascule_cli_io::inputs::pattern::locate;
use bascule_cli_io::limits::{EVENTS_TESTED_MAX_COUNT, PAGE_MAX_COUNT};
use bascule_cli_io::output::CommandOutput;
use bascule_cli_io::output::pattern::{self, PatternTestResult};
use bascule_cli_io::output::record::Record;
use bascule_pattern::explain::explain;
use bascule_pattern::{Event, Invalid, Pattern};

use crate::verbs::{CliContext, CliOutcome};

pub mod lint;
pub mod trial;

/// The exit codes, which follow `grep`.
const AFTER_HELP: &str = "Exit codes, as for grep: 0 at least one match (with --all: everything matched); 1 no match; 2 a pattern, \
     event or file is invalid, even if others matched. With --bus or --remote, the general exit codes also apply.";

/// The subcommands for patterns.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Test a pattern against events, or an event against a bus's rules; exits with 0 on a match and 1 otherwise
    #[command(after_help = AFTER_HELP)]
    Test(Test),
    /// Try a pattern on a bus's recent events or on an archive, and compare it with a rule's
    #[command(after_help = trial::AFTER_HELP)]
    Try(trial::Trial),
    /// Check a pattern or a bus's rules for conditions that never match, always match, have no effect or are expensive
    #[command(after_help = lint::AFTER_HELP)]
    Lint(lint::Lint),
}

/// A pattern and events, or an event and a bus.
#[derive(Debug, Args)]
pub struct Test {
    /// Pattern: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "JSON", required_unless_present = "bus", conflicts_with = "bus")]
    pattern: Option<String>,
    /// Whole event: JSON, a file, or `-` for stdin; may be repeated
    #[arg(long = "event", value_name = "JSON", required_unless_present = "files")]
    events: Vec<String>,
    /// Whole events, as lines or an array: JSON, a file, or `-` for stdin; may be repeated
    #[arg(long = "events", value_name = "FILE", conflicts_with_all = ["bus", "remote"])]
    files: Vec<PathBuf>,
    /// Test the event against all rules of this bus, given by name or ARN
    #[arg(long, conflicts_with = "remote")]
    bus: Option<String>,
    /// Run the test on the cluster, using TestEventPattern. Mismatches are not explained. The event must have `id`,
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
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let test = match verb {
        Verb::Lint(it) => return lint::lint(&it, ctx).await,
        Verb::Try(it) => return trial::run(it, ctx).await,
        Verb::Test(it) => it,
    };
    match (&test.bus, test.remote) {
        (Some(bus), _) => rules(bus, &test, ctx).await,
        (None, true) => remote(&test, ctx).await,
        (None, false) => test_locally(&test, &mut ctx.inputs),
    }
}

/// Tests one pattern against events locally.
fn test_locally(test: &Test, inputs: &mut Inputs) -> Result<CliOutcome, Error> {
    let text = inputs.document("--pattern", test.pattern.as_deref().unwrap_or_default())?;
    let pattern = Pattern::parse(&text).map_err(|why| pattern_error(&why, test.pattern.as_deref(), &text))?;
    let mut verdicts = Vec::new();
    for (at, event) in test.events.iter().enumerate() {
        let text = inputs.document("--event", event)?;
        let name = argument::sample_name(event, at + 1);
        verdicts.push((name, test_event(&pattern, &text)));
    }
    if let ([(_, verdict)], []) = (verdicts.as_slice(), test.files.as_slice()) {
        return Ok(to_outcome(pattern::one(verdict), std::slice::from_ref(verdict), test.all));
    }
    for path in &test.files {
        lines(path, inputs, &pattern, &mut verdicts)?;
    }
    let view = pattern::events(&verdicts);
    let verdicts: Vec<PatternTestResult> = verdicts.into_iter().map(|(_, verdict)| verdict).collect();
    Ok(to_outcome(view, &verdicts, test.all))
}

/// Tests each event of a file.
fn lines(
    path: &Path,
    inputs: &mut Inputs,
    pattern: &Pattern,
    verdicts: &mut Vec<(String, PatternTestResult)>,
) -> Result<(), Error> {
    let mut events = Events::new(inputs.document_lines("--events", path)?.from);
    let form = "give JSON objects, one after another or in an array";
    while let Some(item) = events.next_item().map_err(|problem| problem.in_file(path, form))? {
        if verdicts.len() == EVENTS_TESTED_MAX_COUNT {
            let problem = format!("there are more than {EVENTS_TESTED_MAX_COUNT} events; test them in parts");
            return Err(Error::Argument { flag: "--events", problem });
        }
        let verdict = item
            .json()
            .map_or_else(|problem| PatternTestResult::Failed(problem.to_string()), |text| test_event(pattern, text));
        let entry = item.origin.entry.map(|number| format!("#{number}")).unwrap_or_default();
        verdicts.push((format!("{}:{}{entry}", argument::name(path).display(), item.origin.line), verdict));
    }
    Ok(())
}

fn test_event(pattern: &Pattern, event: &str) -> PatternTestResult {
    let event = match Event::parse(event) {
        Ok(event) => event,
        Err(error) => return PatternTestResult::Failed(bad_event(&error, event)),
    };
    match explain(pattern, &event) {
        Ok(None) => PatternTestResult::Match,
        Ok(Some(why)) => PatternTestResult::NoMatch(why),
        Err(error) => PatternTestResult::Failed(error.to_string()),
    }
}

/// Builds the error for an invalid pattern, with EventBridge's message and any limit that was exceeded.
fn pattern_error(why: &Invalid, argument: Option<&str>, text: &str) -> Error {
    let error =
        Error::Pattern { reason: why.to_string(), excess: why.excess().map(ToString::to_string).unwrap_or_default() };
    locate(error, argument.unwrap_or_default(), text)
}

/// All rules of a bus.
async fn rules_of(bus: &str, ctx: &CliContext) -> Result<Vec<Rule>, Error> {
    let client = ctx.connector.connect().await?;
    all_pages(|page_token| {
        let request = ListRulesRequest {
            event_bus_name: bus.to_owned(),
            page_size: PAGE_MAX_COUNT,
            page_token,
            ..ListRulesRequest::default()
        };
        let page = client.read(request);
        async move { page.await.map(|page| (page.rules, page.next_page_token)) }
    })
    .await
}

/// Tests one event against all rules of a bus.
async fn rules(bus: &str, test: &Test, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let [event] = test.events.as_slice() else {
        let problem = "pass exactly one event with `--bus`".to_owned();
        return Err(Error::Argument { flag: "--event", problem });
    };
    let text = ctx.inputs.document("--event", event)?;
    let event =
        Event::parse(&text).map_err(|error| Error::Argument { flag: "--event", problem: bad_event(&error, &text) })?;
    let rules = rules_of(bus, ctx).await?;
    let verdict = |rule: &Rule| {
        if rule.event_pattern.is_empty() {
            return PatternTestResult::NoPattern;
        }
        match Pattern::parse_stored(&rule.event_pattern).map(|pattern| explain(&pattern, &event)) {
            Ok(Ok(None)) => PatternTestResult::Match,
            Ok(Ok(Some(why))) => PatternTestResult::NoMatch(why),
            Ok(Err(error)) => PatternTestResult::Failed(error.to_string()),
            Err(reason) => PatternTestResult::Failed(reason.to_string()),
        }
    };
    let verdicts: Vec<PatternTestResult> = rules.iter().map(verdict).collect();
    Ok(to_outcome(pattern::rules(&rules, &verdicts), &verdicts, test.all))
}

async fn remote(test: &Test, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let [event] = test.events.as_slice() else {
        let problem = "pass exactly one event with `--remote`".to_owned();
        return Err(Error::Argument { flag: "--event", problem });
    };
    let request = TestEventPatternRequest {
        event_pattern: ctx.inputs.document("--pattern", test.pattern.as_deref().unwrap_or_default())?,
        event: ctx.inputs.document("--event", event)?,
    };
    let client = ctx.connector.connect().await?;
    let response = client.read(request.clone()).await;
    let response =
        response.map_err(|error| locate(error, test.pattern.as_deref().unwrap_or_default(), &request.event_pattern))?;
    let json = Record::new().flag("Result", response.result);
    let (text, exit) = if response.result { ("match", Exit::Done) } else { ("no match", Exit::Negative) };
    Ok(CliOutcome { exit, ..CliOutcome::done(CommandOutput::line(text, json)) })
}

fn to_outcome(view: CommandOutput, verdicts: &[PatternTestResult], all: bool) -> CliOutcome {
    let is_match = |verdict: &PatternTestResult| *verdict == PatternTestResult::Match;
    let relevant = || verdicts.iter().filter(|verdict| **verdict != PatternTestResult::NoPattern);
    let holds = if all { relevant().all(is_match) } else { relevant().any(is_match) };
    let exit = match holds {
        _ if verdicts.iter().any(|verdict| matches!(verdict, PatternTestResult::Failed(_))) => Exit::Usage,
        true => Exit::Done,
        false => Exit::Negative,
    };
    CliOutcome { exit, ..CliOutcome::done(view) }
}

fn bad_event(error: &bascule_pattern::BadEvent, text: &str) -> String {
    match bascule_cli_io::inputs::json::syntax_error(text) {
        Some(syntax) => format!("the event is not a JSON object: {syntax}"),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests;
