//! Table output for rules.

use bascule_api::v1::Rule;

use crate::output::View;
use crate::output::record::Record;

/// A list of rules.
pub fn list(rules: &[Rule]) -> View {
    let columns = [
        ("NAME", "Name"),
        ("BUS", "EventBusName"),
        ("STATE", "State"),
        ("SCHEDULE", "ScheduleExpression"),
        ("PATTERN", "EventPattern"),
    ];
    let more = [("DESCRIPTION", "Description"), ("ROLE", "RoleArn"), ("MANAGED BY", "ManagedBy"), ("ARN", "Arn")];
    View::list("Rules", Record::all(rules), &columns, &more, "no rules")
}
