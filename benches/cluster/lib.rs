//! What the benchmarks of puts and of deliveries both need: the two clusters, load, and measurements of the machine.
//!
//! In: the programs named by `BASCULED` and `BASCULE_BENCH_NATS`.
//! Out: running clusters, latencies, processor time and disk writes.
//! Never: an address other than loopback, or a process that outlives the value that started it.

pub mod certificates;
pub mod cluster;
pub mod events;
pub mod load;
pub mod machine;
pub mod nats;
pub mod nats_server;
pub mod run;
pub mod spread;
