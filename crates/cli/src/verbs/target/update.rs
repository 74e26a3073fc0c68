//! `bascule target update`: reads a target, and puts it again with the given settings.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use bascule_api::v1::PutTargetsRequest;
use bascule_cli_io::error::Error;

use super::prerequisites::{self, Webhook};
use super::settings::{self, Settings};
use super::{done, read_secrets, stored, written};
use crate::verbs::{CliContext, CliOutcome, WriteArgs};

/// The target, and the settings to change.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true)
    .args(["arn", "url", "signing_secret_file", "role_arn", "max_retry_attempts", "max_event_age_seconds"])
    .args(["dead_letter_arn", "headers", "queries", "path_values", "input", "input_path", "input_template"])
    .args(["message_group_id", "partition_key_path", "call_timeout_ms", "max_concurrent_calls", "max_batch_size"])
    .arg("ordered"))]
pub struct Update {
    /// Name of the rule
    #[arg(long, value_name = "NAME")]
    rule: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    pub(super) bus: String,
    /// Id of the target
    #[arg(long)]
    id: String,
    /// Where events go from now on, as in `target put`
    #[arg(long, value_name = "TARGET|ARN")]
    arn: Option<String>,
    /// The new URL of a target that was put with `--url`
    #[arg(long, conflicts_with_all = ["arn", "validate_only"])]
    url: Option<String>,
    /// The new signing secret (`whsec_…`) of a target that was put with `--url`: a file, or `-` for stdin
    ///
    /// It replaces the earlier secrets. To rotate, give the flag twice, with the old secret and the new one, and later
    /// once, with the new one.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["arn", "validate_only"])]
    signing_secret_file: Vec<PathBuf>,
    /// Role to assume for deliveries
    #[arg(long, value_name = "ROLE|ARN")]
    role_arn: Option<String>,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    writing: WriteArgs,
}

pub(super) async fn run(update: Update, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let Update { rule, bus, id, arn, url, signing_secret_file, role_arn, settings, writing } = update;
    let given = settings.target(&mut ctx.inputs)?;
    let secrets = read_secrets(&signing_secret_file, &mut ctx.inputs)?;
    let client = ctx.connector.connect().await?;
    let old = stored(&client, &rule, &bus, &id).await?.ok_or_else(|| Error::Name {
        flag: "--id".to_owned(),
        problem: format!("rule `{rule}` on bus `{bus}` has no target `{id}`"),
        hint: "see `bascule target list`, or add the target with `bascule target put`".to_owned(),
    })?;
    let mut target = settings::merged(old, given);
    target.arn = arn.unwrap_or(target.arn);
    target.role_arn = role_arn.unwrap_or(target.role_arn);
    let request = PutTargetsRequest {
        rule,
        event_bus_name: bus,
        targets: vec![target],
        request_id: client.request_id(writing.request_id.as_ref())?,
        validate_only: writing.validate_only,
    };
    let (response, lines) = match url.is_none() && secrets.is_empty() {
        true => (client.write(request).await?, Vec::new()),
        false => {
            let webhook = Webhook { url, secrets, is_update: true };
            Box::pin(prerequisites::put(&client, request, Some(webhook), false)).await?
        }
    };
    Ok(written(&[id], &done(&writing, "changed"), &response, lines))
}
