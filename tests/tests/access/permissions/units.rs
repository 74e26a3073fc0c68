//! Permission test rows for organizational units.

use anyhow::Context as _;
use bascule_api::iam::v1::{CreateOrganizationalUnitRequest, DescribeOrganizationRequest};
use bascule_tests::Outcome;
use bascule_tests::client::Client;

use super::{Row, row, text};

/// The generated ids of the organization and a unit.
#[derive(Debug, Default)]
pub struct Tree {
    /// The organisation.
    pub organization: String,
    /// Its root.
    pub root: String,
    /// A unit below the root.
    pub unit: String,
}

impl Tree {
    /// The root, as a resource.
    pub fn at_root(&self) -> String {
        format!("organizations:root/{}", self.root)
    }

    /// The unit, as a resource.
    pub fn at_unit(&self) -> String {
        format!("organizations:ou/{}", self.unit)
    }
}

/// Creates the unit `first`.
pub async fn set_up(operator: &Client) -> Outcome<Tree> {
    let organizations = operator.session().organizations();
    let answer = organizations.clone().describe_organization(DescribeOrganizationRequest::default()).await?;
    let all = answer.into_inner().organization.context("an answer without the organisation")?;
    let request = CreateOrganizationalUnitRequest {
        parent_id: all.root_id.clone(),
        name: text("first"),
        ..CreateOrganizationalUnitRequest::default()
    };
    let answer = organizations.clone().create_organizational_unit(request).await?.into_inner();
    let unit = answer.organizational_unit.context("an answer without the unit")?.id;
    Ok(Tree { organization: all.id, root: all.root_id, unit })
}

/// Rows that create the unit `second` and rename the first.
pub fn create_rows(tree: &Tree) -> Vec<Row> {
    vec![
        row!(DescribeOrganization {} => [("organizations:DescribeOrganization", "*")]),
        row!(CreateOrganizationalUnit { parent_id: tree.root.clone(), name: text("second") } => [
            ("organizations:CreateOrganizationalUnit", &tree.at_root()),
        ]),
        row!(UpdateOrganizationalUnit { organizational_unit_id: tree.unit.clone(), name: text("third") } => [
            ("organizations:UpdateOrganizationalUnit", &tree.at_unit()),
        ]),
        row!(ListOrganizationalUnits {} => [("organizations:ListOrganizationalUnits", "*")]),
    ]
}

/// The row that deletes the first unit. Runs once the unit has no accounts.
pub fn delete_rows(tree: &Tree) -> Vec<Row> {
    vec![row!(DeleteOrganizationalUnit { organizational_unit_id: tree.unit.clone() } => [
        ("organizations:DeleteOrganizationalUnit", &tree.at_unit()),
    ])]
}
