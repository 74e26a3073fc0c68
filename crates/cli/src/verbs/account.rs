//! `bascule account`: create, list, show, move, close, reopen, settings.

use clap::Args;

use bascule_api::iam::v1::{
    CloseAccountRequest, CreateAccountRequest, DescribeAccountRequest, DescribeAccountSettingsRequest,
    ListAccountsRequest, MoveAccountRequest, ReopenAccountRequest, UpdateAccountSettingsRequest,
};
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, organization};

use crate::verbs::resource::{commands, one, report};
use crate::verbs::{CliOutcome, ReadArgs, WriteArgs};

commands! {
    ctx;
    /// Create an account with a default bus and an administrator role
    Create {
        /// Account id: 12 digits
        id: String,
        /// Name, 1 to 50 characters
        #[arg(long)]
        name: String,
        /// The parent unit [default: the root]
        #[arg(long, value_name = "UNIT|ID", default_value = "", hide_default_value = true)]
        parent: String,
        /// Name of the new account's administrator role, which the management account can assume [default:
        /// OrganizationAccountAccessRole]
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        role_name: String,
    } writing CreateAccountRequest { account_id: id, account_name: name, parent_id: parent, role_name }
    => report("account", &id, "created");
    /// List accounts, including closed ones
    List {
        /// List only the direct children of this root or unit
        #[arg(long, value_name = "UNIT|ID", default_value = "", hide_default_value = true)]
        parent: String,
    } reading ListAccountsRequest { parent_id: parent } all accounts => organization::accounts;
    /// Show an account's details
    Show {
        /// The account
        #[arg(value_name = "ACCOUNT|ID")]
        id: String,
    } reading DescribeAccountRequest { account_id: id }.account => one;
    /// Move an account to the root or to a unit
    Move {
        /// The account
        #[arg(value_name = "ACCOUNT|ID")]
        id: String,
        /// The new parent unit, or the id of the root
        #[arg(long, value_name = "UNIT|ID")]
        parent: String,
    } writing MoveAccountRequest { account_id: id, parent_id: parent }
    => report("account", &id, &format!("moved to `{parent}`"));
    /// Close an account: its users and roles lose all access, but its resources are kept
    Close {
        /// The account
        #[arg(value_name = "ACCOUNT|ID")]
        id: String,
    } writing CloseAccountRequest { account_id: id }
    => report("account", &id, "closed").undo(format!("bascule account reopen {id}"));
    /// Reopen a closed account
    Reopen {
        /// The account
        #[arg(value_name = "ACCOUNT|ID")]
        id: String,
    } writing ReopenAccountRequest { account_id: id }
    => report("account", &id, "reopened").undo(format!("bascule account close {id}"));
    /// Show or change the settings of your own account
    Settings(it: Settings) => settings(it, &ctx.connector.connect().await?).await;
}

/// The settings to change, if any.
#[derive(Debug, Args)]
pub struct Settings {
    /// Refuse resource and trust policies that are or may be public
    #[arg(long, value_name = "BOOL")]
    block_public_access: Option<bool>,
    #[command(flatten)]
    writing: WriteArgs,
    #[command(flatten)]
    reading: ReadArgs,
}

async fn settings(it: Settings, client: &ApiClient) -> Result<CliOutcome, Error> {
    let record = |block| Record::new().flag("BlockPublicAccess", block);
    let Some(block) = it.block_public_access else {
        let request = DescribeAccountSettingsRequest { allow_stale: it.reading.allow_stale };
        let response = client.read(request).await?;
        return Ok(CliOutcome::done(CommandOutput::one(record(response.block_public_access))));
    };
    let response = send_change!(*client, it.writing, UpdateAccountSettingsRequest { block_public_access: Some(block) });
    let verb = if it.writing.validate_only { "would be" } else { "is" };
    let text = format!("public access {verb} {}", if block { "blocked" } else { "permitted" });
    Ok(CliOutcome::changed(text, record(block), response.control_index))
}
