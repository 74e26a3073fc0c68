//! Turns errors into an exit code and a message: what happened, why, and what to do next.
//!
//! In: any command or usage error.
//! Out: an explanation for people or programs, with the exit code.
//! Never: prints a secret, omits the hint, or reports an unknown outcome as certain.

use std::error::Error as _;
use std::io::{self, Write};

use bascule_api::client::retry::Repeat;
use bascule_api::error::Error as Failure;
use bascule_api::reasons::{Again, Reason};
use bascule_api::status::{Refusal, Violation};
use tonic::Code;

use crate::error::{Error, FailedCall, Intent};
use crate::output::record::{Record, RecordValue};
use crate::output::{self, OutputFormat, escape_controls};

pub mod hints;
mod input;
mod settings;

/// The process exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    /// Success.
    Done = 0,
    /// The command ran with a negative result: for example, the pattern does not match or some entries failed.
    Negative = 1,
    /// Invalid arguments, files or context.
    Usage = 2,
    /// The cluster refused.
    Refused = 3,
    /// The cluster is unreachable or did not respond in time.
    Unreachable = 4,
    /// It is unknown whether the change or publish took effect.
    Unknown = 5,
}

/// An error as presented to the user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorReport {
    /// The error code, in UPPER_SNAKE_CASE.
    pub code: String,
    /// What happened.
    pub what: String,
    /// The cause; empty if `what` already covers it.
    pub why: String,
    /// What to do next.
    pub hint: String,
    /// Invalid fields and exceeded quotas.
    pub violations: Vec<Violation>,
    /// The id of the call in the audit log.
    pub request_id: Option<String>,
    /// The exit code.
    pub exit: Exit,
}

impl ErrorReport {
    fn new(code: &str, what: String, why: impl Into<String>, hint: impl Into<String>) -> Self {
        let (code, why, hint) = (code.to_owned(), why.into(), hint.into());
        Self { code, what, why, hint, violations: Vec::new(), request_id: None, exit: Exit::Usage }
    }

    /// Converts a usage error for machine-readable output. Table output uses clap's own text.
    pub fn of_usage(error: &clap::Error) -> Self {
        let text = error.to_string();
        // The first paragraph holds the error and lists the missing or conflicting arguments.
        let lines: Vec<&str> = text.lines().map(str::trim).take_while(|line| !line.is_empty()).collect();
        let what = lines.join(" ");
        let what = what.strip_prefix("error: ").unwrap_or(&what).to_owned();
        let tips: Vec<&str> = text.lines().filter_map(|line| line.trim().strip_prefix("tip: ")).collect();
        let hint = match tips.is_empty() {
            true => "try `--help`".to_owned(),
            false => tips.join("; "),
        };
        Self::new("USAGE", what, String::new(), hint)
    }

    fn with_exit(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }

    /// Writes the explanation as text or as a machine-readable document.
    ///
    /// # Errors
    /// Fails if writing to `to` fails.
    pub fn write(&self, format: OutputFormat, colour: bool, to: &mut dyn Write) -> io::Result<()> {
        match format {
            OutputFormat::Table | OutputFormat::Wide => self.lines(colour, to),
            OutputFormat::Json | OutputFormat::Jsonl | OutputFormat::Yaml => {
                output::write_machine_readable(&self.record(), format, to)
            }
        }
    }

    fn lines(&self, colour: bool, to: &mut dyn Write) -> io::Result<()> {
        let request = self.request_id.as_ref().map(|id| format!(", request {id}")).unwrap_or_default();
        let paint = |code: &str, text: &str| match colour {
            true => format!("\u{1b}[{code}m{text}\u{1b}[0m"),
            false => text.to_owned(),
        };
        let what = escape_controls(&format!("{} ({}{request})", self.what, self.code));
        writeln!(to, "{} {what}", paint("1;31", "error:"))?;
        if !self.why.is_empty() {
            writeln!(to, "  {} {}", paint("1", "why:"), escape_controls(&self.why))?;
        }
        let is_said = |it: &Violation| it.description == self.why && self.why.starts_with(it.subject.as_str());
        for violation in self.violations.iter().filter(|it| !is_said(it)) {
            writeln!(to, "    {}", escape_controls(&format!("`{}`: {}", violation.subject, violation.description)))?;
        }
        writeln!(to, "  {} {}", paint("1;36", "hint:"), escape_controls(&self.hint))
    }

    fn record(&self) -> Record {
        let violation = |it: &Violation| {
            RecordValue::Record(Record::new().text("Field", &it.subject).text("Description", &it.description))
        };
        let error = Record::new()
            .text("Code", &self.code)
            .text("Message", &self.what)
            .text("Reason", &self.why)
            .text("Hint", &self.hint)
            .list("Violations", self.violations.iter().map(violation).collect())
            .text("RequestId", self.request_id.as_deref().unwrap_or_default())
            .number("ExitCode", self.exit as u64);
        Record::new().record("Error", error)
    }
}

/// Explains any error of a command.
pub fn explain(error: &Error) -> ErrorReport {
    let what = error.to_string();
    let cause = || error.source().map(chain).unwrap_or_default();
    let here = |code, why: String, hint: &str| ErrorReport::new(code, what.clone(), why, hint);
    match error {
        Error::NoContext { .. }
        | Error::ContextUnknown { .. }
        | Error::ContextSyntax { .. }
        | Error::ContextKey { .. }
        | Error::ContextValue { .. }
        | Error::ContextKeyMissing { .. } => settings::context(error),
        Error::Unreadable { .. } => here("FILE_UNREADABLE", cause(), "check the path and the file's permissions"),
        Error::Unwritable { .. } => here("FILE_UNWRITABLE", cause(), "check the path and the folder's permissions"),
        Error::NoSettingsFolder => here(
            "NO_SETTINGS_FOLDER",
            "neither `XDG_CONFIG_HOME` nor `HOME` is set".to_owned(),
            "set `XDG_CONFIG_HOME` to a folder that you can write to",
        ),
        Error::TooLarge { .. } | Error::NotText { .. } => {
            here("FILE_UNUSABLE", String::new(), "check that this is the right file")
        }
        Error::InsecureFileMode { what, path, .. } => settings::insecure_file_mode(error, what, path),
        Error::StdinTwice { .. } => {
            here("STDIN_TAKEN", String::new(), "use `-` for only one argument, and files for the others")
        }
        Error::Pattern { .. } | Error::Input { .. } | Error::Encoding { .. } => input::explain(error),
        Error::Located { .. } | Error::SecretMultiline { .. } | Error::PruneUnsafe { .. } => input::explain(error),
        Error::NoEndpoint { failures } => no_endpoint(what, failures),
        Error::Folder { .. }
        | Error::IdUnknown { .. }
        | Error::OwnAccess { .. }
        | Error::SectionDenied { .. }
        | Error::SecretEmpty { .. }
        | Error::SecretsMissing { .. }
        | Error::SecretVariable { .. }
        | Error::EntryFailed { .. }
        | Error::Unchangeable { .. } => settings::folder(error),
        Error::NotAttached { created, command, source } => not_attached(created, command, source),
        Error::Argument { .. } => here("ARGUMENT_INVALID", String::new(), "try the same command with `--help`"),
        Error::Name { hint, .. } => here("ARGUMENT_INVALID", String::new(), hint),
        Error::NameNotLookedUp { source, .. } => name_not_looked_up(what, source),
        Error::Connect { source } => connect(source),
        Error::Call(failed) => call(failed),
        Error::CertificateRejected { alert, .. } => here(
            "CERTIFICATE_REFUSED",
            format!("the cluster closed the connection with TLS alert `{alert}`"),
            hints::alert(alert),
        )
        .with_exit(Exit::Unreachable),
        Error::SessionRejected { place, source } => ErrorReport { hint: hints::session(place), ..explain(source) },
        Error::AccountUnknown { name, likely, source } => account_unknown(what, name, likely.as_deref(), source),
        Error::NoDaemon { .. } | Error::DaemonNotRun { .. } | Error::SingleNode | Error::RestartHalted { .. } => {
            node(error)
        }
        Error::LoginRefused { message, .. } => login(what, "LOGIN_REFUSED", message, Exit::Refused),
        Error::LoginUnavailable { why, .. } => login(what, "UNREACHABLE", why, Exit::Unreachable),
        Error::Recovery { why } => here("RECOVERY_FAILED", why.clone(), hints::RECOVERY).with_exit(Exit::Negative),
        Error::Backup { why, .. } => here("BACKUP_FAILED", why.clone(), hints::BACKUP).with_exit(Exit::Negative),
        Error::Stopped => {
            here("STOPPED", String::new(), "resume from the first line that was not sent").with_exit(Exit::Negative)
        }
        Error::MissingResponseField { .. } | Error::EndlessList { .. } => here(
            "ANSWER_INVALID",
            "the server does not implement this API, or implements a newer version".to_owned(),
            "check the endpoint, and that `bascule version` matches the cluster's version",
        )
        .with_exit(Exit::Refused),
        Error::Entropy(_) => here("ENTROPY_UNAVAILABLE", String::new(), hints::ENTROPY),
        Error::Output(source) => {
            here("OUTPUT_FAILED", source.to_string(), "check the file or pipe that receives the output")
        }
    }
}

fn login(what: String, code: &str, why: &str, exit: Exit) -> ErrorReport {
    let hint = if exit == Exit::Refused { hints::LOGIN_REFUSED } else { hints::LOGIN_UNAVAILABLE };
    ErrorReport::new(code, what, why, hint).with_exit(exit)
}

/// Explains errors from running `basculed` or restarting nodes.
fn node(error: &Error) -> ErrorReport {
    let here = |code, why: String, hint: &str| ErrorReport::new(code, error.to_string(), why, hint);
    match error {
        Error::NoDaemon { command } => {
            here("DAEMON_MISSING", String::new(), &format!("run `{command}` on the node's machine"))
        }
        Error::RestartHalted { why, left } => {
            here("RESTART_HALTED", why.clone(), &resume_restart_hint(left)).with_exit(Exit::Negative)
        }
        Error::SingleNode => {
            here("NODE_ALONE", String::new(), "restart the node directly: `systemctl restart basculed`")
                .with_exit(Exit::Refused)
        }
        _ => {
            let cause = error.source().map(chain).unwrap_or_default();
            here("DAEMON_NOT_RUN", cause, "check that the program exists and that you have permission to run it")
        }
    }
}

/// Returns the hint for resuming a halted rolling restart.
fn resume_restart_hint(left: &[u64]) -> String {
    let nodes = left.iter().map(u64::to_string).collect::<Vec<String>>().join(",");
    format!("check `bascule cluster status`, fix the problem, then run the same command with `--nodes {nodes}`")
}

/// Explains a failed attachment, noting that the resource was still created.
fn not_attached(created: &str, command: &str, source: &Error) -> ErrorReport {
    let report = explain(source);
    ErrorReport {
        hint: format!("{created} was created without the policy; attach it with `{command}`; {}", report.hint),
        ..report
    }
}

/// Explains why the account of a name could not be looked up.
fn name_not_looked_up(what: String, source: &Error) -> ErrorReport {
    let report = explain(source);
    let hint = "give the ARN or id; for most kinds, `KIND/NAME` such as `queue/orders` needs no list either".to_owned();
    ErrorReport { why: format!("{}: {}", report.what, report.why), what, hint, ..report }
}

fn account_unknown(what: String, name: &str, likely: Option<&str>, source: &Error) -> ErrorReport {
    let report = explain(source);
    let hint = match likely {
        Some(arn) => format!("use the full ARN instead of `{name}`, probably `{arn}`"),
        None => format!("use the full ARN instead of `{name}`"),
    };
    ErrorReport { why: format!("{}: {}", report.what, report.why), what, hint, ..report }
}

/// Joins the messages of an error and its causes, skipping consecutive duplicates.
pub fn chain(first: &(dyn std::error::Error + 'static)) -> String {
    let mut texts = vec![first.to_string()];
    let mut next = first.source();
    while let Some(error) = next {
        let text = error.to_string();
        if texts.last() != Some(&text) {
            texts.push(text);
        }
        next = error.source();
    }
    texts.join(": ")
}

fn connect(source: &Failure) -> ErrorReport {
    let what = source.to_string();
    let why = source.source().map(chain).unwrap_or_default();
    match source {
        Failure::Unreachable { .. } | Failure::Silent { .. } => {
            let hint = hints::unreachable(&why);
            ErrorReport::new("UNREACHABLE", what, why, hint).with_exit(Exit::Unreachable)
        }
        Failure::Deadline { deadline_ms } => ErrorReport::new(
            "UNREACHABLE",
            "cannot connect to the cluster".to_owned(),
            format!("the TLS handshake did not complete within {} s", seconds(*deadline_ms)),
            hints::unreachable(""),
        )
        .with_exit(Exit::Unreachable),
        Failure::Credentials { .. } => ErrorReport::new(
            "CREDENTIALS_UNUSABLE",
            what,
            why,
            "check that the context's `ca`, `certificate` and `key` are PEM files, and that the key matches \
             the certificate",
        ),
        Failure::Token => ErrorReport::new(
            "CREDENTIALS_UNUSABLE",
            what,
            why,
            "`BASCULE_SESSION_TOKEN` or the `--session-token-file` file must contain the complete token, \
             exactly as issued",
        ),
        Failure::Entropy(_) => ErrorReport::new("ENTROPY_UNAVAILABLE", what, why, hints::ENTROPY),
        Failure::Endpoint { .. } | Failure::Refused(_) | Failure::Foreign { .. } => {
            ErrorReport::new("ENDPOINT_INVALID", what, why, "fix `endpoint` in the context file")
        }
    }
}

fn call(failed: &FailedCall) -> ErrorReport {
    let FailedCall { operation, intent, repeat, request_id, broken, source } = failed;
    let mut report = match source {
        Failure::Refused(refusal) => refused(operation, *intent, refusal),
        Failure::Foreign { code, message } => {
            transport_error(operation, *intent, *code, broken.as_deref().unwrap_or(message))
        }
        Failure::Deadline { deadline_ms } => ErrorReport::new(
            "DEADLINE_EXCEEDED",
            format!("{operation} timed out"),
            format!("no response within {} s", seconds(*deadline_ms)),
            "allow more time with `--timeout SECONDS`, or check `bascule cluster status`",
        )
        .with_exit(lost_response_exit(*intent)),
        other => connect(other),
    };
    if report.exit == Exit::Unknown {
        report.what = format!("{}; the outcome is unknown", report.what);
        // Scripts retry with this id, so it must be the idempotency key and not the id in the audit log.
        report.request_id = request_id.clone().or(report.request_id);
        report.hint = match (request_id, repeat) {
            (Some(id), _) => {
                format!("retry with `--request-id {id}` within 24 hours, so that the change is applied at most once")
            }
            (None, Repeat::Freely) => "run the command again; it is safe to repeat".to_owned(),
            (None, Repeat::IfRefused) => "check whether the command took effect before you retry".to_owned(),
        };
    }
    report.request_id = report.request_id.or_else(|| request_id.clone());
    report
}

fn seconds(ms: u64) -> String {
    match ms % 1_000 {
        0 => (ms / 1_000).to_string(),
        rest => format!("{}.{rest:03}", ms / 1_000),
    }
}

/// Returns the exit code for a call whose response was lost.
fn lost_response_exit(intent: Intent) -> Exit {
    match intent {
        Intent::Read => Exit::Unreachable,
        Intent::Write => Exit::Unknown,
    }
}

fn refused(operation: &str, intent: Intent, refusal: &Refusal) -> ErrorReport {
    let reason = refusal.reason;
    let what = match &refusal.resource {
        Some(it) => format!("{operation} was refused for the {} `{}`", it.kind, it.name),
        None => format!("{operation} was refused"),
    };
    let exit = match reason {
        // Only a write has an unknown outcome after a cancellation or timeout.
        Reason::Cancelled => lost_response_exit(intent),
        _ if reason.again() == Again::Unknown => lost_response_exit(intent),
        _ => Exit::Refused,
    };
    let mut hint = match &refusal.resource {
        _ if reason == Reason::AccessDenied => hints::denied(operation, &refusal.metadata),
        _ if reason == Reason::LimitExceeded => hints::limit(operation, &refusal.metadata).to_owned(),
        Some(it) if reason == Reason::ResourceNotFound => hints::not_found(&it.kind).to_owned(),
        Some(it) if reason == Reason::InvalidState => hints::invalid_state(&it.kind).to_owned(),
        _ => hints::special(operation, reason, refusal.cause).unwrap_or_else(|| hints::reason(reason)).to_owned(),
    };
    if let Some(wait) = refusal.retry_after {
        hint = format!("{hint}; wait {} s first", seconds(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)));
    }
    let violations = refusal.fields.iter().chain(&refusal.quotas).cloned().collect();
    ErrorReport {
        code: reason.name().to_owned(),
        what,
        why: refusal.message.clone(),
        hint,
        violations,
        request_id: refusal.request_id.clone(),
        exit,
    }
}

fn transport_error(operation: &str, intent: Intent, code: Code, message: &str) -> ErrorReport {
    let what = format!("{operation} failed with a transport error");
    let why = if message.is_empty() { code.description() } else { message };
    match code {
        Code::Unavailable | Code::Unknown | Code::Cancelled | Code::DeadlineExceeded | Code::Internal => {
            ErrorReport::new(
                "UNREACHABLE",
                what,
                why,
                "check that the cluster is running and accepts the context's certificate",
            )
            .with_exit(lost_response_exit(intent))
        }
        _ => ErrorReport::new(
            "NOT_OURS",
            what,
            format!("{why} (gRPC code {code:?})"),
            "check that `endpoint` points directly to a Bascule cluster, not to a proxy, and that `bascule \
             version` matches the cluster's version",
        )
        .with_exit(Exit::Refused),
    }
}

fn no_endpoint(what: String, failures: &[(String, Failure)]) -> ErrorReport {
    let each = failures.iter().map(|(endpoint, failure)| format!("{endpoint}: {}", connect(failure).why));
    let why = each.collect::<Vec<_>>().join("; ");
    ErrorReport::new("UNREACHABLE", what, &why, hints::unreachable(&why)).with_exit(Exit::Unreachable)
}

#[cfg(test)]
mod tests;
