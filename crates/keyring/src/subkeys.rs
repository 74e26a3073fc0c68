//! A bounded cache of derived subkeys that evicts the oldest entry first.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::cipher::Subkey;

/// Cached subkeys by salt.
pub(crate) struct Subkeys<const N: usize> {
    subkeys: RwLock<SubkeyEntries<N>>,
    limit_subkeys: usize,
}

struct SubkeyEntries<const N: usize> {
    by_salt: BTreeMap<[u8; N], Arc<Subkey>>,
    order: VecDeque<[u8; N]>,
}

impl<const N: usize> Subkeys<N> {
    pub(crate) fn new(limit_subkeys: usize) -> Self {
        Self { subkeys: RwLock::new(SubkeyEntries { by_salt: BTreeMap::new(), order: VecDeque::new() }), limit_subkeys }
    }

    pub(crate) fn get(&self, salt: &[u8; N]) -> Option<Arc<Subkey>> {
        self.subkeys.read().by_salt.get(salt).cloned()
    }

    /// Caches a subkey. Call this only for authenticated salts, so that forged ones cannot evict real ones.
    pub(crate) fn remember(&self, salt: [u8; N], subkey: &Arc<Subkey>) {
        let mut subkeys = self.subkeys.write();
        if subkeys.by_salt.insert(salt, subkey.clone()).is_none() {
            subkeys.order.push_back(salt);
        }
        while subkeys.order.len() > self.limit_subkeys {
            if let Some(oldest) = subkeys.order.pop_front() {
                subkeys.by_salt.remove(&oldest);
            }
        }
    }
}

impl<const N: usize> fmt::Debug for Subkeys<N> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Subkeys(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secret::Secret;

    #[test]
    fn oldest_subkey_is_evicted_first() {
        let subkeys = Subkeys::<1>::new(2);
        let secret = Secret::new([1; 32]);
        for salt in [[1], [2], [2], [3]] {
            let subkey = Subkey::derive(&secret, &salt, "x", &[]).unwrap();
            subkeys.remember(salt, &Arc::new(subkey));
        }
        let left: Vec<bool> = [[1], [2], [3]].iter().map(|salt| subkeys.get(salt).is_some()).collect();
        assert_eq!(left, [false, true, true]);
    }
}
