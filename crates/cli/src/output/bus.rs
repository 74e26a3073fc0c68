//! Table output for buses.

use bascule_api::v1::EventBus;

use crate::output::View;
use crate::output::record::Record;

/// A list of buses.
pub fn list(buses: &[EventBus]) -> View {
    let columns = [("NAME", "Name"), ("DESCRIPTION", "Description"), ("CREATED", "CreationTime"), ("ARN", "Arn")];
    let more = [
        ("KEY", "KmsKeyIdentifier"),
        ("DEAD LETTERS", "DeadLetterConfig.Arn"),
        ("LOG", "LogConfig.Level"),
        ("CHANGED", "LastModifiedTime"),
    ];
    View::list("EventBuses", Record::all(buses), &columns, &more, "no buses")
}
