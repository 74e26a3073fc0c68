//! Shows what needs a key, and how to free the key of it.

use std::collections::BTreeSet;

use bascule_api::v1::{DescribeEncryptionKeyRequest, DescribeEncryptionKeyResponse, EncryptionKey, KeyUsage};
use bascule_cli_io::client::required_field;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};

use crate::verbs::resource::one;
use crate::verbs::{CliContext, CliOutcome};

pub(super) async fn show(name: String, allow_stale: bool, ctx: &CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let response = client.read(DescribeEncryptionKeyRequest { name, allow_stale }).await?;
    let key = required_field(response.encryption_key, "DescribeEncryptionKey", "encryption_key")?;
    // An older node does not report it, which must not read as "nothing needs it".
    let usage = required_field(key.usage, "DescribeEncryptionKey", "usage")?;
    Ok(CliOutcome::done(CommandOutput::new(blocks(&key.name, &usage), Record::of(&usage))))
}

/// A description has the usage as a table, and not as nested fields.
pub(super) fn described(mut response: DescribeEncryptionKeyResponse) -> CommandOutput {
    let json = Record::of(&response);
    let usage = response.encryption_key.as_mut().and_then(|key| Some(blocks(&key.name, &key.usage.take()?)));
    let mut output = CommandOutput { json, ..one(&response) };
    usage.into_iter().flatten().for_each(|block| output.add(block));
    output
}

pub(super) fn added_to(mut outcome: CliOutcome, key: Option<EncryptionKey>) -> CliOutcome {
    if let Some(EncryptionKey { name, usage: Some(usage), .. }) = key {
        blocks(&name, &usage).into_iter().for_each(|block| outcome.view.add(block));
        // The output of a dry run does not have the key.
        if outcome.view.json.get("Usage").is_none() {
            outcome.view.json = outcome.view.json.record("Usage", Record::of(&usage));
        }
    }
    outcome
}

pub(super) fn blocks(name: &str, usage: &KeyUsage) -> Vec<OutputBlock> {
    if usage.data_key_count == 0 {
        return vec![OutputBlock::Line(format!(
            "nothing in the cluster needs encryption key `{name}`; backups from before a rewrap still do"
        ))];
    }
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
    let row =
        |it: &bascule_api::v1::KeyDependent| vec![it.arn.clone(), or_dash(&it.current_key), or_dash(&it.source_arn)];
    let mut rows: Vec<Vec<String>> = usage.dependents.iter().map(row).collect();
    let unlisted = (usage.dependent_count as usize).saturating_sub(rows.len());
    for (count, what) in [(unlisted, "more resources"), (usage.deleted_resource_count as usize, "deleted resources")] {
        rows.extend((count > 0).then(|| vec![format!("{what}: {count}"), or_dash(""), or_dash("")]));
    }
    vec![
        OutputBlock::Line(format!("without encryption key `{name}`, data of these is unreadable:")),
        OutputBlock::Rows { head: vec!["RESOURCE", "KEY NOW", "KEEPS DATA OF"], rows },
        OutputBlock::Block(advice(name, usage)),
    ]
}

fn advice(name: &str, usage: &KeyUsage) -> Vec<String> {
    let owners = usage.dependents.iter().filter(|it| it.data_key_count > 0);
    let mut keys: BTreeSet<&str> = owners.map(|it| it.current_key.as_str()).collect();
    keys.extend((usage.deleted_resource_count > 0).then_some(""));
    let rewrap = format!("bascule encryption-key rewrap {name} --to");
    let steps = keys.into_iter().map(|key| match key {
        "" => format!("  for resources that were deleted or have no key: {rewrap} KEY --include-keyless"),
        _ if key == name => {
            format!("  give those with the key `{name}` another `--kms-key-identifier`, and then rewrap")
        }
        _ => format!("  {rewrap} {key}"),
    });
    let intro = "So are their messages that reached other queues by earlier routes, and their data in backups. To keep the data:";
    [intro.to_owned()].into_iter().chain(steps).collect()
}
