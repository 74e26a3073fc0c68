//! Permission test rows for accounts and control policies. An operation on two resources needs permission on both.

use bascule_api::iam::v1::ControlPolicyType;
use bascule_tests::principals::allow;

use super::units::Tree;
use super::{Row, full, row, text};

const NUMBER: &str = "444455556666";
const ACCOUNT: &str = "organizations:account/444455556666";

/// Rows that create, move, restrict and close an account.
pub fn rows(tree: &Tree) -> Vec<Row> {
    let mut rows = made(tree);
    rows.push(moved(&tree.unit, &tree.at_unit()));
    rows.extend(control_policies(tree));
    rows.extend(attached(tree));
    rows.push(moved(&tree.root, &tree.at_root()));
    rows.extend(closed());
    rows
}

fn made(tree: &Tree) -> Vec<Row> {
    vec![
        row!(CreateAccount { account_id: text(NUMBER), account_name: text("shop"), parent_id: tree.root.clone() } => [
            ("organizations:CreateAccount", ACCOUNT), ("organizations:MoveAccount", &tree.at_root()),
        ]),
        row!(DescribeAccount { account_id: text(NUMBER) } => [("organizations:DescribeAccount", ACCOUNT)]),
        row!(ListAccounts {} => [("organizations:ListAccounts", "*")]),
    ]
}

fn moved(parent: &str, at_parent: &str) -> Row {
    row!(MoveAccount { account_id: text(NUMBER), parent_id: text(parent) } => [
        ("organizations:MoveAccount", ACCOUNT), ("organizations:MoveAccount", at_parent),
    ])
}

fn control_policy(tree: &Tree) -> String {
    format!("organizations:policy/{}/service_control_policy/Only", tree.organization)
}

fn control_policies(tree: &Tree) -> Vec<Row> {
    let on = control_policy(tree);
    let r#type = ControlPolicyType::ServiceControlPolicy.into();
    vec![
        row!(CreateControlPolicy { r#type, name: text("Only"), content: allow("events:PutEvents", "*") } => [
            ("organizations:CreatePolicy", "*"),
        ]),
        row!(DescribeControlPolicy { policy_arn: full(&on) } => [("organizations:DescribePolicy", &on)]),
        row!(ListControlPolicies { r#type } => [("organizations:ListPolicies", "*")]),
        row!(UpdateControlPolicy { policy_arn: full(&on), content: allow("events:PutRule", "*") } => [
            ("organizations:UpdatePolicy", &on),
        ]),
    ]
}

/// The account has another policy of this type, so this one can be detached.
fn attached(tree: &Tree) -> Vec<Row> {
    let on = control_policy(tree);
    vec![
        row!(AttachControlPolicy { policy_arn: full(&on), target_id: text(NUMBER) } => [
            ("organizations:AttachPolicy", ACCOUNT), ("organizations:AttachPolicy", &on),
        ]),
        row!(DetachControlPolicy { policy_arn: full(&on), target_id: text(NUMBER) } => [
            ("organizations:DetachPolicy", ACCOUNT), ("organizations:DetachPolicy", &on),
        ]),
        row!(DeleteControlPolicy { policy_arn: full(&on) } => [("organizations:DeletePolicy", &on)]),
    ]
}

fn closed() -> Vec<Row> {
    vec![
        row!(CloseAccount { account_id: text(NUMBER) } => [("organizations:CloseAccount", ACCOUNT)]),
        row!(ReopenAccount { account_id: text(NUMBER) } => [("bascule:ReopenAccount", ACCOUNT)]),
    ]
}
