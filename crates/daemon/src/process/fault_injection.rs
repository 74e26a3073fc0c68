//! Injects faults to verify that tests detect them. Those that lose or expose data need the `planted` cargo
//! feature, and a release build has none.

use std::sync::Arc;

use bascule_statemachine::ports::propose::Propose;

use crate::process::error::Error;

/// The variable that names a fault.
pub const VARIABLE: &str = "BASCULE_PLANT";

#[cfg(all(feature = "planted", not(debug_assertions)))]
compile_error!("the `planted` feature disables safety guarantees and must not be used in release builds");

/// The fault to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedFault {
    /// No fault.
    Nothing,
    /// The replication of one shard group to node 3 hangs, once, after a large entry.
    #[cfg(debug_assertions)]
    Stall,
    /// Writes are acknowledged without a sync.
    #[cfg(feature = "planted")]
    NoSync,
    /// Payloads and rows are stored unencrypted.
    #[cfg(feature = "planted")]
    NoSeal,
    /// Some message deletions are acknowledged but not performed.
    #[cfg(feature = "planted")]
    NoDelete,
}

impl InjectedFault {
    /// Parses the variable's value. A build without fault injection rejects every value, so that a test cannot wrongly
    /// assume that a fault is active.
    ///
    /// # Errors
    /// Fails if this build cannot inject the named fault.
    pub fn read(value: Option<&str>) -> Result<Self, Error> {
        match value {
            None => Ok(Self::Nothing),
            #[cfg(debug_assertions)]
            Some("stall") => Ok(Self::Stall),
            #[cfg(feature = "planted")]
            Some("no-sync") => Ok(Self::NoSync),
            #[cfg(feature = "planted")]
            Some("no-seal") => Ok(Self::NoSeal),
            #[cfg(feature = "planted")]
            Some("no-delete") => Ok(Self::NoDelete),
            Some(other) => {
                let why = if cfg!(feature = "planted") {
                    "it must be `stall`, `no-sync`, `no-seal` or `no-delete`"
                } else {
                    "this build does not support fault injection"
                };
                Err(Error::InjectedFault { value: other.to_owned(), why })
            }
        }
    }

    /// Returns whether the log syncs before it acknowledges writes.
    #[must_use]
    pub const fn sync(self) -> bascule_storage::raftlog::SyncMode {
        match self {
            Self::Nothing => bascule_storage::raftlog::SyncMode::Real,
            #[cfg(debug_assertions)]
            Self::Stall => bascule_storage::raftlog::SyncMode::Real,
            #[cfg(feature = "planted")]
            Self::NoSync => bascule_storage::raftlog::SyncMode::Skipped,
            #[cfg(feature = "planted")]
            Self::NoSeal | Self::NoDelete => bascule_storage::raftlog::SyncMode::Real,
        }
    }

    /// Returns whether encryption is enabled.
    #[cfg(feature = "planted")]
    #[must_use]
    pub const fn sealing(self) -> bascule_keyring::encryptor::Sealing {
        match self {
            Self::NoSeal => bascule_keyring::encryptor::Sealing::Off,
            Self::Nothing | Self::Stall | Self::NoSync | Self::NoDelete => bascule_keyring::encryptor::Sealing::On,
        }
    }

    /// Wraps the proposer used for leader queries if the fault affects proposals.
    #[must_use]
    pub fn wrap_proposer(self, groups: Arc<dyn Propose>) -> Arc<dyn Propose> {
        match self {
            Self::Nothing => groups,
            #[cfg(debug_assertions)]
            Self::Stall => groups,
            #[cfg(feature = "planted")]
            Self::NoSync | Self::NoSeal => groups,
            #[cfg(feature = "planted")]
            Self::NoDelete => Arc::new(skip_deletes::DeleteSkipper::over(groups)),
        }
    }

    /// Logs an error if a fault is active.
    pub fn warn(self) {
        if self != Self::Nothing {
            tracing::error!(injected_fault = ?self, "FAULT INJECTION IS ACTIVE: this daemon deliberately fails, and may lose or expose data");
        }
    }
}

/// Acknowledges every 97th message deletion without writing it.
#[cfg(feature = "planted")]
mod skip_deletes {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use bascule_model::ambient::PortFuture;
    use bascule_model::time::Millis;
    use bascule_model::uid::GroupId;
    use bascule_statemachine::codec::shard::{Command, Kind, Settle};
    use bascule_statemachine::control::reply::Reply as ControlReply;
    use bascule_statemachine::ports::disk_space::DiskShortage;
    use bascule_statemachine::ports::propose::{ControlChange, LedGroup, Propose, ProposeError};
    use bascule_statemachine::shard::reply::{Reply, SettleResult};

    const EVERY: u64 = 97;

    pub struct DeleteSkipper {
        groups: Arc<dyn Propose>,
        deletions: AtomicU64,
    }

    impl DeleteSkipper {
        pub fn over(groups: Arc<dyn Propose>) -> Self {
            Self { groups, deletions: AtomicU64::new(0) }
        }

        /// Removes the deletions to skip from `settle` and returns their indexes.
        fn keep(&self, settle: &mut Settle) -> Vec<usize> {
            let mut kept = Vec::new();
            let all = std::mem::take(&mut settle.settlements);
            for (at, settlement) in all.into_iter().enumerate() {
                let is_deletion = settlement.visible_in_ms.is_none();
                if is_deletion && (self.deletions.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(EVERY) {
                    kept.push(at);
                } else {
                    settle.settlements.push(settlement);
                }
            }
            kept
        }
    }

    impl Propose for DeleteSkipper {
        fn shard(
            &self,
            group: GroupId,
            only_in_term: Option<u64>,
            mut commands: Vec<Command>,
        ) -> PortFuture<'_, Result<Vec<Reply>, ProposeError>> {
            let kept: Vec<Vec<usize>> = commands
                .iter_mut()
                .map(|command| match &mut command.kind {
                    Some(Kind::Settle(settle)) => self.keep(settle),
                    _ => Vec::new(),
                })
                .collect();
            Box::pin(async move {
                let mut replies = self.groups.shard(group, only_in_term, commands).await?;
                for (reply, kept) in replies.iter_mut().zip(kept) {
                    if let Reply::Settled(settled) = reply {
                        kept.into_iter().for_each(|at| settled.insert(at, SettleResult::Deleted));
                    }
                }
                Ok(replies)
            })
        }

        fn control(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
            self.groups.control(change)
        }

        fn note_events(&self, ids: &mut dyn Iterator<Item = bascule_model::id::EventId>) {
            self.groups.note_events(ids);
        }

        fn dry_run(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
            self.groups.dry_run(change)
        }

        fn led_groups(&self) -> Vec<LedGroup> {
            self.groups.led_groups()
        }

        fn remote_groups(&self) -> Vec<GroupId> {
            self.groups.remote_groups()
        }

        fn holds_lease(&self, group: GroupId, term: u64) -> bool {
            self.groups.holds_lease(group, term)
        }

        fn is_confirmed_leader(&self, group: GroupId, term: u64) -> bool {
            self.groups.is_confirmed_leader(group, term)
        }

        fn disk_shortage(&self, group: GroupId) -> Option<DiskShortage> {
            self.groups.disk_shortage(group)
        }

        fn is_paused(&self) -> bool {
            self.groups.is_paused()
        }

        fn time(&self, group: GroupId, term: u64) -> Millis {
            self.groups.time(group, term)
        }

        fn control_term(&self) -> Option<u64> {
            self.groups.control_term()
        }

        fn control_barrier(&self) -> PortFuture<'_, Result<u64, ProposeError>> {
            self.groups.control_barrier()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_injection_requires_the_cargo_feature() {
        assert_eq!(InjectedFault::read(None).unwrap(), InjectedFault::Nothing);
        for value in ["no-sync", "no-seal", "no-delete"] {
            assert_eq!(InjectedFault::read(Some(value)).is_ok(), cfg!(feature = "planted"), "{value}");
        }
        assert!(InjectedFault::read(Some("no-thing")).is_err() && InjectedFault::read(Some("")).is_err());
    }
}
