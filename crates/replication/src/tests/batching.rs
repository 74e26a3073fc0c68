//! Tests which calls share a log entry.

use futures_util::future::join_all;

use bascule_statemachine::codec::shard::{Checkpoint, Command, Kind};

use super::slow_disk::{leader_with_group, put};
use super::*;

#[tokio::test(start_paused = true)]
async fn a_checkpoint_shares_the_entry_of_puts_unless_it_is_for_another_term() {
    let (handle, group) = leader_with_group(&Arc::new(MemoryLog::default())).await;
    let term = group.term().unwrap();
    let call = |only_in_term: Option<u64>| {
        let kind = if only_in_term.is_some() { Kind::Checkpoint(Checkpoint::default()) } else { put() };
        handle.propose(only_in_term, vec![Command { kind: Some(kind) }])
    };
    for (terms, expected_entries) in [
        ([None, Some(term), None], 1),
        ([Some(term), None, Some(term)], 1),
        ([None, Some(term + 1), None], 2),
        ([Some(term + 1), None, Some(term)], 1),
    ] {
        let last_index = async || group.read_index().await.unwrap();
        let before = last_index().await;
        for (asked, result) in terms.iter().zip(join_all(terms.map(call)).await) {
            let is_refused = matches!(result, Err(ProposeError::NotLeading { .. }));
            assert_eq!((result.is_ok(), is_refused), (*asked != Some(term + 1), *asked == Some(term + 1)), "{terms:?}");
        }
        assert_eq!(last_index().await - before, expected_entries, "{terms:?}");
    }
}
