//! Deterministic simulation of the production replication, state machines and delivery state, with simulated time,
//! network, disks and faults.
//!
//! In: a seed.
//! Out: the invariant violations in the resulting history, if any.
//! Never: real clocks, randomness, files or sockets.

mod simulation {
    mod audit;
    mod campaign;
    mod changes;
    mod clients;
    mod clock;
    mod delivery_worker;
    mod disk;
    mod flush_stalls;
    mod history;
    mod injected_faults;
    mod invariants;
    mod linear;
    mod log;
    mod nemesis;
    mod network;
    mod node;
    mod reach;
    mod report;
    mod rng;
    mod rows;
    mod run;
    mod seeds;
    mod stalls;
    mod stream_faults;
    mod views;
}
