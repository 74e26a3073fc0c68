//! The permissions of replay requests.

use bascule_api::v1;

use super::{Row, full, row, text};

const REPLAY: &str = "events:replay/again";
const ARCHIVE: &str = "events:archive/absent";
const BUS: &str = "events:event-bus/default";
const START: &str = "events:StartReplay";

fn start(source: &str) -> v1::StartReplayRequest {
    v1::StartReplayRequest {
        name: text("again"),
        event_source_arn: full(source),
        destination: Some(v1::ReplayDestination { arn: full(BUS), ..Default::default() }),
        validate_only: true,
        ..Default::default()
    }
}

pub fn rows() -> Vec<Row> {
    vec![
        row(
            &start(ARCHIVE),
            &[
                (START, REPLAY),
                (START, BUS),
                (START, ARCHIVE),
                ("bascule:ReadArchive", ARCHIVE),
                ("events:PutEvents", BUS),
            ],
        )
        .then_refused("RESOURCE_NOT_FOUND"),
        row(&start(BUS), &[(START, REPLAY), (START, BUS), ("bascule:RedriveDeadLetters", BUS)]),
        row!(ListReplays {} => [("events:ListReplays", "*")]),
        row!(DescribeReplay { name: text("again") } => [("events:DescribeReplay", REPLAY)])
            .then_refused("RESOURCE_NOT_FOUND"),
        row!(PauseReplay { name: text("again") } => [("bascule:PauseReplay", REPLAY)])
            .then_refused("RESOURCE_NOT_FOUND"),
        row!(ResumeReplay { name: text("again") } => [("bascule:ResumeReplay", REPLAY)])
            .then_refused("RESOURCE_NOT_FOUND"),
        row!(CancelReplay { name: text("again") } => [("events:CancelReplay", REPLAY)])
            .then_refused("RESOURCE_NOT_FOUND"),
        row!(DeleteReplay { name: text("again") } => [("bascule:DeleteReplay", REPLAY)])
            .then_refused("RESOURCE_NOT_FOUND"),
    ]
}
