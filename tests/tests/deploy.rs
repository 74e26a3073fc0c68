//! Tests the deployment files: the systemd unit, example configurations, generated pages, runbooks and releases.
//!
//! In: deploy/, config/, docs/, and the daemon's output.
//! Out: a failure for each reference that systemd, the daemon or the code does not recognize.
//! Never: installing a unit, starting a service, or changing a file in the repository.

mod checks;
mod doctor;
mod examples;
mod offline;
mod release;
mod units;
