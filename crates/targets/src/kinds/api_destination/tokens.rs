//! Fetches OAuth 2 tokens on demand, and caches them until shortly before they expire.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use bascule_egress::Http;
use bascule_model::ambient::Clock;
use bascule_model::connection::Auth;
use bascule_model::name::AccountId;
use bascule_model::shares;
use bascule_model::time::BootMillis;
use bascule_model::uid::Uid;

use crate::kinds::api_destination::token_request::{self, OAuthToken};
use crate::limits::{TOKEN_EARLY_MS, TOKENS_LIMIT_COUNT};
use crate::outcome::AttemptOutcome;

struct CachedToken {
    account: AccountId,
    text: String,
    until: BootMillis,
}

/// The cache key: a connection's uid and last change index.
type TokenKey = (Uid, u64);

/// The result of one token request, shared by all attempts that wait for it.
type TokenFetch = Arc<OnceCell<Result<String, AttemptOutcome>>>;

/// Tokens by connection.
#[derive(Default)]
pub struct TokenCache {
    kept: Mutex<BTreeMap<TokenKey, CachedToken>>,
    fetching: Mutex<BTreeMap<TokenKey, TokenFetch>>,
}

impl TokenCache {
    /// Returns the connection's token, and asks its authorization endpoint if none is cached.
    pub(crate) async fn token(
        &self,
        http: &Http,
        clock: &dyn Clock,
        account: AccountId,
        connection: TokenKey,
        auth: &Auth,
    ) -> Result<String, AttemptOutcome> {
        if let Some(token) = self.get(connection, clock.boot()) {
            return Ok(token);
        }
        let ask = async {
            let token = token_request::fetch(http, auth).await?;
            self.keep(account, connection, &token, clock.boot());
            Ok(token.text)
        };
        self.fetch_once(connection, ask).await
    }

    /// Runs `ask`, or joins a request already in flight, so that concurrent attempts fetch only one token.
    pub(super) async fn fetch_once(
        &self,
        connection: TokenKey,
        ask: impl Future<Output = Result<String, AttemptOutcome>>,
    ) -> Result<String, AttemptOutcome> {
        let fetching = Arc::clone(self.fetching.lock().entry(connection).or_default());
        let answer = fetching.get_or_init(|| ask).await.clone();
        let mut open = self.fetching.lock();
        // Later attempts use the cached token or make a new request.
        if open.get(&connection).is_some_and(|other| Arc::ptr_eq(other, &fetching)) {
            open.remove(&connection);
        }
        answer
    }

    pub(super) fn get(&self, connection: TokenKey, now: BootMillis) -> Option<String> {
        let tokens = self.kept.lock();
        tokens.get(&connection).filter(|kept| kept.until > now).map(|kept| kept.text.clone())
    }

    pub(super) fn keep(&self, account: AccountId, connection: TokenKey, token: &OAuthToken, now: BootMillis) {
        let mut tokens = self.kept.lock();
        tokens.retain(|(uid, _), kept| kept.until > now && *uid != connection.0);
        if tokens.len() >= TOKENS_LIMIT_COUNT
            && let Some(first_to_end) = shares::to_evict(tokens.iter().map(|(key, it)| (it.account, it.until, *key)))
        {
            tokens.remove(&first_to_end);
        }
        let until =
            BootMillis(now.0.saturating_add(token.lives_ms.saturating_sub(TOKEN_EARLY_MS.min(token.lives_ms / 2))));
        tokens.insert(connection, CachedToken { account, text: token.text.clone(), until });
    }

    pub(crate) fn forget(&self, connection: TokenKey) {
        self.kept.lock().remove(&connection);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[test]
    fn oauth_tokens_are_parsed_cached_and_evicted() {
        let token = |text: &str| token_request::read(text.as_bytes());
        let good = token(r#"{"access_token":"t","token_type":"Bearer","expires_in":3600}"#).unwrap();
        assert_eq!((good.text.as_str(), good.lives_ms), ("t", 3_600_000));
        assert!(token(r#"{"access_token":"t"}"#).is_some());
        assert_eq!(token(r#"{"access_token":"t","expires_in":"7"}"#).unwrap().lives_ms, 7_000);
        for bad in ["", "{}", r#"{"access_token":5}"#, r#"{"access_token":"t","token_type":"mac"}"#] {
            assert!(token(bad).is_none(), "{bad}");
        }
        let tokens = TokenCache::default();
        let (of, at) = ((Uid(1), 7), BootMillis(1_000));
        tokens.keep(AccountId::default(), of, &good, at);
        assert_eq!(tokens.get(of, BootMillis(1_000 + 3_539_999)).as_deref(), Some("t"));
        assert_eq!(tokens.get(of, BootMillis(1_000 + 3_540_000)), None, "a minute before its end");
        let short = OAuthToken { text: "s".to_owned(), lives_ms: 60_000 };
        tokens.keep(AccountId::default(), (Uid(2), 1), &short, at);
        assert!(
            tokens.get((Uid(2), 1), BootMillis(30_999)).is_some(),
            "one that lives shortly is used for half of that"
        );
        assert_eq!(tokens.get((Uid(1), 8), at), None, "the connection was changed");
        tokens.forget(of);
        assert_eq!(tokens.get(of, at), None);
    }

    #[tokio::test]
    async fn concurrent_attempts_share_one_token_request() {
        let (tokens, asked) = (TokenCache::default(), AtomicU32::new(0));
        let failed = || AttemptOutcome::postponed("no");
        for (round, answer) in [(1, Err(failed())), (2, Ok("t".to_owned()))] {
            let ask = || async {
                asked.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
                answer.clone()
            };
            let told = futures_util::future::join_all((0..100).map(|_| tokens.fetch_once((Uid(1), 7), ask()))).await;
            assert!(told.iter().all(|told| told == &answer), "{told:?}");
            assert_eq!(asked.load(Ordering::Relaxed), round);
        }
        assert!(tokens.fetching.lock().is_empty());
    }

    #[test]
    fn many_tokens_of_one_account_leave_room_for_another() {
        let (tokens, now, last) = (TokenCache::default(), BootMillis(0), TOKENS_LIMIT_COUNT as u64 + 9);
        let quiet = [0, last - 1];
        for uid in 0..=last {
            let account = AccountId::from_number(quiet.contains(&uid).into()).unwrap();
            tokens.keep(account, (Uid(uid), 1), &OAuthToken { text: "t".to_owned(), lives_ms: 60_000 + uid }, now);
        }
        assert!(quiet.iter().all(|uid| tokens.get((Uid(*uid), 1), now).is_some()));
        assert_eq!(tokens.kept.lock().len(), TOKENS_LIMIT_COUNT);
    }
}
