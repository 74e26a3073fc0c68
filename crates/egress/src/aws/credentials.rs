//! Gets the temporary credentials of the AWS role that the node runs as, and renews them before they expire.
//!
//! In: the `AWS_*` variables of the process; responses of STS, a container agent or the instance metadata service.
//! Out: credentials with which to sign requests to any AWS service.
//! Never: contacts a source that the operator has not chosen, falls back to another source, repeats a request, or puts
//! a secret in an error.

mod fetch;
mod profile;
pub mod source;

use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::connection::Secret;
use bascule_model::time::{BootMillis, Millis};

use crate::aws::credentials::fetch::Fetcher;
use crate::aws::credentials::source::Source;
use crate::limits::{ROLE_DEFAULT_MS, ROLE_EARLY_MS, ROLE_MARGIN_MS, ROLE_RETRY_MS};
use crate::outbound::Outbound;
use crate::rules::Egress;

pub use fetch::{web_identity_credentials, web_identity_form};

/// Why there are no credentials. The text may name paths and addresses, so only operators may see it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

/// An access key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The key's id.
    pub key_id: String,
    /// The key's secret.
    pub secret: Secret,
    /// The token that goes with a temporary key.
    pub session_token: Option<Secret>,
}

/// The credentials of one role, fetched on first use.
pub struct RoleCredentials {
    fetcher: Fetcher,
    cached: Mutex<Option<(Arc<Credentials>, Schedule)>>,
    /// Held during a fetch, so that concurrent callers share its result.
    turn: Arc<tokio::sync::Mutex<()>>,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
}

/// When to replace credentials. It uses boot time, so that a step of the wall clock does not keep them in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Schedule {
    renew_at: BootMillis,
    unusable_at: BootMillis,
}

impl Schedule {
    fn new(expiration: Option<Millis>, wall: Millis, now: BootMillis) -> Self {
        let lifetime_ms = match expiration.map(|expiration| expiration.since(wall)) {
            None => ROLE_DEFAULT_MS,
            // This node's clock may be wrong, and EC2 extends credentials while it cannot renew them. AWS decides.
            Some(0) => ROLE_RETRY_MS,
            Some(lifetime_ms) => lifetime_ms,
        };
        let before_end = |early_ms: u64| BootMillis(now.0.saturating_add(lifetime_ms - early_ms));
        Self {
            renew_at: before_end(ROLE_EARLY_MS.min(lifetime_ms / 2)),
            unusable_at: before_end(ROLE_MARGIN_MS.min(lifetime_ms / 10)),
        }
    }
}

impl RoleCredentials {
    /// Contacts nothing. The operator has chosen the source, so the rules of `outbound` do not apply to it.
    #[must_use]
    pub fn new(source: Source, outbound: &Outbound) -> Arc<Self> {
        let fetcher = Fetcher::new(source, &outbound.clone().with_rules(Egress::anywhere()));
        let (clock, spawn) = (Arc::clone(&outbound.clock), Arc::clone(outbound.spawn()));
        Arc::new(Self { fetcher, cached: Mutex::new(None), turn: Arc::default(), clock, spawn })
    }

    /// Returns credentials that have not expired. Those that soon will are renewed in the background.
    ///
    /// # Errors
    /// Fails if none are cached and the source gives none. The call can be repeated.
    pub async fn get(self: &Arc<Self>) -> Result<Arc<Credentials>, Error> {
        if let Some((credentials, schedule)) = self.usable() {
            if self.clock.boot() >= schedule.renew_at {
                self.start_renewal();
            }
            return Ok(credentials);
        }
        let _turn = self.turn.lock().await;
        match self.usable() {
            Some((credentials, _)) => Ok(credentials),
            None => self.fetch().await,
        }
    }

    /// Forgets credentials that AWS has rejected, unless they were already replaced.
    pub fn discard(&self, rejected: &Arc<Credentials>) {
        self.cached.lock().take_if(|(credentials, _)| Arc::ptr_eq(credentials, rejected));
    }

    /// For a role that is assumed with this one. Its future would otherwise contain itself.
    fn get_boxed<'a>(self: &'a Arc<Self>) -> PortFuture<'a, Result<Arc<Credentials>, Error>> {
        Box::pin(self.get())
    }

    fn usable(&self) -> Option<(Arc<Credentials>, Schedule)> {
        let cached = self.cached.lock().clone();
        cached.filter(|(_, schedule)| self.clock.boot() < schedule.unusable_at)
    }

    async fn fetch(&self) -> Result<Arc<Credentials>, Error> {
        let (credentials, expiration) = Box::pin(self.fetcher.fetch(&*self.clock)).await?;
        let credentials = Arc::new(credentials);
        let schedule = Schedule::new(expiration, self.clock.wall(), self.clock.boot());
        *self.cached.lock() = Some((Arc::clone(&credentials), schedule));
        Ok(credentials)
    }

    fn start_renewal(self: &Arc<Self>) {
        let Ok(turn) = Arc::clone(&self.turn).try_lock_owned() else { return };
        // If this renewal fails, the next one waits.
        if let Some((_, schedule)) = self.cached.lock().as_mut() {
            schedule.renew_at = BootMillis(self.clock.boot().0.saturating_add(ROLE_RETRY_MS));
        }
        let role = Arc::clone(self);
        let renewal = async move {
            if let Err(error) = role.fetch().await {
                tracing::warn!(%error, "cannot renew the AWS role's credentials; using the current ones until they expire");
            }
            drop(turn);
        };
        self.spawn.spawn(TaskKind::Call, Box::pin(renewal));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_renewed_and_dropped_before_they_expire() {
        let wall = Millis(1_000_000);
        for (expiration, renew_ms, unusable_ms) in [
            (Some(wall.plus(3_600_000)), 2_700_000, 3_570_000),
            (Some(wall.plus(10_000)), 5_000, 9_000),
            (Some(Millis(5)), 5_000, 9_000),
            (None, 450_000, 870_000),
        ] {
            let expected = Schedule { renew_at: BootMillis(7 + renew_ms), unusable_at: BootMillis(7 + unusable_ms) };
            assert_eq!(Schedule::new(expiration, wall, BootMillis(7)), expected, "{expiration:?}");
        }
    }
}
