//! Replay protection: a node remembers the signature of each change until that signature has expired.
//!
//! Signatures have a resolution of one second, so an SDK that repeats a call quickly sends the same signature again.
//! Such a repeat is accepted for a short time, from the same address, if the SDK marks it as a separate invocation.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

use bascule_model::name::AccountId;
use bascule_model::time::Millis;

use crate::errors::AwsError;
use crate::limits::{
    CLOCK_SKEW_LIMIT_MS, REPLAY_ACCOUNT_LIMIT_SIGNATURES, REPLAY_LIMIT_SIGNATURES, REPLAY_ORIGIN_LIMIT_SIGNATURES,
    REQUEST_LIMIT_MS, SAME_SIGNATURE_LIMIT_MS,
};
use crate::service::Request;

/// Operations with these prefixes only read, or move events and messages, which are too many to remember.
const EXEMPT_PREFIXES: [&str; 9] = [
    "Describe",
    "Get",
    "List",
    "Test",
    "PutEvents",
    "SendMessage",
    "ReceiveMessage",
    "DeleteMessage",
    "ChangeMessageVisibility",
];

/// Whether the request changes configuration or issues credentials. Unknown operations are protected.
pub(crate) fn is_protected(request: &Request) -> bool {
    let is_exempt =
        |name: &str| name != "GetSessionToken" && EXEMPT_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    if let Some(target) = request.header("x-amz-target") {
        return !target.split_once('.').is_some_and(|(_, operation)| is_exempt(operation));
    }
    !request.is_cloudevents() && !request.form_action().is_some_and(|action| is_exempt(&action))
}

/// A signing time and a signature.
type TimedSignature = (Millis, [u8; 32]);

/// One use of a signature.
#[derive(Clone, Copy)]
pub(crate) struct SignatureUse {
    at: Millis,
    from: Option<IpAddr>,
    invocation: u64,
}

impl SignatureUse {
    pub(crate) fn new(request: &Request, from: Option<IpAddr>, at: Millis) -> Self {
        let mut hasher = DefaultHasher::new();
        (request.header("amz-sdk-invocation-id"), request.header("amz-sdk-request")).hash(&mut hasher);
        Self { at, from, invocation: hasher.finish() }
    }
}

#[derive(Default)]
pub(crate) struct ReplayCache {
    /// Ordered by signing time, which is the order in which they expire.
    first_uses: BTreeMap<TimedSignature, (SignatureUse, AccountId, Arc<str>)>,
    counts: HashMap<Arc<str>, usize>,
    account_counts: HashMap<AccountId, usize>,
}

impl ReplayCache {
    /// Records a verified signature with its signing time. A full cache rejects requests and never evicts.
    pub(crate) fn record(
        &mut self,
        signature: TimedSignature,
        (account, origin): (AccountId, &str),
        current: SignatureUse,
    ) -> Result<(), AwsError> {
        self.expire(current.at);
        if let Some((first, ..)) = self.first_uses.get(&signature) {
            let is_recent = current.at.0.abs_diff(first.at.0) <= SAME_SIGNATURE_LIMIT_MS;
            if is_recent && first.from == current.from && first.invocation != current.invocation {
                return Ok(());
            }
            // SDKs retry status 503, and sign the retry with a new time.
            return Err(AwsError::new(
                503,
                "RequestReplayed",
                "This signature was already used. Sign the request again.",
            ));
        }
        let known = self.counts.get_key_value(origin).map(|(origin, count)| (Arc::clone(origin), *count));
        let (origin, count) = known.unwrap_or_else(|| (origin.into(), 0));
        let account_count = self.account_counts.get(&account).copied().unwrap_or_default();
        if account_count >= REPLAY_ACCOUNT_LIMIT_SIGNATURES
            || count >= REPLAY_ORIGIN_LIMIT_SIGNATURES
            || self.first_uses.len() >= REPLAY_LIMIT_SIGNATURES
        {
            let message =
                "Rate exceeded: this node received too many changes in the last few minutes. Try again later.";
            return Err(AwsError::new(400, "ThrottlingException", message).with_query_code("Throttling"));
        }
        self.counts.insert(Arc::clone(&origin), count + 1);
        self.account_counts.insert(account, account_count + 1);
        self.first_uses.insert(signature, (current, account, origin));
        Ok(())
    }

    fn expire(&mut self, now: Millis) {
        // The margin covers requests that passed the time check and are still being authenticated.
        while let Some(oldest) = self.first_uses.first_entry()
            && oldest.key().0.plus(CLOCK_SKEW_LIMIT_MS + REQUEST_LIMIT_MS) < now
        {
            let (_, account, origin) = oldest.remove();
            decrement(&mut self.account_counts, &account);
            decrement(&mut self.counts, &origin);
        }
    }
}

fn decrement<K: Hash + Eq>(counts: &mut HashMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => _ = counts.remove(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(at: u64, host: u8, invocation: u64) -> SignatureUse {
        SignatureUse { at: Millis(at), from: Some([127, 0, 0, host].into()), invocation }
    }

    #[test]
    fn only_a_quick_separate_call_from_the_same_address_may_share_a_signature() {
        let mut cache = ReplayCache::default();
        for (at, host, invocation, accepted) in [
            (0, 1, 1, true),
            (1, 1, 1, false),
            (1, 2, 2, false),
            (SAME_SIGNATURE_LIMIT_MS, 1, 2, true),
            (SAME_SIGNATURE_LIMIT_MS + 1, 1, 3, false),
            (CLOCK_SKEW_LIMIT_MS, 1, 4, false),
        ] {
            let result =
                cache.record((Millis(0), [0; 32]), (AccountId::default(), "alice"), used(at, host, invocation));
            assert_eq!(result.is_ok(), accepted, "{at} {host} {invocation}");
        }
    }

    #[test]
    fn no_user_or_account_can_fill_the_cache_and_entries_expire() {
        let (mut cache, mut signed) = (ReplayCache::default(), 0);
        let mut record = |account, user, now| {
            signed += 1;
            let owner = (AccountId::from_number(account).unwrap(), user);
            cache.record((Millis(now + signed), [0; 32]), owner, used(now, 1, 1)).is_ok()
        };
        for user in ["alice", "bob", "carol"] {
            assert!((0..REPLAY_ORIGIN_LIMIT_SIGNATURES).all(|_| record(1, user, 0)));
            assert!(!record(1, user, 0));
        }
        assert!(!record(1, "dave", 0));
        assert!(record(2, "erin", 0));
        assert!(record(1, "alice", 900_000));
        assert_eq!((cache.first_uses.len(), cache.counts.len(), cache.account_counts.len()), (1, 1, 1));
    }
}
