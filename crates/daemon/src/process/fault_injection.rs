//! Injects faults to verify that tests detect them. Those that lose or expose data need the `planted` cargo
//! feature, and a release build has none.

use std::sync::Arc;

use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::tables::Tables;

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
    /// An event is attempted before its predecessor of the same key has ended.
    #[cfg(feature = "planted")]
    EarlyPromotion,
    /// A put with an ordering key goes to another group when its own fails.
    #[cfg(feature = "planted")]
    FallbackGroup,
    /// A node keeps a token whose put was not committed, and answers repeats from that.
    #[cfg(feature = "planted")]
    TokenBeforeCommit,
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
            #[cfg(feature = "planted")]
            Some("early-promotion") => Ok(Self::EarlyPromotion),
            #[cfg(feature = "planted")]
            Some("fallback-group") => Ok(Self::FallbackGroup),
            #[cfg(feature = "planted")]
            Some("token-before-commit") => Ok(Self::TokenBeforeCommit),
            Some(other) => {
                let why = if cfg!(feature = "planted") {
                    "it must be `stall`, `no-sync`, `no-seal`, `no-delete`, `early-promotion`, `fallback-group` or \
                     `token-before-commit`"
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
        #[cfg(feature = "planted")]
        if matches!(self, Self::NoSync) {
            return bascule_storage::raftlog::SyncMode::Skipped;
        }
        bascule_storage::raftlog::SyncMode::Real
    }

    /// Returns whether encryption is enabled.
    #[cfg(feature = "planted")]
    #[must_use]
    pub const fn sealing(self) -> bascule_keyring::encryptor::Sealing {
        match self {
            Self::NoSeal => bascule_keyring::encryptor::Sealing::Off,
            _ => bascule_keyring::encryptor::Sealing::On,
        }
    }

    /// Wraps a proposer if the fault affects proposals.
    #[must_use]
    pub fn wrap_proposer(self, groups: Arc<dyn Propose>) -> Arc<dyn Propose> {
        match self {
            Self::Nothing => groups,
            #[cfg(debug_assertions)]
            Self::Stall => groups,
            #[cfg(feature = "planted")]
            Self::NoSync | Self::NoSeal | Self::EarlyPromotion => groups,
            #[cfg(feature = "planted")]
            Self::NoDelete | Self::FallbackGroup | Self::TokenBeforeCommit => {
                Arc::new(super::faulty_proposer::FaultyProposer::over(groups, self))
            }
        }
    }

    /// Wraps the tables if the fault affects rows.
    #[must_use]
    pub fn wrap_tables(self, tables: Arc<dyn Tables>) -> Arc<dyn Tables> {
        #[cfg(feature = "planted")]
        if self == Self::EarlyPromotion {
            return Arc::new(super::early_promotion::EarlyPromotion(tables));
        }
        tables
    }

    /// Logs an error if a fault is active.
    pub fn warn(self) {
        if self != Self::Nothing {
            tracing::error!(injected_fault = ?self, "FAULT INJECTION IS ACTIVE: this daemon deliberately fails, and may lose or expose data");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_injection_requires_the_cargo_feature() {
        assert_eq!(InjectedFault::read(None).unwrap(), InjectedFault::Nothing);
        for value in ["no-sync", "no-seal", "no-delete", "early-promotion", "fallback-group", "token-before-commit"] {
            assert_eq!(InjectedFault::read(Some(value)).is_ok(), cfg!(feature = "planted"), "{value}");
        }
        assert!(InjectedFault::read(Some("no-thing")).is_err() && InjectedFault::read(Some("")).is_err());
    }
}
