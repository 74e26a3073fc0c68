//! Permission test rows for discoverers. Making one see more also needs the right to read the events of its bus.

use super::{Row, full, row, text};

const DISCOVERER: &str = "schemas:discoverer/events-event-bus-default";
const READ: (&str, &str) = ("bascule:TailEvents", "events:event-bus/default");

/// The rows of all discoverer operations.
pub fn rows() -> Vec<Row> {
    let name = || text("events-event-bus-default");
    vec![
        row!(CreateDiscoverer { event_bus_arn: full(READ.1), skip_other_accounts: true } => [
            ("schemas:CreateDiscoverer", DISCOVERER), READ,
        ]),
        row!(UpdateDiscoverer { name: name(), skip_other_accounts: Some(false) } => [
            ("schemas:UpdateDiscoverer", DISCOVERER), READ,
        ]),
        row!(StopDiscoverer { name: name() } => [("schemas:StopDiscoverer", DISCOVERER)]),
        row!(StartDiscoverer { name: name() } => [("schemas:StartDiscoverer", DISCOVERER), READ]),
        row!(DescribeDiscoverer { name: name() } => [("schemas:DescribeDiscoverer", DISCOVERER)]),
        row!(ListDiscoverers {} => [("schemas:ListDiscoverers", "schemas:discoverer/*")]),
        row!(DeleteDiscoverer { name: name() } => [("schemas:DeleteDiscoverer", DISCOVERER)]),
        row!(GetDiscoveredSchema {
            events: vec![text(r#"{"source":"a","detail-type":"b","detail":{}}"#)], r#type: 0,
        } => [("schemas:GetDiscoveredSchema", "*")]),
    ]
}
