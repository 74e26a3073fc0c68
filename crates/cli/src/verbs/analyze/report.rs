//! Prints findings, and derives the exit code from them.

use clap::Args;

use bascule_api::iam::v1::{AccessExample, AccessFinding};
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{CommandOutput, OutputBlock, escape_controls};
use bascule_policy::analysis::Code;

use crate::verbs::CliOutcome;

/// Which findings to report.
#[derive(Debug, Default, Args)]
pub struct ReportArgs {
    /// Leave out findings with this code, such as OTHER_ACCOUNT; may be repeated
    #[arg(long, value_name = "CODE")]
    ignore: Vec<String>,
}

impl ReportArgs {
    pub fn outcome(&self, mut findings: Vec<AccessFinding>) -> CliOutcome {
        findings.retain(|finding| !self.ignore.iter().any(|code| code.eq_ignore_ascii_case(&finding.code)));
        // These admit no outsider, and must not fail a pipeline.
        let notes = [Code::NoPolicy, Code::OpenSetting].map(Code::name);
        let exit = if findings.iter().all(|finding| notes.contains(&finding.code.as_str())) {
            Exit::Done
        } else {
            Exit::Negative
        };
        CliOutcome { exit, ..CliOutcome::done(output(&findings, "no findings")) }
    }
}

pub fn output(findings: &[AccessFinding], none: &str) -> CommandOutput {
    let parts = if findings.is_empty() {
        vec![OutputBlock::Line(none.to_owned())]
    } else {
        findings.iter().map(block).collect()
    };
    let records = Record::all(findings).into_iter().map(RecordValue::Record).collect();
    CommandOutput::new(parts, Record::new().items("Findings", records)).of_items("Findings")
}

fn block(finding: &AccessFinding) -> OutputBlock {
    let undecided = if finding.undecided { " (undecided)" } else { "" };
    let head = format!("{}{undecided}  {}  {}", finding.code, finding.subject, finding.place);
    let lines = [head, format!("  {}", finding.message)].into_iter().chain(finding.examples.iter().flat_map(example));
    OutputBlock::Block(lines.map(|line| escape_controls(line.trim_end())).collect())
}

fn example(example: &AccessExample) -> Vec<String> {
    let name = &example.role_session_name;
    let session = if name.is_empty() { String::new() } else { format!(" (session {name})") };
    let call =
        format!("  example: {}{session} calls {} on {}", example.principal, example.action_name, example.resource_arn);
    let keys = example.context_entries.iter().map(|entry| format!("    with {}={}", entry.key, entry.values.join(",")));
    [call].into_iter().chain(keys).collect()
}
