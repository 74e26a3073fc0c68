//! `bascule org unit`: create, list, rename, delete.

use clap::Args;

use bascule_api::iam::v1::{
    CreateOrganizationalUnitRequest, DeleteOrganizationalUnitRequest, ListOrganizationalUnitsRequest,
    UpdateOrganizationalUnitRequest,
};
use bascule_cli_io::client::send_change;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::organization;
use bascule_cli_io::output::record::Record;

use crate::verbs::resource::{commands, report};
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message, written_resource};

commands! {
    ctx;
    /// Create a unit under the root or another unit; it cannot be moved later
    Create(it: Create) => create(it, ctx).await;
    /// List units
    List {
        /// List only the direct children of this root or unit
        #[arg(long, value_name = "UNIT|ID", default_value = "", hide_default_value = true)]
        parent: String,
    } reading ListOrganizationalUnitsRequest { parent_id: parent } all organizational_units => organization::units;
    /// Rename a unit
    Rename {
        /// The unit
        #[arg(value_name = "UNIT|ID")]
        id: String,
        /// New name, 1 to 128 characters
        name: String,
    } writing UpdateOrganizationalUnitRequest { organizational_unit_id: id, name }
    => report("unit", &id, &format!("renamed to `{name}`"));
    /// Delete an empty unit
    Delete {
        /// The unit
        #[arg(value_name = "UNIT|ID")]
        id: String,
    } writing DeleteOrganizationalUnitRequest { organizational_unit_id: id } => report("unit", &id, "deleted");
}

/// The unit to create.
#[derive(Debug, Args)]
pub struct Create {
    /// Name, 1 to 128 characters; must be unique among units with the same parent
    name: String,
    /// The parent unit, or the id of the root
    #[arg(long, value_name = "UNIT|ID")]
    parent: String,
    #[command(flatten)]
    writing: WriteArgs,
}

async fn create(Create { name, parent: parent_id, writing }: Create, ctx: &CliContext) -> Result<CliOutcome, Error> {
    let (client, text) = (ctx.connector.connect().await?, change_message(&writing, "unit", &name, "created"));
    let response = send_change!(client, writing, CreateOrganizationalUnitRequest { parent_id, name });
    let made = response.organizational_unit;
    let json =
        written_resource(&writing, made.as_ref().map(Record::of), "CreateOrganizationalUnit", "organizational_unit")?;
    let undo = format!("bascule org unit delete {}", made.map(|unit| unit.id).unwrap_or_default());
    Ok(CliOutcome::changed(text, json, response.control_index).with_undo(&writing, undo))
}
