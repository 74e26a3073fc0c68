//! Divides the rate of each link among the nodes, so that the whole cluster keeps to it.
//!
//! A node's share follows the events that wait in the groups that it leads. So one node can use nearly the whole rate
//! if it has the whole backlog, and several finish theirs at about the same time.
//!
//! Equal shares would leave most of the rate unused, because puts fill one shard group before the next.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use bascule_model::uid::Uid;
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_targets::forwarders;
use bascule_targets::kind::Rate;
use bascule_view::View;

use crate::context::DeliveryContext;
use crate::limits::LINK_RATES_INTERVAL_MS;

/// The number of parts into which a rate is divided.
const WHOLE_PARTS: u64 = 1 << 20;

/// This node's share of each link's rate, out of [`WHOLE_PARTS`].
#[derive(Default)]
pub(crate) struct LinkRates(Mutex<BTreeMap<Uid, u64>>);

impl LinkRates {
    /// Returns the events per second that this node may send over a link with this rate.
    pub(crate) fn of_node(&self, rate: Rate, view: &View, propose: &dyn Propose) -> u32 {
        let by_groups = || share((propose.led_groups().len(), all_groups(view)), (0, 0), rate.per_second);
        let parts = *self.0.lock().entry(rate.of).or_insert_with(by_groups);
        u32::try_from(u64::from(rate.per_second) * parts / WHOLE_PARTS).unwrap_or(rate.per_second).max(1)
    }
}

fn all_groups(view: &View) -> usize {
    view.cluster.as_ref().map_or(0, |cluster| cluster.groups.len())
}

/// Returns the share of a node that leads `led` of the `groups`, and has `own` of the `pending` events. One second's
/// worth of events is added evenly to all groups, so that a few pending events do not swing the shares.
fn share((led, groups): (usize, usize), (own, pending): (u64, u64), per_second: u32) -> u64 {
    let (led, groups, even) = (led as u128, groups as u128, u128::from(per_second));
    let parts = u128::from(WHOLE_PARTS) * (u128::from(own) * groups + even * led);
    let parts = parts.checked_div((u128::from(pending) + even) * groups).unwrap_or(0);
    u64::try_from(parts).unwrap_or(WHOLE_PARTS).min(WHOLE_PARTS)
}

/// Renews the shares until `stop`.
pub(crate) async fn run(
    context: Arc<DeliveryContext>,
    leaders: Arc<dyn LeaderQueries>,
    mut stop: watch::Receiver<bool>,
) {
    let renewing = async {
        loop {
            tokio::time::sleep(Duration::from_millis(LINK_RATES_INTERVAL_MS)).await;
            let shares = measure(&context, &*leaders).await;
            *context.link_rates.0.lock() = shares;
        }
    };
    tokio::select! {
        () = renewing => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

/// Leaves out the links whose backlog is unknown or does not matter. They are shared by the number of groups.
async fn measure(context: &DeliveryContext, leaders: &dyn LeaderQueries) -> BTreeMap<Uid, u64> {
    let (view, led) = (context.view_store.current(), context.propose.led_groups());
    let (groups, mut shares) = (all_groups(&view), BTreeMap::new());
    if led.is_empty() || led.len() >= groups {
        return shares;
    }
    let links: Vec<_> = view.links().cloned().collect();
    for link in links {
        let Some(per_second) = link.rate else { continue };
        let found = forwarders::backlogs(&view, leaders, &link.region).await;
        let (mut own, mut pending) = (0, 0);
        // The events of a paused forwarder use none of the rate.
        for counted in found.counted.iter().filter(|counted| !counted.is_paused) {
            pending += counted.backlog.pending;
            own += if led.iter().any(|led| led.group == counted.group) { counted.backlog.pending } else { 0 };
        }
        if found.is_complete {
            shares.insert(link.uid, share((led.len(), groups), (own, pending), per_second));
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_follow_the_backlog_and_add_up_to_the_rate() {
        for (led, pending, expected) in [
            ([4, 4, 4], [0, 0, 0], [33, 33, 33]),
            ([4, 4, 4], [3, 0, 0], [33, 33, 33]),
            ([12, 0, 0], [0, 0, 0], [100, 0, 0]),
            ([4, 4, 4], [1_000_000, 0, 0], [99, 0, 0]),
            ([6, 3, 3], [100_000, 300_000, 0], [25, 74, 0]),
        ] {
            let all = pending.iter().sum();
            let parts = [0, 1, 2].map(|node| share((led[node], 12), (pending[node], all), 1_000));
            assert_eq!(parts.map(|parts| parts * 100 / WHOLE_PARTS), expected, "{led:?} {pending:?}");
            assert!((WHOLE_PARTS - 3..=WHOLE_PARTS).contains(&parts.iter().sum::<u64>()), "{parts:?}");
        }
    }
}
