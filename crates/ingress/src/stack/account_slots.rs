//! Limits the streams and waiting calls of a node, and gives each account a share of them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Exhausted, Shares};
use bascule_permissions::operation::Operation;

use crate::limits::{
    NODE_LIMIT_PUT_STREAMS, NODE_LIMIT_RECEIVES, NODE_LIMIT_SUBSCRIPTIONS, NODE_LIMIT_TAILS, STREAM_RETRY_MS,
};
use crate::stack::stream_slots::full;
use crate::stack::{Authorized, Stack};

/// The slots of one kind.
#[derive(Debug)]
struct Pool {
    name: &'static str,
    limit: usize,
    shares: Mutex<Shares>,
}

/// All slots of a node.
pub(super) struct AccountSlots {
    receives: Arc<Pool>,
    put_streams: Arc<Pool>,
    event_tails: Arc<Pool>,
    audit_tails: Arc<Pool>,
    /// Also for any other stream.
    subscriptions: Arc<Pool>,
}

/// A slot, released on drop.
#[derive(Debug)]
pub(super) struct AccountSlot(Arc<Pool>, AccountId);

impl AccountSlots {
    pub(super) fn new() -> Self {
        let pool = |name, limit| Arc::new(Pool { name, limit, shares: Mutex::new(Shares::new(limit)) });
        Self {
            receives: pool("receives", NODE_LIMIT_RECEIVES),
            put_streams: pool("put streams", NODE_LIMIT_PUT_STREAMS),
            event_tails: pool("event tails", NODE_LIMIT_TAILS),
            audit_tails: pool("audit tails", NODE_LIMIT_TAILS),
            subscriptions: pool("subscriptions", NODE_LIMIT_SUBSCRIPTIONS),
        }
    }

    fn take(&self, operation: Operation, account: AccountId, accounts: Accounts) -> Result<AccountSlot, Refusal> {
        let pool = match operation {
            Operation::ReceiveMessage => &self.receives,
            Operation::StreamEvents => &self.put_streams,
            Operation::TailEvents => &self.event_tails,
            Operation::TailAuditRecords => &self.audit_tails,
            _ => &self.subscriptions,
        };
        let taken = pool.shares.lock().take(account, accounts);
        let (whose, max, why) = match taken {
            Ok(()) => return Ok(AccountSlot(Arc::clone(pool), account)),
            Err(Exhausted::Capacity) => ("one node", pool.limit, ""),
            Err(Exhausted::Share { held }) => {
                ("one account on a node", held, ", because the rest is kept for other accounts")
            }
        };
        let mut refusal = full(Reason::Overloaded, &format!("{} of {whose}", pool.name), max);
        refusal.message.extend([why, "; close some, or use another node"]);
        Err(refusal.with_retry_after(Duration::from_millis(STREAM_RETRY_MS)))
    }
}

impl Stack {
    /// Takes a slot for the caller's account. It needs a permit, so that unauthorized callers cannot use up slots.
    pub(super) fn account_slot(&self, operation: Operation, permit: &Authorized) -> Result<AccountSlot, Refusal> {
        let (view, account) = (self.authority.view(), permit.caller_account());
        let management = view.cluster.as_ref().map_or(account, |cluster| cluster.scope.account());
        self.account_slots.take(operation, account, Accounts { count: view.iam.account_count(), management })
    }
}

impl Drop for AccountSlot {
    fn drop(&mut self) {
        self.0.shares.lock().release(self.1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_slot_is_limited_shared_and_released() {
        let (slots, mut held) = (AccountSlots::new(), Vec::new());
        let [management, member] = ["000000000000", "111111111111"].map(|id| AccountId::parse(id).unwrap());
        for (operation, limit) in [
            (Operation::ReceiveMessage, NODE_LIMIT_RECEIVES),
            (Operation::StreamEvents, NODE_LIMIT_PUT_STREAMS),
            (Operation::TailEvents, NODE_LIMIT_TAILS),
            (Operation::TailAuditRecords, NODE_LIMIT_TAILS),
            (Operation::Subscribe, NODE_LIMIT_SUBSCRIPTIONS),
        ] {
            let take = |account| slots.take(operation, account, Accounts { count: 2, management });
            for (account, count, words) in
                [(member, limit / 4 * 3, "of one account"), (management, limit / 4, "of one node")]
            {
                held.extend((0..count).map(|_| take(account).unwrap()));
                let refusal = take(account).unwrap_err();
                assert!(refusal.reason == Reason::Overloaded && refusal.message.contains(words), "{refusal:?}");
            }
            held.pop();
            assert!(take(member).is_err() && take(management).is_ok());
        }
    }
}
