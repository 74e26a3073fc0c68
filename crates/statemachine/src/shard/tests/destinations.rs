//! Tests that ordered targets with one destination keep one order, against a model that only lists what is pending.

use std::collections::BTreeSet;

use bascule_model::uid::{Sequence, Uid};
use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use super::{append, entry, event, run};
use crate::codec::shard::{Checkpoint, FinalStatus, Kind, OrderStamp, Outcome};
use crate::key::Range;
use crate::overlay::InMemory;
use crate::ports::tables::Read as _;
use crate::shard::{blocked_keys, read};
use crate::table_ids::Table;

const TARGETS: [u64; 3] = [11, 12, 13];

#[derive(Debug, Clone, Copy)]
struct Pending {
    sequence: u64,
    key: u8,
    target: u64,
    /// `None` for an event from before feature level 4.
    destination: Option<u64>,
}

impl Pending {
    fn waits_for(&self, other: &Self) -> bool {
        let shares_destination = self.destination.is_some() && self.destination == other.destination;
        other.sequence < self.sequence && other.key == self.key && (other.target == self.target || shares_destination)
    }
}

#[derive(Debug, Clone)]
enum Step {
    /// An event with a key, and for each target whether it gets it, and at which destination.
    Put { key: u8, destinations: [Option<u64>; 3], is_old: bool },
    /// Ends one of the deliveries that may start.
    End(usize),
}

#[derive(Default)]
struct Model {
    rows: InMemory,
    pending: Vec<Pending>,
    last_sequence: u64,
}

impl Model {
    fn ready(&self) -> Vec<Pending> {
        self.pending.iter().filter(|it| !self.pending.iter().any(|other| it.waits_for(other))).copied().collect()
    }

    fn put(&mut self, key: u8, destinations: [Option<u64>; 3], is_old: bool) {
        self.last_sequence += 1;
        let mut order = OrderStamp { key: Bytes::from(vec![key; 16]), ..OrderStamp::default() };
        for (target, number) in TARGETS.into_iter().zip(destinations).filter_map(|(it, to)| Some((it, to?))) {
            let destination = (!is_old).then_some(1 << 63 | number);
            order.targets.push(target);
            order.destinations.extend(destination);
            self.pending.push(Pending { sequence: self.last_sequence, key, target, destination });
        }
        let mut event = event(1, 1, &[10], &[]);
        event.stamp.as_mut().unwrap().order = Some(Box::new(order));
        run(&mut self.rows, 1, &entry(1, [append([event])]));
    }

    fn end(&mut self, choice: usize) {
        let ready = self.ready();
        let Some(&Pending { sequence, target, .. }) = ready.get(choice % ready.len().max(1)) else { return };
        self.pending.retain(|it| (it.sequence, it.target) != (sequence, target));
        let outcomes =
            vec![Outcome { sequence, target, terminal: FinalStatus::Delivered.into(), reason: String::new() }];
        let watermark = self.last_sequence + 1;
        run(&mut self.rows, 1, &entry(1, [Kind::Checkpoint(Checkpoint { watermark, outcomes })]));
    }

    fn check(&self) {
        let ready = self.ready();
        for target in TARGETS.map(Uid) {
            let sequences = |all: &[Pending]| -> BTreeSet<u64> {
                all.iter().filter(|it| it.target == target.0).map(|it| it.sequence).collect()
            };
            let (pending, ready) = (sequences(&self.pending), sequences(&ready));
            let referenced = read::refs_of(&self.rows, target, Sequence(0), usize::MAX).unwrap();
            assert_eq!(referenced.iter().map(|(sequence, _)| sequence.0).collect::<BTreeSet<_>>(), ready);
            assert_eq!(read::counts(&self.rows, target).unwrap().followers, (pending.len() - ready.len()) as u64);
            let first = read::first_of_backlog(&self.rows, target, Sequence(0)).unwrap();
            assert_eq!(first, pending.first().copied().map(Sequence));
            for sequence in pending {
                let stamp = read::event(&self.rows, Sequence(sequence)).unwrap().unwrap().stamp;
                let blocker = blocked_keys::blocker(&self.rows, Sequence(sequence), &stamp, target).unwrap();
                assert_eq!(blocker.is_none(), ready.contains(&sequence), "{sequence} {target}");
            }
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    let destinations = proptest::array::uniform3(proptest::option::of(0..2_u64));
    let put = (0..2_u8, destinations, proptest::bool::weighted(0.1));
    prop_oneof![
        put.prop_map(|(key, destinations, is_old)| Step::Put { key, destinations, is_old }),
        (0..8_usize).prop_map(Step::End),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn a_delivery_may_start_once_no_earlier_one_has_its_key_and_its_target_or_destination(steps in vec(step(), 1..40)) {
        let mut model = Model::default();
        for step in steps {
            match step {
                Step::Put { key, destinations, is_old } => model.put(key, destinations, is_old),
                Step::End(choice) => model.end(choice),
            }
            model.check();
        }
        while !model.pending.is_empty() {
            model.end(0);
            model.check();
        }
        for table in [Table::Chains, Table::ChainFollowers, Table::WaitingHeads] {
            assert_eq!(model.rows.scan(&Range::all(table, []), 1).unwrap(), []);
        }
    }
}
