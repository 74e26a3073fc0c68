//! `bascule role assume`: starts a role session and outputs its token as data or as a shell command.

use std::path::PathBuf;

use clap::Args;

use bascule_api::iam::v1::AssumeRoleRequest;
use bascule_cli_io::client::account::assume_role;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::time;
use bascule_cli_io::output::{CommandOutput, session};
use bascule_cli_io::session::VARIABLE;
use bascule_model::quote;

use crate::verbs::pairs::parse_pairs;
use crate::verbs::streaming::write_flushed;
use crate::verbs::{CliContext, CliOutcome};

/// The text shown after the help.
pub const AFTER_HELP: &str = "Run `eval \"$(bascule role assume ROLE --export)\"` to act as the role in this shell, and `unset \
     BASCULE_SESSION_TOKEN` to stop. With `-o json`, `jsonl` or `yaml`, the token is in the `SessionToken` field. \
     A token works only with the client certificate that it was issued to.";

/// The session to start.
#[derive(Debug, Args)]
pub struct Assume {
    /// Name or ARN of the role
    role: String,
    /// Session name, shown in logs; 2 to 64 characters from `A-Za-z0-9_+=,.@-`
    #[arg(long, value_name = "NAME", default_value = "bascule-cli")]
    session: String,
    /// Session duration, such as `45m` or `1h30m`; 15m to 12h, up to the role's maximum [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    duration: Option<u32>,
    /// A session policy: JSON, a file, or `-` for stdin; the session gets only the permissions that both this policy and
    /// the role allow
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// External id, if the role's trust policy requires one
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    external_id: String,
    /// Name of the person or service using the session; any session started from this one inherits it
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    source_identity: String,
    /// Session tag; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE")]
    tags: Vec<String>,
    /// Print a shell command that exports the token, for use with `eval`
    #[arg(long)]
    export: bool,
}

/// Starts a session.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn assume(it: Assume, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    if it.export && !ctx.format.is_human_readable() {
        let problem =
            "cannot be combined with `-o json`, `jsonl` or `yaml`, which already include the token; use one or \
             the other"
                .to_owned();
        return Err(Error::Argument { flag: "--export", problem });
    }
    let tags = parse_pairs("--tag", &it.tags)?;
    let policy = it.policy.as_deref().map(|path| ctx.inputs.policy("--policy", path)).transpose()?;
    let client = ctx.connector.connect().await?;
    let request = AssumeRoleRequest {
        role_arn: it.role.clone(),
        role_session_name: it.session.clone(),
        duration_seconds: it.duration.unwrap_or_default(),
        policy: policy.unwrap_or_default(),
        external_id: it.external_id.clone(),
        source_identity: it.source_identity.clone(),
        tags,
    };
    let (role_arn, mut response) = Box::pin(assume_role(&client, request)).await?;
    let same = rebuild_command(&it, &role_arn);
    if response.session_token.is_empty() {
        return Err(Error::MissingResponseField { operation: "AssumeRole", field: "session_token" });
    }
    if it.export {
        let line = format!("export {VARIABLE}={}\n", quote::word(&response.session_token));
        // Write directly to stdout, so that the token never enters the human-readable result.
        write_flushed(&mut ctx.out, line.as_bytes()).await?;
        return Ok(CliOutcome::done(CommandOutput::already_streamed()).with_policy_warnings(response.warnings));
    }
    let warnings = std::mem::take(&mut response.warnings);
    Ok(CliOutcome::done(session::started(response, usage_lines(&same))).with_policy_warnings(warnings))
}

/// Rebuilds the command with all its options, since dropping one could widen the session's permissions. The external id
/// is redacted.
fn rebuild_command(it: &Assume, role_arn: &str) -> String {
    let mut words = vec![quote::word(role_arn), "--session".to_owned(), quote::word(&it.session)];
    let mut option = |name: &str, value: &str| words.extend([name.to_owned(), quote::word(value)]);
    if let Some(seconds) = it.duration {
        option("--duration", &format!("{seconds}s"));
    }
    if let Some(path) = &it.policy {
        option("--policy", &path.to_string_lossy());
    }
    if !it.external_id.is_empty() {
        option("--external-id", "ID");
    }
    if !it.source_identity.is_empty() {
        option("--source-identity", &it.source_identity);
    }
    for tag in &it.tags {
        option("--tag", tag);
    }
    format!("bascule role assume {}", words.join(" "))
}

/// Explains how to get the token, which is not printed by default.
fn usage_lines(same: &str) -> Vec<String> {
    vec![
        "the token is not shown; the same command with `--export` puts it into this shell:".to_owned(),
        format!("  eval \"$({same} --export)\""),
        format!("run `unset {VARIABLE}` to stop using the role"),
    ]
}

/// Parses a duration such as `1h30m`, `45m`, `900s` or `900` into seconds.
fn seconds(text: &str) -> Result<u32, String> {
    let total =
        time::duration(text, time::HOUR_SECONDS).ok_or("expected a duration such as `45m`, `1h30m` or `900s`")?;
    // The API would treat 0 as the default duration.
    if total == 0 { Err("a session must last at least 15m".to_owned()) } else { Ok(total) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read() {
        let rows = [
            ("1h", Some(3_600)),
            ("45m", Some(2_700)),
            ("1h30m", Some(5_400)),
            ("1h0m5s", Some(3_605)),
            ("900s", Some(900)),
            ("900", Some(900)),
            ("", None),
            ("h", None),
            ("1m1h", None),
            ("1h30", None),
            ("1d", None),
            ("-1h", None),
            ("0", None),
            ("0h", None),
            ("9999999h", None),
            ("99999999999", None),
        ];
        for (text, expected) in rows {
            assert_eq!(seconds(text).ok(), expected, "{text}");
        }
    }
}
