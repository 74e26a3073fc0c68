//! Limits the streams and calls of a node, and gives each account a share of them.

use std::time::Duration;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Exhausted, Lease, Pool};
use bascule_permissions::operation::Operation;

use crate::limits::{
    NODE_LIMIT_PUT_STREAMS, NODE_LIMIT_RECEIVES, NODE_LIMIT_SUBSCRIPTIONS, NODE_LIMIT_TAILS, STREAM_RETRY_MS,
};
use crate::stack::stream_slots::full;
use crate::stack::{Authenticated, Authorized, Stack};

/// The slots of one kind.
#[derive(Debug)]
struct Slots {
    name: &'static str,
    limit: usize,
    pool: Pool,
}

/// All slots of a node.
pub(super) struct AccountSlots {
    calls: Slots,
    receives: Slots,
    put_streams: Slots,
    event_tails: Slots,
    audit_tails: Slots,
    /// Also for any other stream.
    subscriptions: Slots,
}

impl AccountSlots {
    pub(super) fn new(calls_limit: usize) -> Self {
        let pool = |name, limit| Slots { name, limit, pool: Pool::new(limit as u64) };
        Self {
            calls: pool("calls in progress", calls_limit),
            receives: pool("receives", NODE_LIMIT_RECEIVES),
            put_streams: pool("put streams", NODE_LIMIT_PUT_STREAMS),
            event_tails: pool("event tails", NODE_LIMIT_TAILS),
            audit_tails: pool("audit tails", NODE_LIMIT_TAILS),
            subscriptions: pool("subscriptions", NODE_LIMIT_SUBSCRIPTIONS),
        }
    }

    fn take(&self, operation: Operation, account: AccountId, accounts: Accounts) -> Result<Lease, Refusal> {
        let pool = match operation {
            Operation::ReceiveMessage => &self.receives,
            Operation::StreamEvents => &self.put_streams,
            Operation::TailEvents => &self.event_tails,
            Operation::TailAuditRecords => &self.audit_tails,
            _ => &self.subscriptions,
        };
        pool.take(account, accounts)
    }
}

impl Slots {
    fn take(&self, account: AccountId, accounts: Accounts) -> Result<Lease, Refusal> {
        let (whose, max, why) = match self.pool.take(account, 1, accounts) {
            Ok(lease) => return Ok(lease),
            Err(Exhausted::Capacity) => ("one node", self.limit, ""),
            Err(Exhausted::Share { held }) => {
                ("one account on a node", held as usize, ", because the rest is kept for other accounts")
            }
        };
        let mut refusal = full(Reason::Overloaded, &format!("{} of {whose}", self.name), max);
        refusal.message.extend([why, "; end some, or use another node"]);
        Err(refusal.with_retry_after(Duration::from_millis(STREAM_RETRY_MS)))
    }
}

impl Stack {
    /// Refuses a call on a connection that is beyond its account's share.
    pub(super) fn check_connection(&self, authenticated: &Authenticated) -> Result<(), Refusal> {
        let view = self.authority.view();
        let account = || authenticated.principal().account(&view.iam);
        let taken = authenticated.call().client().share.take(account, view.sharing_accounts());
        taken.inspect_err(|_| self.authority.note_caller(authenticated))
    }

    /// Takes a slot for the caller's account. It needs a permit, so that unauthorized callers cannot use up slots.
    pub(super) fn account_slot(&self, operation: Operation, permit: &Authorized) -> Result<Lease, Refusal> {
        self.account_slots.take(operation, permit.caller_account(), self.authority.view().sharing_accounts())
    }

    /// Takes one of `limits.calls` for the caller's account, unless there is no other account.
    pub(super) fn call_slot(&self, permit: &Authorized) -> Result<Option<Lease>, Refusal> {
        let accounts = Some(self.authority.view().sharing_accounts()).filter(|accounts| accounts.count > 1);
        accounts.map(|accounts| self.account_slots.calls.take(permit.caller_account(), accounts)).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_slot_is_limited_shared_and_released() {
        let (slots, mut held) = (AccountSlots::new(1), Vec::new());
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

    #[test]
    fn an_account_gets_only_its_share_of_the_calls() {
        let [management, member] = [0, 1].map(|number| AccountId::from_number(number).unwrap());
        let (slots, accounts) = (AccountSlots::new(40), Accounts { count: 2, management });
        let take_all = |account| Vec::from_iter(std::iter::from_fn(|| slots.calls.take(account, accounts).ok()));
        let held = take_all(member);
        let refusal = slots.calls.take(member, accounts).unwrap_err();
        assert!(refusal.message.contains("calls in progress of one account"), "{refusal:?}");
        assert_eq!((held.len(), take_all(management).len()), (30, 10));
    }
}
