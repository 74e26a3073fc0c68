//! Tests the rates in virtual time, and what counts between two measurements.

use opentelemetry::metrics::MeterProvider as _;
use opentelemetry::metrics::noop::NoopMeterProvider;

use super::*;

#[test]
fn the_nodes_together_accept_the_quota() {
    for (quota, elsewhere, batch, per_second) in [
        (100, vec![], 1, 100),
        (100, vec![20], 1, 80),
        (100, vec![900, 20], 1, 40),
        (90, vec![900, 900], 10, 30),
        (3, vec![50, 50], 10, 1),
        (0, vec![900], 1, 1_000),
    ] {
        let mut rate = Rate::default();
        let accepted = (0..110_000).filter(|ms| rate.take(quota, &elsewhere, batch, BootMillis(*ms)).is_ok());
        let events = accepted.filter(|ms| *ms >= 10_000).count() as u32 * batch;
        assert!(events.abs_diff(100 * per_second) <= batch, "{quota} {elsewhere:?}: {events}");
        assert_eq!([110_000, 111_000].map(|ms| rate.offered(BootMillis(ms))), [1_000 * batch, 0]);
    }
}

#[test]
fn a_put_fits_after_the_time_that_its_refusal_gave() {
    let mut rate = Rate::default();
    rate.take(2, &[], 10, BootMillis(0)).unwrap();
    let wait_ms = rate.take(2, &[], 1, BootMillis(0)).unwrap_err().as_millis() as u64;
    assert_eq!([wait_ms - 1, wait_ms].map(|ms| rate.take(2, &[], 1, BootMillis(ms)).is_ok()), [false, true]);
}

#[tokio::test]
async fn bytes_count_from_their_put_until_a_later_measurement_has_ended() {
    let (gate, view) = (QuotaGate::new(&NoopMeterProvider::new().meter("test")), View::default());
    let [account, other] = [1, 2].map(|number| AccountId::from_number(number).unwrap());
    let measured = |bytes| {
        let usage = AccountUsage { bytes: [bytes, 0, 0, 0, 0], disk_share: Some(100), ..AccountUsage::default() };
        Usage { accounts: [(account, usage)].into(), ..Usage::default() }
    };
    let store = |account, bytes| gate.store(&view, Some((account, bytes)), None);
    gate.measure(async { measured(40) }).await;
    store(account, 30).unwrap();
    gate.measure(async {
        assert_eq!([store(account, 30), store(account, 1)], [Ok(()), Err(Exceeded::DiskShare(account))]);
        measured(70)
    })
    .await;
    assert!(store(account, 1).is_err() && store(other, 1_000).is_ok());
    gate.measure(async { measured(99) }).await;
    store(account, 1).unwrap();
    for (bytes, has_room) in [(199, true), (200, false)] {
        gate.measure(async { measured(bytes) }).await;
        assert_eq!(gate.check_own_work(&view, account).is_ok(), has_room);
    }
}

#[test]
fn a_backlog_far_above_the_limit_does_not_stop_its_own_deliveries() {
    let (mut state, view, account) = (State::default(), View::default(), AccountId::from_number(1).unwrap());
    for (buses, queues, to_queue, to_bus) in [
        (900, 0, true, true),
        (800, 99, true, true),
        // The consumer has stopped, and hops have multiplied the events.
        (900, 100, false, false),
        (899, 0, true, true),
        (50, 149, true, true),
        (50, 150, false, true),
    ] {
        let usage = AccountUsage { bytes: [buses, queues, 0, 0, 0], disk_share: Some(100), ..AccountUsage::default() };
        state.usage = Arc::new(Usage { accounts: [(account, usage)].into(), ..Usage::default() });
        let allowed = [Store::Queues, Store::Buses].map(|to| state.check_own_delivery(&view, account, to).is_ok());
        assert_eq!(allowed, [to_queue, to_bus], "{buses} {queues}");
    }
}
