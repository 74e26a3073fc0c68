//! Expected permissions of requests for users, access keys, roles and managed policies.

use super::{Row, full, row, text};

const USER: &str = "iam:user/maker";
const ROLE: &str = "iam:role/carry";
const POLICY: &str = "iam:policy/team/Own";
const SHIPPED: &str = "arn:aws:iam::aws:policy/BasculeAdministrator";

pub fn rows() -> Vec<Row> {
    let mut rows = users();
    rows.extend(roles());
    rows.extend(policies());
    rows
}

fn users() -> Vec<Row> {
    vec![
        row!(CreateUser {
            user_name: text("maker"), path: text("/team/"), tags: [(text("stage"), text("prod"))].into(),
            identities: vec![text("spiffe://shop.test/maker")],
        } => [
            ("iam:CreateUser", "iam:user/team/maker"), ("iam:TagUser", "iam:user/team/maker"),
            ("bascule:SetUserIdentities", "iam:user/team/maker"),
        ]),
        row!(UpdateUser { user_name: text("maker"), permissions_boundary: Some(full(POLICY)) } => [
            ("iam:UpdateUser", USER), ("iam:PutUserPermissionsBoundary", USER),
        ]),
    ]
}

fn roles() -> Vec<Row> {
    vec![
        row!(CreateRole { role_name: text("carry"), tags: [(text("stage"), text("prod"))].into() } => [
            ("iam:CreateRole", ROLE), ("iam:TagRole", ROLE),
        ]),
        row!(UpdateRole { role_name: text("carry"), permissions_boundary: Some(String::new()) } => [
            ("iam:UpdateRole", ROLE), ("iam:DeleteRolePermissionsBoundary", ROLE),
        ]),
    ]
}

fn policies() -> Vec<Row> {
    vec![
        row!(CreatePolicy { policy_name: text("Own"), path: text("/team/") } => [("iam:CreatePolicy", POLICY)]),
        row!(GetPolicy { policy_arn: text(SHIPPED) } => [("iam:GetPolicy", SHIPPED)]),
    ]
}
