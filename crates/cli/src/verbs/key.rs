//! `bascule key`: create, list, enable, disable, delete.

use clap::Args;

use bascule_api::iam::v1::{
    AccessKeyStatus, CreateAccessKeyRequest, CreateAccessKeyResponse, DeleteAccessKeyRequest, ListAccessKeysRequest,
    UpdateAccessKeyRequest,
};
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::access_key;
use bascule_cli_io::output::record::Record;
use bascule_model::quote;

use crate::verbs::resource::{commands, report};
use crate::verbs::{CliOutcome, WriteArgs, change_message, required_field, written_resource};

/// The text shown after the help.
pub const AFTER_HELP: &str = "Access keys are for programs that sign requests instead of using a client certificate. They work on the \
     AWS endpoint. A user can have two keys, so that you can roll out a new key before disabling \
     and deleting the old one.";

commands! {
    ctx;
    /// Create an access key; its secret is shown only once
    Create(it: Create) => create(it, &ctx.connector.connect().await?).await;
    /// List the access keys of a user
    List {
        /// User name [default: your own user]
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        user: String,
    } reading ListAccessKeysRequest { user_name: user } all access_keys => access_key::keys;
    /// Enable an access key
    Enable(it: AccessKeyArgs) => set_status(it, AccessKeyStatus::Active, &ctx.connector.connect().await?).await;
    /// Disable an access key
    Disable(it: AccessKeyArgs) => set_status(it, AccessKeyStatus::Inactive, &ctx.connector.connect().await?).await;
    /// Delete an access key
    Delete {
        /// Id of the key
        id: String,
        /// User that owns the key [default: your own user]
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        user: String,
    } writing DeleteAccessKeyRequest { user_name: user, access_key_id: id } => report("access key", &id, "deleted");
}

/// The user to create an access key for.
#[derive(Debug, Args)]
pub struct Create {
    /// User name [default: your own user]
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    user: String,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The access key to update or delete.
#[derive(Debug, Args)]
pub struct AccessKeyArgs {
    /// Id of the key
    id: String,
    /// User that owns the key [default: your own user]
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    user: String,
    #[command(flatten)]
    writing: WriteArgs,
}

async fn create(it: Create, client: &ApiClient) -> Result<CliOutcome, Error> {
    let response = send_change!(*client, it.writing, CreateAccessKeyRequest { user_name: it.user.clone() });
    let CreateAccessKeyResponse { access_key, secret_access_key, control_index } = response;
    if it.writing.validate_only {
        let whose = if it.user.is_empty() { "the caller".to_owned() } else { format!("user `{}`", it.user) };
        return Ok(CliOutcome::changed(
            format!("an access key of {whose} would be created"),
            Record::new(),
            control_index,
        ));
    }
    let key = required_field(access_key, "CreateAccessKey", "access_key")?;
    let named =
        change_message(&it.writing, "access key", &key.access_key_id, &format!("of user `{}` created", key.user_name));
    let undo = format!("bascule key delete {} --user {}", key.access_key_id, quote::word(&key.user_name));
    let outcome = match secret_access_key {
        Some(secret) => CliOutcome::done(access_key::created(named, &key, secret.value, control_index)),
        // This is a retry of an old request, so the cluster no longer returns the secret.
        None => {
            let text = format!("{named} by an earlier request; its secret was shown then and is not shown again");
            CliOutcome::changed(text, Record::of(&key), control_index)
        }
    };
    Ok(outcome.with_undo(&it.writing, undo))
}

async fn set_status(it: AccessKeyArgs, status: AccessKeyStatus, client: &ApiClient) -> Result<CliOutcome, Error> {
    let (done, back) = match status {
        AccessKeyStatus::Active => ("enabled", "disable"),
        _ => ("disabled", "enable"),
    };
    let response = send_change!(
        *client,
        it.writing,
        UpdateAccessKeyRequest { user_name: it.user.clone(), access_key_id: it.id.clone(), status: status.into() }
    );
    let key =
        written_resource(&it.writing, response.access_key.as_ref().map(Record::of), "UpdateAccessKey", "access_key")?;
    let whose = if it.user.is_empty() { String::new() } else { format!(" --user {}", quote::word(&it.user)) };
    let text = change_message(&it.writing, "access key", &it.id, done);
    let undo = format!("bascule key {back} {}{whose}", it.id);
    Ok(CliOutcome::changed(text, key, response.control_index).with_undo(&it.writing, undo))
}
