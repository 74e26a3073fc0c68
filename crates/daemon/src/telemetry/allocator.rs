//! The metrics of the memory allocator.

use opentelemetry::metrics::Meter;
use tikv_jemalloc_ctl::{Access, AsName, epoch, stats};

/// The counters of requests. jemalloc uses arena 4096 for the sum of all arenas.
const REQUESTS: [&str; 2] = ["stats.arenas.4096.small.nrequests\0", "stats.arenas.4096.large.nrequests\0"];

/// Registers the metrics. One that cannot be read is left out.
pub fn watch(meter: &Meter) {
    meter
        .u64_observable_counter("bascule_memory_allocations")
        .with_description("Requests to the memory allocator, including those of RocksDB.")
        .with_callback(|observer| allocations().into_iter().for_each(|count| observer.observe(count, &[])))
        .build();
    meter
        .u64_observable_gauge("bascule_memory_allocated_bytes")
        .with_description("Heap memory in use. Resident memory also includes free pages that the allocator keeps.")
        .with_callback(|observer| allocated_bytes().into_iter().for_each(|bytes| observer.observe(bytes, &[])))
        .build();
}

fn allocations() -> Option<u64> {
    // jemalloc answers from a copy of its counters, which this renews.
    epoch::advance().ok()?;
    REQUESTS.iter().map(|key| Access::<u64>::read(key.name()).ok()).sum()
}

fn allocated_bytes() -> Option<u64> {
    epoch::advance().ok()?;
    u64::try_from(stats::allocated::read().ok()?).ok()
}
