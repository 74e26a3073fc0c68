//! Random tokens that stand for a login to the console: its one-time links, and its sessions on this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_keyring::signature::sha256_hex;
use bascule_model::ambient::{Clock, Entropy};
use bascule_model::connection::Secret;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Lease, Pool};
use bascule_model::time::BootMillis;

use crate::errors;
use crate::limits::{LOGINS_LIMIT_COUNT, ORIGIN_LOGINS_LIMIT_COUNT};
use crate::signed::Login;

/// Returns 256 random bits as text.
///
/// # Errors
/// Fails if the system has no randomness.
pub fn random_token(entropy: &dyn Entropy) -> Result<Secret, Refusal> {
    let mut bytes = [0; 32];
    entropy.fill(&mut bytes).map_err(|_| errors::internal("no randomness is available"))?;
    Ok(Secret::new(hex::encode(bytes)))
}

struct Entry<T> {
    origin: String,
    expires: BootMillis,
    value: T,
    _share: Lease,
}

/// Values that a token gives access to, for a limited time.
pub struct TokenTable<T> {
    /// By the token's digest, so that the time of a lookup reveals nothing about a token.
    entries: Mutex<BTreeMap<String, Entry<T>>>,
    shares: Pool,
    clock: Arc<dyn Clock>,
}

impl<T: Clone> TokenTable<T> {
    /// An empty table.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { entries: Mutex::default(), shares: Pool::new(LOGINS_LIMIT_COUNT as u64), clock }
    }

    /// Stores a value for the user or web identity `origin`, under a token that nobody can guess.
    ///
    /// # Errors
    /// [`Reason::LimitExceeded`] if the account's share is full. Nobody can push out the entries of others.
    pub fn insert(
        &self,
        token: &Secret,
        origin: &str,
        (account, accounts): (AccountId, Accounts),
        value: T,
        lifetime_ms: u64,
    ) -> Result<(), Refusal> {
        let now = self.clock.boot();
        let mut entries = self.entries.lock();
        entries.retain(|_, entry| now < entry.expires);
        let own = entries.iter().filter(|(_, entry)| entry.origin == origin);
        let mut own: Vec<_> = own.map(|(digest, entry)| (entry.expires, digest.clone())).collect();
        own.sort_unstable();
        if own.len() >= ORIGIN_LOGINS_LIMIT_COUNT {
            entries.remove(&own[0].1);
        }
        let share = self.shares.take(account, 1, accounts).map_err(|_| {
            let message = format!("the account has used up its share of the {LOGINS_LIMIT_COUNT} logins to this node's console; use another node");
            Refusal::new(Reason::LimitExceeded, message)
        })?;
        let entry = Entry { origin: origin.to_owned(), expires: BootMillis(now.0 + lifetime_ms), value, _share: share };
        entries.insert(sha256_hex(token.reveal().as_bytes()), entry);
        Ok(())
    }

    /// Returns the value of a token that has not expired.
    #[must_use]
    pub fn get(&self, token: &str) -> Option<T> {
        let entries = self.entries.lock();
        let entry = entries.get(&sha256_hex(token.as_bytes()))?;
        (self.clock.boot() < entry.expires).then(|| entry.value.clone())
    }

    /// Like [`TokenTable::get`], and makes the token invalid.
    pub fn remove(&self, token: &str) -> Option<T> {
        let entry = self.entries.lock().remove(&sha256_hex(token.as_bytes()))?;
        (self.clock.boot() < entry.expires).then_some(entry.value)
    }
}

/// The one-time links to this node's console.
pub struct ConsoleLinks {
    url: String,
    links: TokenTable<Login>,
    entropy: Arc<dyn Entropy>,
}

impl ConsoleLinks {
    /// `url` is where browsers reach the console, without a path.
    #[must_use]
    pub fn new(url: String, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        Self { url, links: TokenTable::new(clock), entropy }
    }

    /// Where browsers reach the console.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns a link that logs a browser in once.
    ///
    /// # Errors
    /// As [`TokenTable::insert`].
    pub fn create(&self, login: &Login, owner: (AccountId, Accounts), lifetime_ms: u64) -> Result<Secret, Refusal> {
        let token = random_token(&*self.entropy)?;
        self.links.insert(&token, login.origin(), owner, login.clone(), lifetime_ms)?;
        Ok(Secret::new(format!("{}/login?token={}", self.url, token.reveal())))
    }

    /// Returns the login of a link, which then no longer works.
    #[must_use]
    pub fn redeem(&self, token: &str) -> Option<Login> {
        self.links.remove(token)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use bascule_model::time::Millis;

    use super::*;

    /// A clock that the test sets.
    #[derive(Default)]
    struct Number(AtomicU64);

    impl Clock for Number {
        fn wall(&self) -> Millis {
            Millis(0)
        }

        fn boot(&self) -> BootMillis {
            BootMillis(self.0.load(Ordering::Relaxed))
        }
    }

    impl TokenTable<usize> {
        fn add(&self, origin: &str, owner: (AccountId, Accounts), value: usize, ms: u64) -> Result<Secret, Refusal> {
            let token = Secret::new(format!("{origin} {value}"));
            self.insert(&token, origin, owner, value, ms).map(|()| token)
        }
    }

    fn table() -> (TokenTable<usize>, Arc<Number>) {
        let clock = Arc::new(Number::default());
        (TokenTable::new(Arc::clone(&clock) as _), clock)
    }

    fn one_of(count: usize, account: u64) -> (AccountId, Accounts) {
        (AccountId::from_number(account).unwrap(), Accounts { count, management: AccountId::default() })
    }

    #[test]
    fn the_users_of_one_account_leave_room_for_others() {
        let (table, _) = table();
        let taken = (0..).take_while(|at: &usize| table.add(&at.to_string(), one_of(4, 1), 0, 100).is_ok()).count();
        assert_eq!(taken, LOGINS_LIMIT_COUNT / 8 * 5);
        assert!(table.add("other", one_of(4, 2), 0, 100).is_ok());
    }

    #[test]
    fn a_token_ends_with_its_lifetime_or_its_removal() {
        let (table, clock) = table();
        let [used, old] = [1, 2].map(|value| table.add("a", one_of(1, 0), value, 100).unwrap());
        assert_eq!([table.remove(used.reveal()), table.remove(used.reveal()), table.get("")], [Some(1), None, None]);
        clock.0.store(99, Ordering::Relaxed);
        assert_eq!(table.get(old.reveal()), Some(2));
        clock.0.store(100, Ordering::Relaxed);
        assert_eq!([table.get(old.reveal()), table.remove(old.reveal())], [None, None]);
    }

    #[test]
    fn an_origin_replaces_only_its_own_oldest_token() {
        let (table, _) = table();
        let other = table.add("other", one_of(1, 0), 0, 1).unwrap();
        let own: Vec<_> = (0..=ORIGIN_LOGINS_LIMIT_COUNT)
            .map(|at| table.add("a", one_of(1, 0), at, 9 + at as u64).unwrap())
            .collect();
        assert_eq!([&other, &own[0], &own[1]].map(|token| table.get(token.reveal())), [Some(0), None, Some(1)]);
    }

    #[test]
    fn a_full_table_refuses_until_tokens_expire() {
        let (table, clock) = table();
        for at in 0..LOGINS_LIMIT_COUNT {
            table.add(&at.to_string(), one_of(1, 0), at, 100).unwrap();
        }
        assert_eq!(table.add("new", one_of(1, 0), 0, 100).unwrap_err().reason, Reason::LimitExceeded);
        clock.0.store(100, Ordering::Relaxed);
        assert!(table.add("new", one_of(1, 0), 0, 100).is_ok());
    }
}
