//! Permission test rows for users. Requests omit the path, which is `/` here, so the authorized ARN equals the user's
//! ARN.

use bascule_api::iam::v1::UpdateUserRequest;
use bascule_tests::principals::allow;

use super::{Row, row, text};

const USER: &str = "iam:user/maker";
const PUBLISHER: &str = "arn:aws:iam::aws:policy/BasculePublisher";

fn name() -> String {
    text("maker")
}

/// Rows that create the user `maker`, set and remove each of its attributes, and delete it.
pub fn rows() -> Vec<Row> {
    let mut rows = create_rows();
    rows.extend(updated());
    rows.extend(policies());
    rows.extend(tagged_and_gone());
    rows
}

fn create_rows() -> Vec<Row> {
    vec![
        row!(CreateUser {
            user_name: name(), tags: [(text("stage"), text("prod"))].into(), permissions_boundary: text(PUBLISHER),
            identities: vec![text("dns:first.maker.test")],
        } => [("iam:CreateUser", USER), ("iam:TagUser", USER), ("bascule:SetUserIdentities", USER)]),
        row!(GetUser { user_name: name() } => [("iam:GetUser", USER)]),
        row!(ListUsers {} => [("iam:ListUsers", "*")]),
        row!(SetUserIdentities { user_name: name(), identities: vec![text("dns:maker.test")] } => [
            ("bascule:SetUserIdentities", USER),
        ]),
        row!(ListReservedIdentities {} => [("bascule:DescribeReservedIdentities", "*")]),
        row!(ReleaseIdentity { identity: text("dns:first.maker.test") } => [("bascule:ReleaseIdentity", "*")]),
    ]
}

/// Setting a permissions boundary needs a separate permission.
fn updated() -> Vec<Row> {
    let update = |boundary: Option<&str>| UpdateUserRequest {
        user_name: name(),
        description: Some(text("makes things")),
        permissions_boundary: boundary.map(text),
        ..UpdateUserRequest::default()
    };
    vec![
        row(&update(None), &[("iam:UpdateUser", USER)]),
        row(&update(Some(PUBLISHER)), &[("iam:UpdateUser", USER), ("iam:PutUserPermissionsBoundary", USER)]),
        row(&update(Some("")), &[("iam:UpdateUser", USER), ("iam:DeleteUserPermissionsBoundary", USER)]),
    ]
}

fn policies() -> Vec<Row> {
    vec![
        row!(PutUserPolicy {
            user_name: name(), policy_name: text("own"), policy_document: allow("events:PutEvents", "*"),
        } => [("iam:PutUserPolicy", USER)]),
        row!(DeleteUserPolicy { user_name: name(), policy_name: text("own") } => [("iam:DeleteUserPolicy", USER)]),
        row!(AttachUserPolicy { user_name: name(), policy_arn: text(PUBLISHER) } => [("iam:AttachUserPolicy", USER)]),
        row!(DetachUserPolicy { user_name: name(), policy_arn: text(PUBLISHER) } => [("iam:DetachUserPolicy", USER)]),
    ]
}

fn tagged_and_gone() -> Vec<Row> {
    vec![
        row!(TagUser { user_name: name(), tags: [(text("team"), text("night"))].into() } => [("iam:TagUser", USER)]),
        row!(UntagUser { user_name: name(), tag_keys: vec![text("team")] } => [("iam:UntagUser", USER)]),
        row!(DeleteUser { user_name: name() } => [("iam:DeleteUser", USER)]),
    ]
}
