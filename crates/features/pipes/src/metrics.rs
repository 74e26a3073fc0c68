//! Exports the status of each pipe, on the node that runs it.

use std::sync::Arc;

use opentelemetry::KeyValue;
use opentelemetry::metrics::Meter;

use bascule_api::time::millis;
use bascule_api::v1::{GetPipeStatusResponse as Status, PipeHealth};
use bascule_model::ambient::Clock;
use bascule_model::time::Millis;
use bascule_view::Resource;

use crate::status::Board;

fn labels(pipe: &Resource) -> Vec<KeyValue> {
    vec![KeyValue::new("account", pipe.account.to_string()), KeyValue::new("pipe", pipe.name.clone())]
}

pub(crate) fn register(meter: &Meter, board: &Arc<Board>, clock: &Arc<dyn Clock>) {
    let gauge = |name: &'static str, description: &'static str, value: fn(&Status, Millis) -> Option<u64>| {
        let (board, clock) = (Arc::clone(board), Arc::clone(clock));
        let gauge = meter.u64_observable_gauge(name).with_description(description).with_callback(move |gauge| {
            board.for_each(|pipe, status| {
                value(status, clock.wall()).into_iter().for_each(|it| gauge.observe(it, &labels(pipe)))
            });
        });
        gauge.build();
    };
    gauge(
        "bascule.pipe.blocked",
        "1 if a `pipe` of an `account` cannot read its source or may not send, and else 0.",
        |status, _| Some((status.health() == PipeHealth::Blocked).into()),
    );
    gauge(
        "bascule.pipe.backlog",
        "Unconfirmed records in the source of a `pipe` of an `account`. Absent while the source cannot be asked.",
        |status, _| status.backlog,
    );
    gauge(
        "bascule.pipe.oldest_record_age_seconds",
        "Age of the oldest unconfirmed record that a `pipe` of an `account` knows of.",
        |status, now| {
            Some(status.oldest_record_time.as_ref().and_then(millis).map_or(0, |time| now.since(time) / 1_000))
        },
    );
    gauge(
        "bascule.pipe.failing_records",
        "Records that a `pipe` of an `account` is retrying. Each holds back its key or partition.",
        |status, _| Some(status.failing_count),
    );
    let board = Arc::clone(board);
    let records = meter.u64_observable_counter("bascule.pipe.records").with_description(
        "Records of a `pipe` of an `account`, by `outcome`: `delivered`, `unmatched` by the target bus, `filtered`, \
         `dead_letter`, `deleted_unread` by the source, or `failed` for each failed attempt.",
    );
    let records = records.with_callback(move |counter| {
        board.for_each(|pipe, status| {
            for (outcome, count) in [
                ("delivered", status.delivered - status.unmatched),
                ("unmatched", status.unmatched),
                ("filtered", status.filtered),
                ("dead_letter", status.dead_letters),
                ("deleted_unread", status.deleted_unread),
                ("failed", status.failed_attempts),
            ] {
                counter.observe(count, &[labels(pipe), vec![KeyValue::new("outcome", outcome)]].concat());
            }
        });
    });
    records.build();
}
