//! Finds the stages of this node that are near their limit, so that an operator can add capacity before puts are refused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Gauge, Meter};

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::uid::GroupId;
use bascule_ports::cluster::NearLimit;
use bascule_replication::groups::Groups;
use bascule_routing::put::EventPublisher;
use bascule_statemachine::ports::propose::Propose;

use crate::process::system::processor_time_ms;
use crate::services::base::BaseServices;
use crate::services::readiness::Readiness;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// A stage is strained in a second in which it works for at least this share of the time, or falls behind.
const STRAINED_PERCENT: u64 = 80;
/// A stage is near its limit when it was strained in this many of the last 64 seconds, until those are half as many.
const NEAR_LIMIT_SAMPLES: u32 = 32;

/// For each stage that was strained lately, one bit per sample, and whether it is near its limit.
#[derive(Default)]
struct Strains(BTreeMap<NearLimit, (u64, bool)>);

impl Strains {
    /// Adds a sample, and returns the stages that are near their limit.
    fn add(&mut self, strained: &BTreeSet<NearLimit>) -> Vec<NearLimit> {
        for stage in strained {
            self.0.entry(stage.clone()).or_default();
        }
        self.0.retain(|stage, (samples, is_near)| {
            *samples = (*samples << 1) | u64::from(strained.contains(stage));
            *is_near = samples.count_ones() >= if *is_near { NEAR_LIMIT_SAMPLES / 2 } else { NEAR_LIMIT_SAMPLES };
            *samples != 0
        });
        self.0.iter().filter(|(_, (_, is_near))| *is_near).map(|(stage, _)| stage.clone()).collect()
    }
}

fn stage(name: &str, group: Option<GroupId>) -> NearLimit {
    NearLimit { stage: name.to_owned(), group }
}

/// Returns the stages that are strained now.
fn sample(groups: &Groups, put: &EventPublisher, processor_percent: u64) -> BTreeSet<NearLimit> {
    let mut strained = BTreeSet::new();
    strained.extend((processor_percent >= STRAINED_PERCENT).then(|| stage("processor", None)));
    strained.extend(groups.is_storage_behind().then(|| stage("storage", None)));
    let mut dispatchers = put.dispatchers().all();
    dispatchers.retain(|_, load| load.is_behind || load.busy_percent as u64 >= STRAINED_PERCENT);
    strained.extend(dispatchers.into_keys().map(|group| stage("delivery", Some(group))));
    let waiting =
        groups.led_groups().into_iter().filter(|led| led.waiting_bytes > 0 && 4 * led.waiting_bytes >= led.limit_bytes);
    strained.extend(waiting.map(|led| stage("replication", Some(led.group))));
    strained
}

fn record(gauge: &Gauge<u64>, stages: &[NearLimit], value: u64) {
    for NearLimit { stage, group } in stages {
        let group = group.map(|group| group.to_string()).unwrap_or_default();
        gauge.record(value, &[KeyValue::new("stage", stage.clone()), KeyValue::new("group", group)]);
    }
}

/// Starts the sampling, which ends with the groups. `spawn` has one thread for each core that the node may use.
pub fn start(
    services: &BaseServices,
    readiness: &Arc<Readiness>,
    clock: Arc<dyn Clock>,
    meter: &Meter,
    spawn: &dyn Spawn,
) {
    let gauge = meter
        .u64_gauge("bascule_near_limit")
        .with_description(
            "1 while a `stage` of the node is near its limit: `processor`, `storage`, or the `delivery` or `replication` \
             of one `group`.",
        )
        .build();
    let (groups, put, readiness) =
        (Arc::downgrade(&services.groups), Arc::downgrade(&services.put), Arc::clone(readiness));
    let cores = spawn.threads() as u64;
    let sampling = async move {
        let (mut strains, mut near) = (Strains::default(), vec![stage("processor", None), stage("storage", None)]);
        loop {
            let (began, used_ms) = (clock.boot(), processor_time_ms());
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let Some((groups, put)) = groups.upgrade().zip(put.upgrade()) else { return };
            let percent =
                100 * processor_time_ms().saturating_sub(used_ms) / (cores * clock.boot().since(began)).max(1);
            let mut before = std::mem::replace(&mut near, strains.add(&sample(&groups, &put, percent)));
            before.retain(|stage| !near.contains(stage));
            record(&gauge, &before, 0);
            record(&gauge, &near, 1);
            readiness.set_near_limits(near.clone());
        }
    };
    spawn.spawn(TaskKind::Maintenance, Box::pin(sampling));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_strain_is_reported_and_a_burst_is_not() {
        let (mut strains, delivery) = (Strains::default(), stage("delivery", Some(GroupId(2))));
        for (seconds, is_strained, is_near) in [
            (31, true, false),
            (64, false, false),
            (31, true, false),
            (1, true, true),
            (48, false, true),
            (1, false, false),
        ] {
            let strained = BTreeSet::from_iter(is_strained.then(|| delivery.clone()));
            let near = (0..seconds).fold(Vec::new(), |_, _| strains.add(&strained));
            assert_eq!(near, Vec::from_iter(is_near.then(|| delivery.clone())), "{seconds} {is_strained}");
        }
    }
}
