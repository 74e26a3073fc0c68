//! Permission test rows for roles. Like users, roles are named without their path.

use bascule_api::iam::v1::UpdateRoleRequest;
use bascule_tests::principals::{allow, trust};

use super::{Row, row, text};

const ROLE: &str = "iam:role/hauler";
const PUBLISHER: &str = "arn:aws:iam::aws:policy/BasculePublisher";

fn name() -> String {
    text("hauler")
}

/// Rows that create the role `hauler`, set and remove each of its attributes, and delete it.
pub fn rows() -> Vec<Row> {
    let mut rows = create_rows();
    rows.extend(updated());
    rows.extend(policies());
    rows.extend(tagged_and_gone());
    rows
}

fn create_rows() -> Vec<Row> {
    vec![
        row!(CreateRole {
            role_name: name(), assume_role_policy_document: trust(r#"{"Service":"events.amazonaws.com"}"#),
            tags: [(text("stage"), text("prod"))].into(), permissions_boundary: text(PUBLISHER),
        } => [("iam:CreateRole", ROLE), ("iam:TagRole", ROLE)]),
        row!(GetRole { role_name: name() } => [("iam:GetRole", ROLE)]),
        row!(ListRoles {} => [("iam:ListRoles", "*")]),
    ]
}

/// Setting a permissions boundary needs a separate permission.
fn updated() -> Vec<Row> {
    let update = |boundary: Option<&str>| UpdateRoleRequest {
        role_name: name(),
        description: Some(text("hauls things")),
        permissions_boundary: boundary.map(text),
        ..UpdateRoleRequest::default()
    };
    vec![
        row(&update(None), &[("iam:UpdateRole", ROLE)]),
        row(&update(Some(PUBLISHER)), &[("iam:UpdateRole", ROLE), ("iam:PutRolePermissionsBoundary", ROLE)]),
        row(&update(Some("")), &[("iam:UpdateRole", ROLE), ("iam:DeleteRolePermissionsBoundary", ROLE)]),
        row!(UpdateAssumeRolePolicy {
            role_name: name(), assume_role_policy_document: trust(r#"{"AWS":"000000000000"}"#),
        } => [("iam:UpdateAssumeRolePolicy", ROLE)]),
        row!(RevokeRoleSessions { role_name: name() } => [("bascule:RevokeRoleSessions", ROLE)]),
    ]
}

fn policies() -> Vec<Row> {
    vec![
        row!(PutRolePolicy {
            role_name: name(), policy_name: text("own"), policy_document: allow("events:PutEvents", "*"),
        } => [("iam:PutRolePolicy", ROLE)]),
        row!(DeleteRolePolicy { role_name: name(), policy_name: text("own") } => [("iam:DeleteRolePolicy", ROLE)]),
        row!(AttachRolePolicy { role_name: name(), policy_arn: text(PUBLISHER) } => [("iam:AttachRolePolicy", ROLE)]),
        row!(DetachRolePolicy { role_name: name(), policy_arn: text(PUBLISHER) } => [("iam:DetachRolePolicy", ROLE)]),
    ]
}

fn tagged_and_gone() -> Vec<Row> {
    vec![
        row!(TagRole { role_name: name(), tags: [(text("team"), text("night"))].into() } => [("iam:TagRole", ROLE)]),
        row!(UntagRole { role_name: name(), tag_keys: vec![text("team")] } => [("iam:UntagRole", ROLE)]),
        row!(DeleteRole { role_name: name() } => [("iam:DeleteRole", ROLE)]),
    ]
}
