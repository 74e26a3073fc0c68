//! Tests the counts of stored bytes against the rows themselves, and the shares of the tokens.

use std::collections::BTreeMap;

use bytes::Bytes;

use bascule_model::time::Millis;

use super::{append, entry, event, run};
use crate::codec::shard::{Append, CountUsage, Entry, Event, Expire, Item, Kind, Token, TokenShare, Tombstone};
use crate::key::Range;
use crate::overlay::InMemory;
use crate::ports::tables::Read as _;
use crate::shard::reply::Reply;
use crate::shard::{put_attempts, read, rows, usage, with_pages};
use crate::table_ids::Table;

/// Takes one step, and returns whether more are needed.
fn count(rows: &mut InMemory, time_ms: u64) -> bool {
    run(rows, 7, &entry(time_ms, [Kind::CountUsage(CountUsage {})])).replies == [Reply::Measured { more: true }]
}

fn assert_exact(stored: &InMemory) {
    let mut expected = BTreeMap::new();
    for table in [Table::Events, Table::Messages, Table::DeadLetters] {
        for (key, row) in with_pages::scan(stored, &Range::all(table, []), usize::MAX).unwrap() {
            let (uid, bytes) = usage::owner_and_bytes(&key, &row).unwrap();
            *expected.entry(uid).or_default() += bytes as u64;
        }
    }
    let is_live = |(uid, bytes): &(u64, u64)| *bytes > 0 && stored.get(&rows::tombstone(*uid)).unwrap().is_none();
    let counted = usage::stored_bytes(stored).unwrap().into_iter().map(|(uid, bytes)| (uid.0, bytes));
    assert_eq!(Vec::from_iter(counted.filter(is_live)), Vec::from_iter(expected.into_iter().filter(is_live)));
}

/// Applies a history, and begins to count after the entry at `start`.
pub(super) fn assert_tracked_from(entries: &[Entry], start: usize) {
    let mut rows = InMemory::default();
    for (number, entry) in entries.iter().enumerate() {
        run(&mut rows, 7, entry);
        while number == start && count(&mut rows, 0) {}
        if number >= start {
            assert_exact(&rows);
        }
    }
}

#[test]
fn rows_that_come_and_go_during_the_count_are_counted_once() {
    let (mut rows, mut steps) = (InMemory::default(), 0);
    let large = || Event { frame: vec![0; 20_000].into(), ..event(1, 1, &[10], &[(20, 50), (21, 50), (22, 51)]) };
    let many_targets = Vec::from_iter((100..1_300).map(|target| (target, 50)));
    run(&mut rows, 7, &entry(1, [append((0..600).map(|_| large()).chain([event(2, 1, &[], &many_targets)]))]));
    assert!(usage::stored_bytes(&rows).unwrap().is_empty() && !usage::is_counted(&rows).unwrap());
    while count(&mut rows, 1) {
        steps += 1;
        let items = [steps, 600 - steps].map(|sequence| Item { sequence, target: 20 }).into();
        run(&mut rows, 7, &entry(1, [append([large()]), Kind::Expire(Expire { uid: 50, kept_ms: 0, items })]));
    }
    assert!(steps > 3 && usage::is_counted(&rows).unwrap(), "{steps}");
    assert_exact(&rows);
}

#[test]
fn a_token_that_expires_before_all_earlier_ones_is_still_deleted_in_time() {
    let mut rows = InMemory::default();
    let mut put = |time_ms: u64, number: u8, kept_ms: u64| {
        let (mac, share) =
            (Bytes::from(vec![number; 16]), Some(TokenShare { account: 1, accounts: 1, capacity: 99, is_own: false }));
        let token =
            Token { bus: 1, content: mac.clone(), event_id: mac.clone(), mac, kept_ms, share, ..Token::default() };
        run(&mut rows, 7, &entry(time_ms, [Kind::Append(Append { token: Some(token), ..Append::default() })]));
        rows.rows().filter(|(key, _)| key.table == Table::Tokens).count()
    };
    let counts = [(1_000, 1, 9_000), (1_001, 2, 900), (1_002, 3, 10), (1_012, 4, 9_000), (1_901, 5, 9_000)];
    assert_eq!(counts.map(|(time_ms, number, kept_ms)| put(time_ms, number, kept_ms)), [1, 2, 3, 3, 3]);
}

#[test]
fn an_account_gets_only_its_share_of_the_tokens_on_any_bus() {
    let mut rows = InMemory::default();
    let put = |account: u64, number: u8| {
        let (mac, share) = (
            Bytes::from(vec![number; 16]),
            Some(TokenShare { account, accounts: 2, capacity: 8, is_own: number > 10 }),
        );
        let (bus, content, event_id) = (100 * account + u64::from(number), mac.clone(), mac.clone());
        let token = Token { bus, mac, content, event_id, kept_ms: 100, share, ..Token::default() };
        Kind::Append(Append { token: Some(token), ..Append::default() })
    };
    for (account, numbers, expected) in [(1, 1..10, 6), (0, 1..10, 2), (1, 11..20, 6), (0, 11..20, 2)] {
        let replies = run(&mut rows, 7, &entry(1_000, numbers.map(|number| put(account, number)))).replies;
        assert_eq!(replies.iter().filter(|reply| **reply != Reply::TokensFull).count(), expected);
    }
    assert_eq!(run(&mut rows, 7, &entry(1_000, [put(1, 1)])).replies, [Reply::Repeated([1; 16])]);
    assert_eq!(read::meta(&rows).unwrap().tokens, 0, "the tokens of schedules keep all their room");
    assert_eq!(Vec::from_iter(usage::tokens(&rows).unwrap().into_values()), [4, 12]);

    assert_eq!([1_000, 70_000].map(|now| put_attempts::has_expired(&rows, Millis(now)).unwrap()), [false, true]);
    run(&mut rows, 7, &entry(70_000, [Kind::ExpireTokens(Default::default())]));
    assert!(rows.rows().all(|(key, _)| key.table == Table::Meta));
}

#[test]
fn a_group_that_counts_usage_stores_no_outcomes() {
    for (counts_usage, expected) in [(false, 1), (true, 0)] {
        let mut rows = InMemory::default();
        while counts_usage && count(&mut rows, 1) {}
        run(&mut rows, 7, &entry(1, [Kind::Tombstone(Tombstone { uid: 50 }), append([event(1, 1, &[], &[(20, 50)])])]));
        assert_eq!(rows.rows().filter(|(key, _)| key.table == Table::Outcomes).count(), expected);
        assert_eq!(read::counts(&rows, bascule_model::uid::Uid(20)).unwrap().cancelled, 1);
    }
}
