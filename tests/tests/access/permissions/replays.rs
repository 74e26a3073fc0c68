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
            "bascule.v1.Replays/StartReplay",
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
        row(
            "bascule.v1.Replays/StartReplay",
            &start(BUS),
            &[(START, REPLAY), (START, BUS), ("bascule:RedriveDeadLetters", BUS)],
        ),
        row("bascule.v1.Replays/ListReplays", &v1::ListReplaysRequest::default(), &[("events:ListReplays", "*")]),
        row(
            "bascule.v1.Replays/DescribeReplay",
            &v1::DescribeReplayRequest { name: text("again"), ..Default::default() },
            &[("events:DescribeReplay", REPLAY)],
        )
        .then_refused("RESOURCE_NOT_FOUND"),
        row(
            "bascule.v1.Replays/PauseReplay",
            &v1::PauseReplayRequest { name: text("again"), ..Default::default() },
            &[("bascule:PauseReplay", REPLAY)],
        )
        .then_refused("RESOURCE_NOT_FOUND"),
        row(
            "bascule.v1.Replays/ResumeReplay",
            &v1::ResumeReplayRequest { name: text("again"), ..Default::default() },
            &[("bascule:ResumeReplay", REPLAY)],
        )
        .then_refused("RESOURCE_NOT_FOUND"),
        row(
            "bascule.v1.Replays/CancelReplay",
            &v1::CancelReplayRequest { name: text("again"), ..Default::default() },
            &[("events:CancelReplay", REPLAY)],
        )
        .then_refused("RESOURCE_NOT_FOUND"),
        row(
            "bascule.v1.Replays/DeleteReplay",
            &v1::DeleteReplayRequest { name: text("again"), ..Default::default() },
            &[("bascule:DeleteReplay", REPLAY)],
        )
        .then_refused("RESOURCE_NOT_FOUND"),
    ]
}
