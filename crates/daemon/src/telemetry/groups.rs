//! Metrics for this node's replica of each Raft group, labeled by `group`.
//!
//! In: the group status from `replication` at scrape time.
//! Out: the gauges and counters described in docs/reference/metrics.md.
//! Never: uses a label whose cardinality grows with callers, events or time.

use std::sync::{Arc, Weak};

use bascule_ports::cluster::Replica;
use bascule_replication::groups::Groups;
use bascule_replication::groups::metrics::GroupMetrics;
use bascule_statemachine::ports::propose::Propose;
use opentelemetry::KeyValue;
use opentelemetry::metrics::{AsyncInstrument, Meter};

/// A per-group metric: name, description and accessor.
type GroupMetricDef = (&'static str, &'static str, fn(&GroupMetrics) -> u64);

const GAUGES: [GroupMetricDef; 7] = [
    ("bascule_raft_term", "The Raft term at this node, by `group`: `control` or `shard-N`.", |it| it.standing.term),
    ("bascule_raft_leader_node", "Id of the last known leader of the `group`, which may be down; 0 if none.", |it| {
        it.leader.map_or(0, |leader| leader.0)
    }),
    ("bascule_raft_last_log_index", "The last entry in this node's log, by `group`.", |it| it.standing.last),
    (
        "bascule_raft_committed_index",
        "The last entry that this node knows to be committed, by `group`. A growing gap to the last log index means \
         that the group has no majority.",
        |it| it.standing.committed,
    ),
    (
        "bascule_raft_applied_index",
        "The last entry applied on this node, by `group`. A growing gap to the committed index means a slow node.",
        |it| it.standing.applied,
    ),
    (
        "bascule_raft_snapshot_index",
        "The last entry whose state this node has flushed since it started, by `group`. It should advance every 64 \
         MiB of log.",
        |it| it.standing.snapshot,
    ),
    ("bascule_raft_purged_index", "The last entry purged from the log, by `group`.", |it| it.standing.purged),
];

const COUNTERS: [GroupMetricDef; 9] = [
    (
        "bascule_raft_stalls",
        "Stalled replicas that this node found as the leader, by `group`. Stalls that ended by themselves count too.",
        |it| it.counts.stalls,
    ),
    ("bascule_raft_elections", "Elections that this node started, by `group`.", |it| it.counts.elections),
    ("bascule_raft_leaders_followed", "Leaders that this node has seen, including itself, by `group`.", |it| {
        it.counts.leaders
    }),
    ("bascule_raft_append_entries", "Entries appended to the log, by `group`.", |it| it.counts.append_entries),
    ("bascule_raft_append_bytes", "Payload bytes appended to the log on this node, by `group`.", |it| {
        it.counts.append_bytes
    }),
    ("bascule_raft_snapshots_sent", "Snapshots that this node began to send, by `group`.", |it| {
        it.counts.snapshots_sent
    }),
    (
        "bascule_raft_snapshots_installed",
        "Snapshots that this node installed, by `group`. Only new or long-absent nodes should need them.",
        |it| it.counts.snapshots_installed,
    ),
    ("bascule_raft_snapshot_received_bytes", "Bytes of snapshots that this node received, by `group`.", |it| {
        it.counts.snapshot_received_bytes
    }),
    (
        "bascule_raft_differing_rows",
        "Log ranges for which another replica stored different rows than this node, by `group`.",
        |it| it.counts.differences,
    ),
];

/// A per-replica metric: name, description and accessor.
type ReplicaMetricDef = (&'static str, &'static str, fn(&Replica) -> bool);

const REPLICA_GAUGES: [ReplicaMetricDef; 2] = [
    (
        "bascule_raft_replica_caught_up",
        "1 if a replica responds and stores new entries in time, by `group` and `node`. Every node reports all groups \
         that have a leader.",
        |it| it.caught_up,
    ),
    (
        "bascule_raft_replica_stalled",
        "1 if a replica responds but stores no new entries, by `group` and `node`.",
        |it| it.stalled,
    ),
];

/// Registers the Raft metrics, which report until the groups are dropped.
pub fn watch(meter: &Meter, groups: &Arc<Groups>) {
    let weak = Arc::downgrade(groups);
    for (name, description, value) in GAUGES {
        let observer = each(&weak, value);
        meter.u64_observable_gauge(name).with_description(description).with_callback(observer).build();
    }
    for (name, description, value) in COUNTERS {
        let observer = each(&weak, value);
        meter.u64_observable_counter(name).with_description(description).with_callback(observer).build();
    }
    watch_roles(meter, &weak);
    watch_followers(meter, &weak);
    watch_progress(meter, &weak);
    watch_proposals(meter, weak);
}

/// Returns a callback that observes one value per group.
fn each(
    groups: &Weak<Groups>,
    value: fn(&GroupMetrics) -> u64,
) -> impl Fn(&dyn AsyncInstrument<u64>) + Send + Sync + 'static {
    let groups = Weak::clone(groups);
    move |observer| {
        let Some(groups) = groups.upgrade() else { return };
        for it in groups.metrics() {
            observer.observe(value(&it), &[KeyValue::new("group", it.group.to_string())]);
        }
    }
}

fn watch_roles(meter: &Meter, groups: &Weak<Groups>) {
    let weak = Weak::clone(groups);
    meter
        .u64_observable_gauge("bascule_raft_role")
        .with_description("Always 1. The label `role` gives this node's role in the `group`.")
        .with_callback(move |observer| {
            let Some(groups) = weak.upgrade() else { return };
            for it in groups.metrics() {
                let labels = [KeyValue::new("group", it.group.to_string()), KeyValue::new("role", it.role.name())];
                observer.observe(1, &labels);
            }
        })
        .build();
    let weak = Weak::clone(groups);
    meter
        .u64_observable_gauge("bascule_raft_groups_led")
        .with_description("Groups that this node leads, including the control group. Nodes should have similar values.")
        .with_callback(move |observer| {
            let Some(groups) = weak.upgrade() else { return };
            observer.observe(groups.led_groups().len() as u64 + u64::from(groups.control_term().is_some()), &[]);
        })
        .build();
}

/// Registers the follower lag metric. Its cardinality is bounded by the number of replicas.
fn watch_followers(meter: &Meter, groups: &Weak<Groups>) {
    let weak = Weak::clone(groups);
    meter
        .u64_observable_gauge("bascule_raft_follower_lag_entries")
        .with_description("Log entries that a follower lacks, by `group` and `node`. Only the leader reports them.")
        .with_callback(move |observer| {
            let Some(groups) = weak.upgrade() else { return };
            for it in groups.metrics() {
                for follower in &it.followers {
                    // A follower that has never responded counts as missing the whole log.
                    let lag = follower.lag_entries.unwrap_or(it.standing.last);
                    let node = KeyValue::new("node", i64::try_from(follower.node.0).unwrap_or(i64::MAX));
                    observer.observe(lag, &[KeyValue::new("group", it.group.to_string()), node]);
                }
            }
        })
        .build();
}

/// Registers what `cluster status` says about every group. Each node reports all of them, because a leader that runs an
/// older build cannot.
fn watch_progress(meter: &Meter, groups: &Weak<Groups>) {
    for (name, description, value) in REPLICA_GAUGES {
        let weak = Weak::clone(groups);
        let observe = move |observer: &dyn AsyncInstrument<u64>| {
            let Some(groups) = weak.upgrade() else { return };
            for (group, status) in groups.group_statuses() {
                for replica in &status.replicas {
                    let node = KeyValue::new("node", i64::try_from(replica.node.0).unwrap_or(i64::MAX));
                    observer.observe(value(replica).into(), &[KeyValue::new("group", group.to_string()), node]);
                }
            }
        };
        meter.u64_observable_gauge(name).with_description(description).with_callback(observe).build();
    }
    let weak = Weak::clone(groups);
    meter
        .i64_observable_gauge("bascule_raft_quorum_margin")
        .with_description("How many more voters the `group` can lose. Negative if it has no majority or no leader.")
        .with_callback(move |observer| {
            let Some(groups) = weak.upgrade() else { return };
            for (group, status) in groups.group_statuses() {
                observer.observe(status.margin(), &[KeyValue::new("group", group.to_string())]);
            }
        })
        .build();
}

fn watch_proposals(meter: &Meter, groups: Weak<Groups>) {
    meter
        .u64_observable_gauge("bascule_raft_pending_bytes")
        .with_description("Bytes that wait for the log of a shard `group` at its leader. High means a slow disk.")
        .with_callback(move |observer| {
            let Some(groups) = groups.upgrade() else { return };
            for led in groups.led_groups() {
                observer.observe(led.waiting_bytes as u64, &[KeyValue::new("group", led.group.to_string())]);
            }
        })
        .build();
}
