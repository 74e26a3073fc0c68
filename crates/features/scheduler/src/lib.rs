//! Schedules and their groups, and the clock of scheduled rules.
//!
//! In: validated requests, the view and the control group's time.
//! Out: stored schedules, and one event for each due time.
//! Never: storing a run on a node that does not lead the control group.
//!
//! Some parts are in other crates, where one rule must hold for all features: the index in `view`, the checks on
//! updates and on the flow of events in `permissions`, and the entrance in `routing`. The calendar is in `model`, the
//! only crate with time zones.

mod access;
mod group_deletion;
mod handlers;
mod limits;
mod metrics;
mod runs;
mod scheduled_rules;
pub mod worker;

bascule_handlers::feature! {
    CreateSchedule DescribeSchedule UpdateSchedule DeleteSchedule ListSchedules CreateScheduleGroup
    DescribeScheduleGroup UpdateScheduleGroup DeleteScheduleGroup ListScheduleGroups
}
