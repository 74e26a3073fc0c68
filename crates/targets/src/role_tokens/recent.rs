//! Reuses the tokens that a signer has signed, because a call to it for each delivery would be slow and costly.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde_json::Value;

use bascule_model::connection::Secret;
use bascule_model::time::BootMillis;
use bascule_statemachine::codec::control::token_keys::StoredTokenKey;

use crate::limits::ROLE_TOKEN_REUSE_MS;
use crate::role_tokens::documents;

/// The claims that differ between any two tokens.
const CHANGING: [&str; 4] = ["iat", "nbf", "exp", "jti"];

/// The tokens of the last minute by their [`content`], with the times of their issue.
#[derive(Default)]
pub(super) struct RecentTokens(Mutex<BTreeMap<String, (Secret, BootMillis)>>);

/// Returns what two tokens must share to stand for each other, or `None` for a key on the nodes.
pub(super) fn content(key: &StoredTokenKey, claims: &Value) -> Option<String> {
    if key.signer.is_empty() {
        return None;
    }
    let mut claims = claims.as_object()?.clone();
    claims.retain(|name, _| !CHANGING.contains(&name.as_str()));
    Some(format!("{} {}", documents::key_id(key), Value::Object(claims)))
}

impl RecentTokens {
    pub(super) fn get(&self, content: &str, now: BootMillis) -> Option<Secret> {
        let tokens = self.0.lock();
        tokens
            .get(content)
            .filter(|(_, issued)| now.since(*issued) < ROLE_TOKEN_REUSE_MS)
            .map(|(token, _)| token.clone())
    }

    pub(super) fn keep(&self, content: String, token: Secret, now: BootMillis) {
        let mut tokens = self.0.lock();
        tokens.retain(|_, (_, issued)| now.since(*issued) < ROLE_TOKEN_REUSE_MS);
        tokens.insert(content, (token, now));
    }
}

#[cfg(test)]
mod tests {
    use bascule_keyring::secret::KeyId;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_token_is_reused_only_for_a_minute_and_for_the_same_key_and_claims() {
        let key = StoredTokenKey { signer: "kms".to_owned(), ..StoredTokenKey::default() };
        let of = |key: &StoredTokenKey, role: &str, id: u8| content(key, &json!({ "sub": role, "jti": id }));
        let recent = RecentTokens::default();
        recent.keep(of(&key, "a", 1).unwrap(), Secret::new("token".to_owned()), BootMillis(0));
        let next = StoredTokenKey { key_id: KeyId::from_random([7; 12]).as_bytes().to_vec().into(), ..key.clone() };
        for (key, role, age_ms, is_reused) in [
            (&key, "a", ROLE_TOKEN_REUSE_MS - 1, true),
            (&key, "a", ROLE_TOKEN_REUSE_MS, false),
            (&key, "b", 0, false),
            (&next, "a", 0, false),
        ] {
            assert_eq!(
                recent.get(&of(key, role, 2).unwrap(), BootMillis(age_ms)).is_some(),
                is_reused,
                "{role} {age_ms}"
            );
        }
        assert_eq!(of(&StoredTokenKey::default(), "a", 1), None);
    }
}
