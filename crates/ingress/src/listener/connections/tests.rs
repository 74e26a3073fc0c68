//! Tests per-address limits, address grouping and connection ages.

use opentelemetry::metrics::MeterProvider;
use opentelemetry::metrics::noop::NoopMeterProvider;
use tokio::sync::Semaphore;

use bascule_model::time::Millis;

use super::*;

struct Hand;

impl Clock for Hand {
    fn wall(&self) -> Millis {
        Millis(1_900_000_000_000)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(1_000)
    }
}

fn connections(limit: usize) -> Arc<ConnectionTracker> {
    let bounds = ConnectionLimits { address_limit_connections: limit, age_limit_ms: 3_600_000 };
    ConnectionTracker::new(bounds, 100, Arc::new(Hand), &NoopMeterProvider::new().meter("test"))
}

#[test]
fn connection_slots_are_limited_per_address() {
    let connections = connections(2);
    let places = Arc::new(Semaphore::new(100));
    let slot = |from: &str| {
        let place = Arc::clone(&places).try_acquire_owned().unwrap();
        connections.reserve_slot(from.parse().unwrap(), place)
    };
    let held: Vec<_> = ["10.0.0.1", "::ffff:10.0.0.1"].map(slot).into();
    assert!(held.iter().all(Option::is_some));
    assert!(slot("10.0.0.1").is_none());
    // A rejected connection releases its slot immediately.
    assert_eq!(places.available_permits(), 98);
    let others: Vec<_> = ["10.0.0.2", "2001:db8::1", "2001:db8::ffff:1"].map(slot).into();
    assert!(others.iter().all(Option::is_some));
    assert!(slot("2001:db8::7").is_none() && slot("2001:db8:0:1::7").is_some());
    drop(held);
    assert!(slot("10.0.0.1").is_some());
    drop(others);
    assert!(connections.open.lock().addresses.is_empty());
    assert_eq!(places.available_permits(), 100);
}

#[test]
fn handshakes_have_a_separate_limit_per_address() {
    let connections = connections(usize::MAX);
    let places = Arc::new(Semaphore::new(ADDRESS_LIMIT_HANDSHAKES + 1));
    let slot =
        || connections.reserve_slot("10.0.0.1".parse().unwrap(), Arc::clone(&places).try_acquire_owned().unwrap());
    let held: Vec<_> = (0..ADDRESS_LIMIT_HANDSHAKES).map(|_| slot().unwrap()).collect();
    assert!(slot().is_none());
    drop(held);
    assert!(slot().is_some());
}

#[test]
fn connection_drains_before_certificate_expiry_or_at_maximum_age() {
    const HOUR: u64 = 3_600_000;
    for (left_ms, key, expected) in [
        (365 * 24 * HOUR, 0, HOUR),
        (365 * 24 * HOUR, 4, HOUR - HOUR / 10 / 2),
        (HOUR, 0, HOUR - DRAIN_EARLY_LIMIT_MS),
        (60_000, 0, 45_000),
        (6_000, 0, 4_500),
        // The certificate is about to expire, so there is no early drain.
        (3_999, 0, HOUR),
        (0, 0, HOUR),
    ] {
        assert_eq!(drain_after_ms(left_ms, HOUR, key), expected, "{left_ms} {key}");
    }
}

#[test]
fn addresses_are_grouped_by_ipv4_address_or_ipv6_prefix() {
    for (address, expected) in [
        ("10.1.2.3", "10.1.2.3"),
        ("::ffff:10.1.2.3", "10.1.2.3"),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::"),
        ("::1", "::"),
    ] {
        assert_eq!(network(address.parse().unwrap()), expected.parse::<IpAddr>().unwrap(), "{address}");
    }
}
