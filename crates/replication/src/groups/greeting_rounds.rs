//! Sends heartbeats to all peers every second, opens the handshake gate, and stops the node if it must not continue.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;

use bascule_model::uid::NodeId;

use crate::groups::Groups;
use crate::groups::ending::Cause;
use crate::groups::greetings::Told;
use crate::groups::lost_entries::{Claim, Doubts, went_back};
use crate::limits::{GATHER_LIMIT_MS, GREET_INTERVAL_MS, GREET_LIMIT_MS};

/// The results of one heartbeat round.
#[derive(Default)]
struct Round {
    behind: Vec<Claim>,
    removed_by: BTreeSet<NodeId>,
    /// Set if this build does not support the cluster's feature level: that level and the build that raised it.
    too_new: Option<(u32, String)>,
    answered: BTreeSet<NodeId>,
}

impl Round {
    /// Sends heartbeats to the given peers and to any requested during the round. After `gather`, opens the gate for
    /// peers that have responded, so that a slow peer does not block the others.
    async fn of(groups: &Groups, mut greeted: BTreeSet<NodeId>, doubts: &Doubts, gather: Duration) -> Self {
        let greet = |node: NodeId| async move { (node, groups.greet(node).await) };
        let mut round = Self::default();
        let mut answers: FuturesUnordered<_> = greeted.iter().map(|node| greet(*node)).collect();
        let mut gathers = pin!(tokio::time::sleep(gather));
        let mut takes_more = pin!(tokio::time::sleep(Duration::from_millis(GREET_LIMIT_MS)));
        let (mut late, mut closed) = (false, false);
        loop {
            tokio::select! {
                biased;
                told = answers.next() => match told {
                    Some((node, told)) => {
                        greeted.remove(&node);
                        round.hear(node, told);
                        if !round.behind.is_empty() {
                            groups.gate.shut_all();
                        }
                    }
                    None => return round,
                },
                () = &mut gathers, if !late => late = true,
                // Stop adding peers, so that the round finishes.
                () = &mut takes_more, if !closed => closed = true,
                () = groups.gate.asked(), if !closed => {
                    let more: Vec<NodeId> =
                        groups.gate.take_wanted().into_iter().filter(|node| greeted.insert(*node)).collect();
                    answers.extend(more.into_iter().map(greet));
                }
            }
            if late {
                round.let_in(groups, doubts);
            }
        }
    }

    fn hear(&mut self, node: NodeId, told: Told) {
        match told {
            Told::Behind(more) => {
                self.behind.extend(more);
                self.answered.insert(node);
            }
            Told::Removed(by) => drop(self.removed_by.insert(by)),
            Told::TooOld { level, build } => self.too_new = Some((level, build)),
            Told::Nothing => {}
        }
    }

    /// Opens the gate for peers that have responded, unless a local log may have lost entries. Such a log must not be
    /// used to vote or to respond to a leader.
    fn let_in(&mut self, groups: &Groups, doubts: &Doubts) {
        if !self.behind.is_empty() {
            // Check again: the local log state may simply have been out of date.
            let ours = groups.states();
            self.behind.retain(|claim| claim.against(&ours).is_some());
        }
        if self.behind.is_empty() && doubts.none() {
            self.answered.iter().for_each(|node| groups.gate.open(*node));
        }
    }
}

/// Sends heartbeats every second, and immediately to new peers. Gives up leadership while the local clock is too far
/// off. Returns, which stops the node, if a local log has lost entries or the node was removed from the cluster.
pub(super) async fn run(groups: Arc<Groups>, mut stopped: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(Duration::from_millis(GREET_INTERVAL_MS));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut doubts = Doubts::default();
    // The first round waits for all peers, because a slow one may be the leader that knows about lost entries.
    let mut gather = Duration::from_millis(GREET_LIMIT_MS);
    loop {
        let whole = tokio::select! {
            biased;
            _ = stopped.changed() => return,
            _ = ticks.tick() => true,
            () = groups.gate.asked() => false,
        };
        let (others, wanted) = (groups.others(), groups.gate.take_wanted());
        let greeted = if whole { others.union(&wanted).copied().collect() } else { wanted };
        let mut round = Round::of(&groups, greeted, &doubts, gather).await;
        doubts.hear(&round.behind);
        doubts.forget(&groups.states());
        if let Some((level, needed)) = round.too_new {
            let why = format!(
                "the cluster is at feature level {level}, which this node's build `{}` does not support. \
                 Start build `{needed}` or later with the same data folder",
                groups.face.build
            );
            return groups.ending.because(Cause::Outcast(why));
        }
        if whole {
            gather = Duration::from_millis(GATHER_LIMIT_MS);
            groups.known.keep(|node| others.contains(&node));
            if groups.is_removed(&round.removed_by) {
                let why = "this node was removed from the cluster and cannot rejoin; to reuse the machine, empty its \
                     folders and join it as a new node";
                return groups.ending.because(Cause::Outcast(why.to_owned()));
            }
            if let Some(certain) = doubts.weigh(&groups.states()) {
                return groups.ending.because(Cause::Outcast(went_back(certain)));
            }
        }
        round.let_in(&groups, &doubts);
        if whole {
            groups.agree(&others).await;
        }
    }
}
