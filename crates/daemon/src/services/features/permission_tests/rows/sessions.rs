//! Expected permissions of session, simulation and analysis requests.

use super::{Row, full, row, text};

const ROLE: &str = "iam:role/shipper";

pub fn rows() -> Vec<Row> {
    vec![
        row!(AssumeRole {
            role_arn: full(ROLE), role_session_name: text("night"), source_identity: text("ann"),
            tags: [(text("team"), text("night"))].into(),
        } => [("sts:AssumeRole", ROLE), ("sts:SetSourceIdentity", ROLE), ("sts:TagSession", ROLE)]),
        row!(GetCallerIdentity {} => [("sts:GetCallerIdentity", "*")]),
    ]
}
