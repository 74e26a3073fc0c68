//! Expected permissions of Organizations requests.

use super::{Row, full, row, text};

const ROOT: &str = "organizations:root/r-abcd";
const UNIT: &str = "organizations:ou/ou-abcd-12345678";
const ACCOUNT: &str = "organizations:account/444455556666";
const CONTROL: &str = "organizations:policy/o-abcdefghij/service_control_policy/Only";

pub fn rows() -> Vec<Row> {
    let mut rows = tree();
    rows.extend(control_policies());
    rows
}

fn tree() -> Vec<Row> {
    vec![
        row!(CreateAccount { account_id: text("444455556666"), parent_id: text("ou-ab12-11111111") } => [
            ("organizations:CreateAccount", ACCOUNT),
            ("organizations:MoveAccount", "organizations:ou/ou-ab12-11111111"),
        ]),
        row!(MoveAccount { account_id: text("444455556666"), parent_id: text("ou-abcd-12345678") } => [
            ("organizations:MoveAccount", ACCOUNT), ("organizations:MoveAccount", UNIT),
        ]),
    ]
}

fn control_policies() -> Vec<Row> {
    vec![
        row!(AttachControlPolicy { policy_arn: full(CONTROL), target_id: text("r-abcd") } => [
            ("organizations:AttachPolicy", ROOT), ("organizations:AttachPolicy", CONTROL),
        ]),
        row!(DetachControlPolicy { policy_arn: full(CONTROL), target_id: text("444455556666") } => [
            ("organizations:DetachPolicy", ACCOUNT), ("organizations:DetachPolicy", CONTROL),
        ]),
    ]
}
