//! Generates nonces from a random per-process salt and an in-memory counter, so that a restart or restore never repeats
//! one.

use std::fmt;
use std::sync::Arc;

use bascule_model::ambient::{Entropy, NoEntropy};
use parking_lot::Mutex;

use crate::limits::SALT_LIMIT_FRAMES;

/// A salt of `N` random bytes and its use counter. Neither is ever restored from disk for further encryption.
pub(crate) struct Nonces<const N: usize> {
    entropy: Arc<dyn Entropy>,
    state: Mutex<NonceState<N>>,
    limit_frames: u64,
}

struct NonceState<const N: usize> {
    salt: [u8; N],
    next: u64,
}

impl<const N: usize> Nonces<N> {
    /// Generates the first salt.
    pub(crate) fn start(entropy: Arc<dyn Entropy>) -> Result<Self, NoEntropy> {
        Self::with_limit(entropy, SALT_LIMIT_FRAMES)
    }

    fn with_limit(entropy: Arc<dyn Entropy>, limit_frames: u64) -> Result<Self, NoEntropy> {
        let mut salt = [0; N];
        entropy.fill(&mut salt)?;
        Ok(Self { entropy, state: Mutex::new(NonceState { salt, next: 0 }), limit_frames })
    }

    /// Returns an unused salt and counter pair.
    ///
    /// # Errors
    /// Fails if the salt is exhausted and no random bytes are available for a new one.
    pub(crate) fn take(&self) -> Result<([u8; N], u64), NoEntropy> {
        let mut state = self.state.lock();
        if state.next >= self.limit_frames {
            let mut salt = [0; N];
            self.entropy.fill(&mut salt)?;
            *state = NonceState { salt, next: 0 };
        }
        let counter = state.next;
        state.next += 1;
        Ok((state.salt, counter))
    }

    /// Replaces the salt.
    pub(crate) fn restart(&self) -> Result<(), NoEntropy> {
        let mut salt = [0; N];
        self.entropy.fill(&mut salt)?;
        *self.state.lock() = NonceState { salt, next: 0 };
        Ok(())
    }

    pub(crate) fn entropy(&self) -> &dyn Entropy {
        &*self.entropy
    }
}

impl<const N: usize> fmt::Debug for Nonces<N> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Nonces(..)")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::atomic::Ordering;

    use super::*;
    use crate::testing::CounterEntropy;

    #[test]
    fn exhausted_salt_is_replaced() {
        let nonces = Nonces::<16>::with_limit(Arc::new(CounterEntropy::new(1)), 3).unwrap();
        let taken: Vec<_> = (0..9).map(|_| nonces.take().unwrap()).collect();
        let sealers: BTreeSet<_> = taken.iter().map(|(salt, _)| *salt).collect();
        assert_eq!(sealers.len(), 3);
        assert_eq!(taken.iter().map(|(_, counter)| *counter).collect::<Vec<_>>(), [0, 1, 2, 0, 1, 2, 0, 1, 2]);
        assert_eq!(taken.iter().collect::<BTreeSet<_>>().len(), 9);
    }

    #[test]
    fn exhausted_salt_fails_without_entropy() {
        let steps = Arc::new(CounterEntropy::new(1));
        let nonces = Nonces::<16>::with_limit(steps.clone(), 1).unwrap();
        nonces.take().unwrap();
        steps.dry.store(true, Ordering::Relaxed);
        assert_eq!(nonces.take(), Err(NoEntropy));
        assert_eq!(nonces.take(), Err(NoEntropy));
        steps.dry.store(false, Ordering::Relaxed);
        assert_eq!(nonces.take().unwrap().1, 0);
        assert!(Nonces::<16>::start(Arc::new(CounterEntropy::exhausted())).is_err());
    }
}
