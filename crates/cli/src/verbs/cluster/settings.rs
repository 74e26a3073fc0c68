//! `bascule cluster settings`: shows and changes the settings that are stored for the whole cluster.

use clap::Args;

use bascule_api::admin::v1::{DescribeClusterSettingsRequest, UpdateClusterSettingsRequest};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::CommandOutput;
use bascule_cli_io::output::record::Record;

use crate::verbs::{CliOutcome, WriteArgs};

/// The settings to change. Without any, they are shown.
#[derive(Debug, Args)]
pub struct Settings {
    /// Sending events somewhere needs an Allow to read them and to use their key; otherwise only a Deny refuses
    #[arg(long, value_name = "BOOL")]
    require_read_access: Option<bool>,
    /// Every target needs a role
    #[arg(long, value_name = "BOOL")]
    require_target_roles: Option<bool>,
    /// Events for a missing log group create it, instead of going to the daemon's log in plain text
    #[arg(long, value_name = "BOOL")]
    require_log_groups: Option<bool>,
    /// Private address ranges and unused certificate identities that name no account are only for the management account
    #[arg(long, value_name = "BOOL")]
    isolate_accounts: Option<bool>,
    /// Callers cannot use a source that starts with `aws.` or `bascule.` in any letter case
    #[arg(long, value_name = "BOOL")]
    reserve_sources: Option<bool>,
    #[command(flatten)]
    writing: WriteArgs,
}

pub(super) async fn run(settings: Settings, client: &ApiClient) -> Result<CliOutcome, Error> {
    let Settings {
        require_read_access,
        require_target_roles,
        require_log_groups,
        isolate_accounts,
        reserve_sources,
        writing,
    } = settings;
    if require_read_access
        .or(require_target_roles)
        .or(require_log_groups)
        .or(isolate_accounts)
        .or(reserve_sources)
        .is_none()
    {
        let response = client.read(DescribeClusterSettingsRequest { allow_stale: false }).await?;
        return Ok(CliOutcome::done(CommandOutput::one(Record::of(&response.settings.unwrap_or_default()))));
    }
    let request = UpdateClusterSettingsRequest {
        require_read_access,
        require_target_roles,
        require_log_groups,
        isolate_accounts,
        reserve_sources,
        request_id: client.request_id(writing.request_id.as_ref())?,
        validate_only: writing.validate_only,
    };
    let response = client.write(request).await?;
    let text = if writing.validate_only { "cluster settings would be changed" } else { "cluster settings changed" };
    Ok(CliOutcome::changed(text.to_owned(), Record::of(&response.settings.unwrap_or_default()), response.control_index))
}
