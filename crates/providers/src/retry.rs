//! Repeats a request to a provider while its failure may pass by itself.

use std::future::Future;
use std::time::Duration;

use bascule_keyring::key_store::StoreError;
use bascule_model::name::AccountId;
use bascule_slots::FairSlots;

use crate::backend::refused;
use crate::env::ProviderEnv;
use crate::limits::{
    DENIED_LIMIT_ATTEMPTS, FIRST_PAUSE_MS, LAG_LIMIT_MS, OUTAGE_LIMIT_ATTEMPTS, PAUSE_LIMIT_MS, PROVIDER_LIMIT_CALLS,
    UNCERTAIN_LIMIT_ATTEMPTS,
};

tokio::task_local! {
    /// The account whose turn the attempts use. The registry sets it; the node's seal has none.
    pub(crate) static ACCOUNT: Option<AccountId>;
}

/// Why an attempt failed, which decides how often it is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Another attempt would get the same answer.
    Final,
    /// The request may have taken effect, and a repetition may leave an unused key.
    Uncertain,
    /// The credentials were rejected. They may have been replaced just now, or not have reached every server yet.
    Denied,
    /// The provider is down or overloaded.
    Outage,
    /// The provider does not find the key. A new key reaches its servers one after another.
    Lag,
}

/// A failed attempt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Failure(pub(crate) Cause, pub(crate) StoreError);

impl Failure {
    pub(crate) fn key_not_found() -> Self {
        Self(Cause::Lag, refused("it does not find the key, which was deleted or is too new to be visible"))
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self(if matches!(error, StoreError::Unavailable(_)) { Cause::Outage } else { Cause::Final }, error)
    }
}

/// Makes the attempts of one provider. The registry limits their total time.
pub(crate) struct Retry {
    /// A pause holds no slot, so calls for a missing key do not delay those for other keys.
    slots: FairSlots,
    env: ProviderEnv,
}

impl Retry {
    pub(crate) fn new(env: &ProviderEnv) -> Self {
        Self { slots: FairSlots::new(PROVIDER_LIMIT_CALLS), env: env.clone() }
    }

    /// Returns the result of the first attempt that succeeds, or the error of the last one.
    pub(crate) async fn run<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let (began, mut causes) = (self.env.clock.boot(), Vec::new());
        let account = ACCOUNT.try_with(|account| *account).ok().flatten();
        loop {
            let slot = self.slots.acquire(account).await;
            let Failure(cause, error) = match Box::pin(attempt()).await {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            drop(slot);
            causes.push(cause);
            let mut random = [0];
            // Without randomness, the pause is the shortest one.
            let jitter = self.env.entropy.fill(&mut random).map_or(0, |()| random[0]);
            let Some(pause_ms) = pause_ms(&causes, self.env.clock.boot().since(began), jitter) else {
                return Err(error);
            };
            tracing::debug!(%error, pause_ms, "repeating a request to a key provider");
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }
}

/// The pause after these failed attempts, or `None` to give up. It varies, so that nodes do not repeat in step.
fn pause_ms(causes: &[Cause], elapsed_ms: u64, jitter: u8) -> Option<u64> {
    let last = causes.last()?;
    let attempts = causes.iter().filter(|cause| *cause == last).count();
    let is_repeated = match last {
        Cause::Final => false,
        Cause::Uncertain => attempts < UNCERTAIN_LIMIT_ATTEMPTS,
        Cause::Denied => attempts < DENIED_LIMIT_ATTEMPTS,
        Cause::Outage => attempts < OUTAGE_LIMIT_ATTEMPTS,
        Cause::Lag => elapsed_ms < LAG_LIMIT_MS,
    };
    let half_ms = (FIRST_PAUSE_MS << (causes.len() - 1).min(16)).min(PAUSE_LIMIT_MS) / 2;
    is_repeated.then_some(half_ms + half_ms * u64::from(jitter) / u64::from(u8::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_is_repeated_a_limited_number_of_times() {
        for (cause, jitter, expected) in [
            (Cause::Final, 255, &[][..]),
            (Cause::Uncertain, 255, &[100][..]),
            (Cause::Denied, 255, &[100, 200][..]),
            (Cause::Outage, 0, &[50, 100, 200, 400, 500][..]),
            (Cause::Outage, 255, &[100, 200, 400, 800, 1_000][..]),
            (Cause::Lag, 255, &[100, 200, 400, 800, 1_000, 1_000, 1_000, 1_000, 1_000][..]),
        ] {
            let (mut causes, mut pauses) = (vec![cause], Vec::<u64>::new());
            while let Some(pause) = pause_ms(&causes, pauses.iter().sum(), jitter) {
                causes.push(cause);
                pauses.push(pause);
            }
            assert_eq!(pauses, expected, "{cause:?}");
        }
    }

    #[test]
    fn waiting_for_a_new_key_does_not_use_up_the_attempts_for_an_outage() {
        let causes = [vec![Cause::Lag; 100], vec![Cause::Outage]].concat();
        assert_eq!(pause_ms(&causes, 3_000, 255), Some(PAUSE_LIMIT_MS));
    }
}
