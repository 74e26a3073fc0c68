//! Permission test rows for findings. A detector quotes audit records, so it needs the right to read them.

use super::{Row, row, text};

const DETECTOR: &str = "events:detector/own";
const READ: (&str, &str) = ("cloudtrail:LookupEvents", "*");
const FINDING: &str = r#"{"class_uid":2004,"activity_id":1,"time":0,"severity_id":1,"finding_info":{"uid":"f"},
    "metadata":{"version":"1.3.0","product":{}}}"#;

/// The rows of all operations on findings.
pub fn rows() -> Vec<Row> {
    vec![
        row!(CreateDetector { name: text("own") } => [("bascule:CreateDetector", DETECTOR), READ]),
        row!(UpdateDetector { name: text("own"), denial_threshold: Some(500) } => [
            ("bascule:UpdateDetector", DETECTOR), READ,
        ]),
        row!(DescribeDetector { name: text("own") } => [("bascule:DescribeDetector", DETECTOR)]),
        row!(ListDetectors {} => [("bascule:ListDetectors", "*")]),
        row!(DeleteDetector { name: text("own") } => [("bascule:DeleteDetector", DETECTOR)]),
        row!(ImportFindings { findings: vec![text(FINDING)] } => [
            ("bascule:ImportFindings", "events:event-bus/default"),
        ]),
    ]
}
