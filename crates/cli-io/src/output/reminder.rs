//! Output for reminders, which are one-time schedules.

use bascule_api::v1::Schedule;

use crate::output::CommandOutput;
use crate::output::record::Record;

/// Lists the schedules of a group of reminders, the next one first.
pub fn list(schedules: &[Schedule]) -> CommandOutput {
    let mut sorted: Vec<_> = schedules.iter().map(|it| (due_time(it), it)).collect();
    sorted.sort_by(|(one, _), (other, _)| (one.is_none(), one).cmp(&(other.is_none(), other)));
    let record = |(due, schedule): (Option<String>, &Schedule)| {
        let shown = Record::of(schedule).only(&["Name", "ScheduleExpression", "State", "LastModificationDate", "Arn"]);
        shown.text("DueTime", &due.unwrap_or_default())
    };
    let columns = [("NAME", "Name"), ("DUE", "DueTime"), ("SET", "LastModificationDate")];
    let more = [("STATE", "State"), ("EXPRESSION", "ScheduleExpression"), ("ARN", "Arn")];
    CommandOutput::list("Reminders", sorted.into_iter().map(record).collect(), &columns, &more, "no reminders")
}

/// It is unknown for a schedule that was put into the group in another way.
fn due_time(schedule: &Schedule) -> Option<String> {
    let time = schedule.schedule_expression.strip_prefix("at(")?.strip_suffix(')')?;
    matches!(schedule.schedule_expression_timezone.as_str(), "" | "UTC").then(|| format!("{time}Z"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::OutputBlock;

    #[test]
    fn the_next_reminder_comes_first_and_other_schedules_have_no_due_time() {
        let schedules = [
            ("a", "rate(1 day)", "UTC"),
            ("b", "at(2027-02-01T00:00:00)", "UTC"),
            ("c", "at(2027-01-01T00:00:00)", "Asia/Tokyo"),
            ("d", "at(2027-01-31T09:00:00)", ""),
        ];
        let schedules = schedules.map(|(name, expression, zone)| Schedule {
            name: name.to_owned(),
            schedule_expression: expression.to_owned(),
            schedule_expression_timezone: zone.to_owned(),
            ..Schedule::default()
        });
        let [OutputBlock::Rows { rows, .. }] = &list(&schedules).parts[..] else { panic!() };
        let rows: Vec<String> = rows.iter().map(|row| row[..2].join(" ")).collect();
        assert_eq!(rows, ["d 2027-01-31T09:00:00Z", "b 2027-02-01T00:00:00Z", "a -", "c -"]);
    }
}
