//! Says among how many accounts the capacities of deliveries are divided.

use bascule_model::shares::Accounts;
use bascule_view::View;

use crate::limits::SHARING_LIMIT_ACCOUNTS;

/// Returns the accounts, but counts so few that a reserved part holds a batch or a large event.
pub(crate) fn accounts(view: &View) -> Accounts {
    let all = view.sharing_accounts();
    Accounts { count: all.count.min(SHARING_LIMIT_ACCOUNTS), ..all }
}

#[cfg(test)]
pub(crate) mod tests {
    use bascule_keyring::secret::KeyId;
    use bascule_model::name::AccountId;
    use bascule_model::uid::{ControlIndex, Uid};
    use bascule_statemachine::codec::control::rows::{AccountRow, BusRow, MetaRow, RuleRow, TargetRow};
    use bascule_statemachine::codec::control::{Rule, Target};
    use bascule_statemachine::control::state::State;

    use super::*;

    /// A cluster of `accounts`. Account 1 has `busy` rules and account 2 has one, each with a target. Their buses have
    /// the accounts' numbers as uids. Returns the targets too, that of account 2 last.
    pub(crate) fn busy_and_quiet(accounts: u64, busy: usize) -> (View, Vec<Uid>) {
        let (partition, region) = ("aws".to_owned(), "us-east-1".to_owned());
        let cluster =
            Some(MetaRow { cluster_id: vec![1; 16].into(), partition, region, level: 3, ..MetaRow::default() });
        let mut state = State { cluster, ..State::default() };
        state.accounts.extend(
            (0..accounts).map(|number| {
                (AccountId::from_number(number).unwrap(), AccountRow { number, ..AccountRow::default() })
            }),
        );
        for uid in [1, 2] {
            let (name, key_id) = ("b".to_owned(), KeyId::from_random([1; 12]).as_bytes().to_vec().into());
            state.buses.insert(Uid(uid), BusRow { uid, account: uid, name, key_id, ..BusRow::default() });
        }
        for (uid, account) in (10..).step_by(2).zip(std::iter::repeat_n(1, busy).chain([2])) {
            let rule = Some(Rule { name: format!("r{uid}"), ..Rule::default() });
            state.rules.insert(Uid(uid), RuleRow { uid, bus_uid: account, account, rule, ..RuleRow::default() });
            let arn = format!("arn:aws:sqs:us-east-1:{account:012}:q");
            let target = Some(Target { id: "t".to_owned(), arn, retry_age_s: 60, ..Target::default() });
            state
                .targets
                .insert(Uid(uid + 1), TargetRow { uid: uid + 1, rule_uid: uid, target, ..TargetRow::default() });
        }
        let targets = state.targets.keys().copied().collect();
        (View::of(ControlIndex(1), state), targets)
    }
}
