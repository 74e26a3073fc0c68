//! Tests who gets memory when it is short.

use std::pin::pin;
use std::task::{Context, Waker};

use super::*;

fn one_of(count: usize, account: u64) -> Owner {
    (AccountId::from_number(account).unwrap(), Accounts { count, management: AccountId::default() })
}

fn hold(budget: &MemoryBudget, host: u8, owner: Option<Owner>, kib: usize) -> Option<Reservation> {
    let mut memory = budget.reserve(Some([127, 0, 0, host].into()), owner);
    memory.cover(SMALL_BODY_BYTES + (kib << 10)).ok().map(|()| memory)
}

fn is_evicted(memory: &Reservation) -> bool {
    pin!(memory.evicted()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

#[test]
fn a_flood_of_unverified_bodies_displaces_only_itself() {
    for (hosts, kib) in [(0..1, 4_096), (1..5, 4_096), (1..9, 512), (1..255, 4_096)] {
        let budget = MemoryBudget::default();
        let flood =
            || Vec::from_iter(hosts.clone().cycle().take(600).filter_map(|host| hold(&budget, host, None, kib)));
        let before = flood();
        let others =
            [(None, 1_024), (Some(one_of(1, 0)), 4_096)].map(|(owner, kib)| hold(&budget, 0, owner, kib).unwrap());
        let after = flood();
        assert!(others.iter().all(|it| !is_evicted(it) && it.set_arrived().is_ok()), "{hosts:?}");
        let (evicted, kept): (Vec<_>, Vec<_>) = before.into_iter().chain(after).partition(is_evicted);
        assert!((kept.len() * kib) << 10 < BODIES_LIMIT_BYTES && evicted.iter().all(|it| it.set_arrived().is_err()));
        drop((evicted, kept, others));
        let usage = budget.0.lock();
        assert!(usage.total == 0 && usage.by_network.is_empty() && usage.bodies.is_empty());
    }
}

#[test]
fn each_account_has_a_share_also_for_the_first_requests_of_its_connections() {
    let budget = MemoryBudget::default();
    let first = |host| {
        let mut memory = hold(&budget, host, None, 4_096)?;
        memory.assign(one_of(2, 1)).ok().map(|()| memory)
    };
    let busy = Vec::from_iter((0..=255).filter_map(first));
    let later =
        [1, 0].map(|it| Vec::from_iter((0..=255).filter_map(|host| hold(&budget, host, Some(one_of(2, it)), 4_096))));
    assert_eq!((busy.len(), later.each_ref().map(Vec::len)), (48, [0, 16]));
}

#[test]
fn each_address_has_a_share_and_small_bodies_always_fit() {
    let budget = MemoryBudget::default();
    let hold = |host: u8, extra: usize| {
        budget
            .reserve(Some([127, 0, 0, host].into()), Some(one_of(1, 0)))
            .attach(vec![0; SMALL_BODY_BYTES + extra].into())
    };
    let mut held = Vec::new();
    for host in (1..).take(BODIES_LIMIT_BYTES / ADDRESS_BODIES_LIMIT_BYTES) {
        held.push(hold(host, ADDRESS_BODIES_LIMIT_BYTES).unwrap());
        assert!(hold(host, 1).is_err());
    }
    assert!(hold(99, 1).is_err());
    assert!(hold(1, 0).is_ok());
    drop(held);
    assert!(hold(1, 1).is_ok());
    assert!(budget.0.lock().by_network.is_empty());
}
