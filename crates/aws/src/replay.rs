//! Replay protection: a node refuses a request for a change if it is certain to have received it before.
//!
//! A repeated signature proves nothing. Signatures have a resolution of one second, so clients that share a key send
//! the same one for the same call, from any address, and minutes apart if their clocks differ. Only the ID that an SDK
//! gives each attempt tells a copy from such a call.
//!
//! If `amz-sdk-invocation-id` is signed, a repeat is always refused. If it is unsigned, a repeat is refused only if
//! that header and `amz-sdk-request` are unchanged. Without the header, no repeat is refused, as in AWS.
//!
//! Each node remembers only its own requests. Replicating signatures would cost a Raft write per request, and TLS
//! already keeps requests private.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bascule_ingress::limits::HTTP_REQUEST_LIMIT_MS;
use bascule_model::id;
use bascule_model::name::AccountId;
use bascule_model::shares::Shares;
use bascule_model::time::Millis;

use crate::errors::AwsError;
use crate::limits::{CLOCK_SKEW_LIMIT_MS, REPLAY_LIMIT_ATTEMPTS, REPLAY_ORIGIN_LIMIT_ATTEMPTS};
use crate::memory::Owner;
use crate::service::Request;
use crate::sigv4::Signature;

/// The header with a random ID for each call of an SDK.
const INVOCATION_HEADER: &str = "amz-sdk-invocation-id";
/// The header that numbers the attempts of a call.
const ATTEMPT_HEADER: &str = "amz-sdk-request";

/// Operations with these prefixes only read, or move events and messages, which are too many to remember.
const EXEMPT_PREFIXES: [&str; 10] = [
    "Describe",
    "Get",
    "List",
    "Test",
    "PutEvents",
    "PutPartnerEvents",
    "SendMessage",
    "ReceiveMessage",
    "DeleteMessage",
    "ChangeMessageVisibility",
];

/// Whether the request changes configuration or issues credentials. Unknown operations are protected.
fn is_protected(request: &Request) -> bool {
    let is_exempt =
        |name: &str| name != "GetSessionToken" && EXEMPT_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    if let Some(target) = request.header("x-amz-target") {
        return !target.split_once('.').is_some_and(|(_, operation)| is_exempt(operation));
    }
    if request.is_rest() {
        return request.method != http::Method::GET;
    }
    !request.is_cloudevents() && !request.form_action().is_some_and(|action| is_exempt(&action))
}

/// One attempt of one call. No honest client sends it twice.
#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    signed_at: Millis,
    digest: [u8; 16],
    /// Whether the signature covers the ID. Otherwise, anyone who copies the request can change it.
    is_signed: bool,
}

impl Attempt {
    /// `None` if the request needs no protection, or has no ID.
    pub(crate) fn of(request: &Request, signature: &Signature<'_>) -> Option<Self> {
        let invocation = request.header(INVOCATION_HEADER).filter(|id| !id.is_empty() && is_protected(request))?;
        let is_signed = signature.covers(INVOCATION_HEADER);
        // The signature alone, since a copy could differ in unsigned headers, or in the spaces of signed ones.
        let unsigned = if is_signed { ["", ""] } else { [invocation, request.header(ATTEMPT_HEADER)?] };
        let digest = id::hash("attempt", &[&signature.value, unsigned[0].as_bytes(), unsigned[1].as_bytes()]);
        Some(Self { signed_at: signature.signed_at, digest, is_signed })
    }
}

pub(crate) struct ReplayCache {
    /// Ordered by signing time, which is the order in which they expire.
    attempts: BTreeMap<(Millis, [u8; 16]), (AccountId, Arc<str>)>,
    counts: HashMap<Arc<str>, u64>,
    shares: Shares,
}

impl Default for ReplayCache {
    fn default() -> Self {
        Self { attempts: BTreeMap::new(), counts: HashMap::new(), shares: Shares::new(REPLAY_LIMIT_ATTEMPTS) }
    }
}

impl ReplayCache {
    /// Records an attempt whose signature was verified. A full cache never evicts.
    pub(crate) fn record(
        &mut self,
        attempt: Attempt,
        (account, accounts): Owner,
        origin: &str,
        now: Millis,
    ) -> Result<(), AwsError> {
        self.expire(now);
        let key = (attempt.signed_at, attempt.digest);
        if self.attempts.contains_key(&key) {
            // SDKs retry status 503, and sign the retry with a new time.
            let message = "This request was already received. Sign it again, with a new amz-sdk-invocation-id.";
            return Err(AwsError::new(503, "RequestReplayed", message));
        }
        let known = self.counts.get_key_value(origin).map(|(origin, count)| (Arc::clone(origin), *count));
        let (origin, count) = known.unwrap_or_else(|| (origin.into(), 0));
        // One captured request yields any number of unsigned IDs. They must not use up the room of the signed ones.
        let is_half_full = || {
            count >= REPLAY_ORIGIN_LIMIT_ATTEMPTS / 2
                || self.attempts.len() as u64 >= REPLAY_LIMIT_ATTEMPTS / 2
                || self.shares.held_by(account) >= self.shares.limit_of(account, accounts.count) / 2
        };
        if !attempt.is_signed && is_half_full() {
            return Ok(());
        }
        if count >= REPLAY_ORIGIN_LIMIT_ATTEMPTS || self.shares.take(account, 1, accounts).is_err() {
            let message =
                "Rate exceeded: this node received too many changes in the last few minutes. Try again later.";
            return Err(AwsError::new(400, "ThrottlingException", message).with_query_code("Throttling"));
        }
        self.counts.insert(Arc::clone(&origin), count + 1);
        self.attempts.insert(key, (account, origin));
        Ok(())
    }

    fn expire(&mut self, now: Millis) {
        // The margin covers requests that passed the time check and are still being authenticated.
        while let Some(oldest) = self.attempts.first_entry()
            && oldest.key().0.plus(CLOCK_SKEW_LIMIT_MS + HTTP_REQUEST_LIMIT_MS) < now
        {
            let (account, origin) = oldest.remove();
            self.shares.release(account, 1);
            match self.counts.get_mut(&origin) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = self.counts.remove(&origin),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::shares::Accounts;

    use super::*;

    fn owner(account: u64) -> Owner {
        (AccountId::from_number(account).unwrap(), Accounts { count: 2, management: AccountId::default() })
    }

    fn attempt(signed_at: u64, number: u64, is_signed: bool) -> Attempt {
        Attempt { signed_at: Millis(signed_at), digest: u128::from(number).to_be_bytes(), is_signed }
    }

    #[test]
    fn an_attempt_is_accepted_once_and_others_with_its_time_always() {
        let mut cache = ReplayCache::default();
        for (now, number, accepted) in
            [(0, 1, true), (1, 1, false), (1, 2, true), (CLOCK_SKEW_LIMIT_MS, 3, true), (CLOCK_SKEW_LIMIT_MS, 2, false)]
        {
            let result = cache.record(attempt(0, number, false), owner(0), "alice", Millis(now));
            assert_eq!(result.is_ok(), accepted, "{now} {number}");
        }
    }

    #[test]
    fn unsigned_ids_are_never_throttled_and_leave_room_for_signed_ones() {
        let mut cache = ReplayCache::default();
        let mut record = |attempt| cache.record(attempt, owner(0), "alice", Millis(0)).is_ok();
        assert!((0..=REPLAY_ORIGIN_LIMIT_ATTEMPTS).all(|number| record(attempt(0, number, false))));
        assert_eq!([record(attempt(1, 0, true)), record(attempt(1, 0, true))], [true, false]);
    }

    #[test]
    fn no_user_or_account_can_fill_the_cache_and_entries_expire() {
        let mut cache = ReplayCache { shares: Shares::new(2 * REPLAY_ORIGIN_LIMIT_ATTEMPTS), ..ReplayCache::default() };
        let mut number = 0;
        let mut record = |account, user, now| {
            number += 1;
            cache.record(attempt(now, number, true), owner(account), user, Millis(now)).is_ok()
        };
        // Of two accounts, one can have three quarters.
        for (account, user, expected) in [(1, "alice", 50_000), (1, "bob", 25_000), (0, "carol", 25_000)] {
            assert_eq!((0..).take_while(|_| record(account, user, 0)).count(), expected, "{user}");
        }
        assert!(record(1, "alice", 900_000));
        assert_eq!((cache.attempts.len(), cache.counts.len(), cache.shares.held_by(owner(1).0)), (1, 1, 1));
    }
}
