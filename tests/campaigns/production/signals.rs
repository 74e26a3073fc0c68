//! Asks what an operator would see of a fault: the cluster's status, a target's health or blocked keys, or a queue's alarm.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_api::admin::v1::{CheckTargetHealthRequest, HealthStatus, ListBlockedKeysRequest};
use bascule_api::client::Session;
use bascule_api::client::retry::Repeat;
use bascule_api::problems;
use bascule_api::v1::{AlarmState, DescribeAlarmRequest};
use bascule_tests::Outcome;
use bascule_tests::chance::now_ms;

use super::POLL;
use super::keys::BAD_KEY;
use super::record::Victim;
use super::world::World;

/// What an answer says about a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It names the fault.
    Named,
    /// It says that all is well.
    Well,
    /// It says something else, or there is no answer.
    Other,
}

/// The place where a fault must show.
pub struct Signal<'a> {
    /// The cluster and its workloads.
    pub world: &'a World,
    /// What the fault touches, which decides what is asked.
    pub victim: Victim,
    /// Text that names the fault.
    pub words: &'static str,
}

impl Signal<'_> {
    /// Asks until the state is as wanted. Returns when that was, if within `limit`, and the last answer.
    pub async fn until(&self, is_wanted: fn(State) -> bool, limit: Duration) -> (Option<u64>, String) {
        let began = Instant::now();
        loop {
            let answer = match self.victim {
                Victim::BadEvents(name) if self.world.lane(name).is_ok_and(|lane| lane.workload.is_ordered()) => {
                    Box::pin(self.blocked_keys(name)).await
                }
                Victim::BadEvents(name) => Box::pin(self.health(name)).await,
                Victim::Worker(name) => Box::pin(self.alarm(name)).await,
                Victim::Node(id) => Box::pin(self.status(id)).await,
            };
            let (state, text) = answer.unwrap_or_else(|error| (State::Other, format!("{error:#}")));
            if is_wanted(state) || began.elapsed() > limit {
                return (is_wanted(state).then(now_ms), text);
            }
            tokio::time::sleep(POLL).await;
        }
    }

    async fn status(&self, id: u64) -> Outcome<(State, String)> {
        let lines = problems::find(&self.world.cluster.status_without(id).await?);
        let (state, text) = read_problems(&lines, id, self.words);
        Ok((state, format!("cluster status: {text}")))
    }

    async fn health(&self, name: &str) -> Outcome<(State, String)> {
        let (rule, target_id) = (name.to_owned(), name.to_owned());
        let request = CheckTargetHealthRequest { rule, target_id, ..Default::default() };
        let send =
            |session: Session, request| async move { session.target_controls().check_target_health(request).await };
        let health = self.world.lane(name)?.login.endpoints.call(Repeat::Freely, request, send).await?;
        let is_bad = |status| matches!(status, HealthStatus::Delayed | HealthStatus::Unhealthy);
        let failed = health.checks.iter().filter(|check| is_bad(check.status()));
        let text = failed.map(|check| format!("{}: {}", check.name, check.message)).collect::<Vec<_>>().join("; ");
        let state = match health.status() {
            HealthStatus::Healthy => State::Well,
            status if is_bad(status) && text.contains(self.words) => State::Named,
            _ => State::Other,
        };
        Ok((state, format!("target health: {:?}. {text}", health.status())))
    }

    async fn blocked_keys(&self, name: &str) -> Outcome<(State, String)> {
        let request =
            ListBlockedKeysRequest { rule: name.to_owned(), target_id: name.to_owned(), ..Default::default() };
        let send =
            |session: Session, request| async move { session.target_controls().list_blocked_keys(request).await };
        let keys = self.world.lane(name)?.login.endpoints.call(Repeat::Freely, request, send).await?.keys;
        Ok(match keys.iter().find(|key| key.ordering_key == BAD_KEY && key.last_error_code.contains(self.words)) {
            Some(key) => (State::Named, format!("blocked key `{BAD_KEY}`: {}", key.last_error_code)),
            None => (if keys.is_empty() { State::Well } else { State::Other }, format!("blocked keys: {keys:?}")),
        })
    }

    async fn alarm(&self, name: &str) -> Outcome<(State, String)> {
        let request = DescribeAlarmRequest { name: name.to_owned(), allow_stale: false };
        let send = |session: Session, request| async move { session.alarms().describe_alarm(request).await };
        let answer = self.world.lane(name)?.login.endpoints.call(Repeat::Freely, request, send).await?;
        let alarm = answer.alarm.context("an answer without the alarm")?;
        let state = match alarm.state() {
            AlarmState::Ok => State::Well,
            AlarmState::Alarm if alarm.state_reason.contains(self.words) => State::Named,
            _ => State::Other,
        };
        Ok((state, format!("alarm: {}", alarm.state_reason)))
    }
}

/// A problem names a fault if it has the words, and the first node that it mentions is the right one.
fn read_problems(lines: &[String], id: u64, words: &str) -> (State, String) {
    let first_node = |line: &str| {
        line.split("node ").skip(1).find_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok())
    };
    match lines.iter().find(|line| first_node(line) == Some(id) && line.contains(words)) {
        Some(line) => (State::Named, line.clone()),
        None if lines.is_empty() => (State::Well, "no problems found".to_owned()),
        None => (State::Other, lines.join("; ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_must_name_the_node_and_the_cause() {
        for (lines, expected) in [
            (vec![], State::Well),
            (vec!["node 2 is drained", "node 1: its disk hangs"], State::Named),
            (vec!["node 12: its disk hangs"], State::Other),
            (vec!["check the disk of node 2, then restart node 1"], State::Other),
            (vec!["node 1 is down or behind", "check the disks"], State::Other),
        ] {
            let lines: Vec<String> = lines.into_iter().map(str::to_owned).collect();
            assert_eq!(read_problems(&lines, 1, "disk").0, expected, "{lines:?}");
        }
    }
}
