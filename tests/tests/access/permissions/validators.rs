//! Permission test rows for validators. Every change also needs the right to update the bus.

use super::{Row, full, row, text};

const VALIDATOR: &str = "events:validator/orders";
const BUS: (&str, &str) = ("events:UpdateEventBus", "events:event-bus/default");
const SCHEMA: (&str, &str) = ("schemas:DescribeSchema", "schemas:schema/shop/Order");

/// The rows of all operations on validators.
pub fn rows() -> Vec<Row> {
    let name = || text("orders");
    vec![
        row!(CreateValidator { name: name(), event_bus_arn: full(BUS.1), schema_arn: full(SCHEMA.1) } => [
            ("bascule:CreateValidator", VALIDATOR), SCHEMA, BUS,
        ]),
        row!(UpdateValidator { name: name(), schema_arn: Some(full(SCHEMA.1)) } => [
            ("bascule:UpdateValidator", VALIDATOR), SCHEMA, BUS,
        ]),
        row!(DescribeValidator { name: name() } => [("bascule:DescribeValidator", VALIDATOR)]),
        row!(ListValidators {} => [("bascule:ListValidators", "*")]),
        row!(RedriveDeadLetters { all: true, skip_validation: true } => [
            ("bascule:RedriveDeadLetters", BUS.1), ("bascule:UpdateValidator", BUS.1), BUS,
        ]),
        row!(DeleteValidator { name: name() } => [("bascule:DeleteValidator", VALIDATOR), BUS]),
    ]
}
