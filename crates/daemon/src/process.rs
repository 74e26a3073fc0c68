//! The process itself: errors and exit codes, clocks, runtimes, signals and the service manager.
//!
//! In: the operating system.
//! Out: the ports that the other modules use in its place.
//! Never: reading a node's data.

pub mod crash_dumps;
#[cfg(feature = "planted")]
mod early_promotion;
pub mod error;
pub mod fault_injection;
#[cfg(feature = "planted")]
mod faulty_proposer;
pub mod health;
pub mod notify;
pub mod runtimes;
pub mod service_handle;
pub mod signals;
pub mod supplied_secret;
pub mod system;
pub mod write_queue;
