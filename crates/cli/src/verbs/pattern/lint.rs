//! `bascule pattern lint`: finds likely mistakes in a pattern or a bus's rules.

use clap::{Args, ValueEnum};

use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::pattern;
use bascule_model::limits::PATTERN_LIMIT_CHARS;
use bascule_pattern::lint::{Finding, Severity, lint as find};

use crate::verbs::pattern::{pattern_error, rules_of};
use crate::verbs::{CliContext, CliOutcome};

/// The text shown after the help.
pub const AFTER_HELP: &str = "Errors and warnings hold for every possible event. Hints are heuristic or informational. Finding codes are \
     stable.\n\nExit codes: 0 no findings; 1 there are findings; 2 a pattern or file is invalid. With --bus, the \
     general exit codes also apply.";

/// The minimum severity to report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum MinSeverity {
    /// All findings.
    Hint,
    /// Warnings and errors.
    Warning,
    /// Only definite mistakes.
    Error,
}

impl MinSeverity {
    const fn severity(self) -> Severity {
        match self {
            Self::Hint => Severity::Hint,
            Self::Warning => Severity::Warning,
            Self::Error => Severity::Error,
        }
    }
}

/// A pattern, or a bus.
#[derive(Debug, Args)]
pub struct Lint {
    /// Pattern: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "JSON", required_unless_present = "bus", conflicts_with = "bus")]
    pattern: Option<String>,
    /// Name or ARN of a bus whose rules to lint
    #[arg(long)]
    bus: Option<String>,
    /// Minimum severity to report
    #[arg(long, value_name = "SEVERITY", default_value = "hint")]
    least: MinSeverity,
}

/// Lints one pattern, or the patterns of a bus's rules.
///
/// # Errors
/// Fails if the pattern is unreadable or invalid, or if the rules cannot be listed.
pub async fn lint(lint: &Lint, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let told = |finding: &Finding| finding.code.severity() >= lint.least.severity();
    let Some(bus) = &lint.bus else {
        let text = ctx.inputs.document("--pattern", lint.pattern.as_deref().unwrap_or_default())?;
        let chars = text.chars().count();
        if chars > PATTERN_LIMIT_CHARS {
            let problem = format!("the pattern has {chars} characters, and a rule takes at most {PATTERN_LIMIT_CHARS}");
            return Err(Error::Argument { flag: "--pattern", problem });
        }
        let mut findings = find(&text).map_err(|why| pattern_error(&why, lint.pattern.as_deref(), &text))?;
        findings.retain(told);
        return Ok(to_outcome(pattern::findings(&findings), findings.len(), 0));
    };
    let rules = rules_of(bus, ctx).await?;
    let (mut findings, mut refused) = (Vec::new(), Vec::new());
    for rule in rules.iter().filter(|rule| !rule.event_pattern.is_empty()) {
        match find(&rule.event_pattern) {
            Ok(found) => findings.extend(found.into_iter().filter(told).map(|finding| (rule.name.as_str(), finding))),
            Err(why) => refused.push((rule.name.as_str(), why)),
        }
    }
    Ok(to_outcome(pattern::findings_of_rules(&findings, &refused), findings.len(), refused.len()))
}

fn to_outcome(view: bascule_cli_io::output::CommandOutput, found: usize, refused: usize) -> CliOutcome {
    let exit = match (found, refused) {
        (0, 0) => Exit::Done,
        (_, 0) => Exit::Negative,
        _ => Exit::Usage,
    };
    CliOutcome { exit, ..CliOutcome::done(view) }
}
