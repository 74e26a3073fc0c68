//! Finds out what an attempt of a put has stored, for a client that has missed its reply.

use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::shard::Kind;
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::put_attempts::CLOSED_ATTEMPTS_BUS;
use bascule_statemachine::shard::reply::Reply;
use bascule_view::View;
use bytes::Bytes;
use futures_util::future::join_all;

use super::proposal::{EventOrigin, unexpected};
use super::{Accepted, EventPublisher};
use crate::error::EntryError;
use crate::limits::{CLOSED_ATTEMPT_KEPT_MS, RESOLVE_AFTER_UPGRADE_MS};

impl EventPublisher {
    /// Returns the MAC under which the groups record an attempt, or nothing if they do not.
    pub(super) fn attempt_mac(&self, view: &View, account: AccountId, attempt: &str) -> Bytes {
        if attempt.is_empty() || !view.has(Feature::Ordering) {
            return Bytes::new();
        }
        Bytes::copy_from_slice(&self.index_key().token(&account.to_string(), attempt.as_bytes()))
    }

    /// Closes an attempt in all groups, and returns the entries that it has stored, by position. Returns `None` if it
    /// may have come before attempts were recorded.
    ///
    /// # Errors
    /// Fails if a group does not answer. The call can be repeated.
    pub async fn resolve(
        &self,
        account: AccountId,
        attempt: &str,
    ) -> Result<Option<Vec<(usize, Accepted)>>, EntryError> {
        let view = self.view_store.current();
        let Some(cluster) = view.cluster.as_ref().filter(|cluster| cluster.has(Feature::Ordering)) else {
            return Ok(None);
        };
        if self.clock.wall().since(Millis(cluster.ordering_since_ms)) < RESOLVE_AFTER_UPGRADE_MS {
            return Ok(None);
        }
        let close = Kind::CloseAttempt(self.account_token(
            &view,
            (account, Uid(CLOSED_ATTEMPTS_BUS)),
            attempt.as_bytes(),
            CLOSED_ATTEMPT_KEPT_MS,
        ));
        let asked: Vec<_> = cluster
            .groups
            .iter()
            .map(|group| self.propose_to(Some(*group), &close, 0, EventOrigin::Delivery))
            .collect();
        let mut stored = Vec::new();
        for reply in join_all(asked).await {
            match reply? {
                Reply::Results(results) => stored.extend(results.iter().map(|it| (it.position as usize, it.into()))),
                Reply::TokensFull => return Err(self.tokens_full()),
                other => return Err(unexpected(&[other])),
            }
        }
        Ok(Some(stored))
    }
}
