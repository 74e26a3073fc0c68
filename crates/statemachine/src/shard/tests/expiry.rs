//! Tests that tokens and attempts take no more rows than their windows need.

use bytes::Bytes;

use super::{entry, event, run};
use crate::codec::Blank;
use crate::codec::shard::{Append, EventGuard, Guards, Kind, Token, TokenShare};
use crate::key::Range;
use crate::overlay::InMemory;
use crate::ports::tables::Read as _;
use crate::table_ids::Table;

const WINDOW_SECONDS: u64 = 300;

fn put(number: u64) -> Kind {
    let name = Bytes::from([number.to_le_bytes(); 2].concat());
    let share = Some(TokenShare { account: 1, accounts: 1, capacity: 10_000, is_own: false });
    let token = Token {
        bus: 1,
        mac: name.clone(),
        content: name.clone(),
        event_id: name.clone(),
        kept_ms: WINDOW_SECONDS * 1_000,
        share,
        ..Token::default()
    };
    let guards = Some(Guards {
        events: vec![EventGuard { position: 0, token: Some(token.into()), skip: Vec::new() }],
        attempt: name,
    });
    Kind::Append(Append {
        events: vec![event(1, 1, &[10], &[])],
        token: None,
        origin: None,
        guards,
        defers_index: false,
    })
}

#[test]
fn rows_level_off_over_three_windows_and_go_when_puts_end() {
    let (mut rows, mut counts) = (InMemory::default(), Vec::new());
    for second in 1..=4 * WINDOW_SECONDS {
        let put = (second <= 3 * WINDOW_SECONDS).then(|| put(second));
        run(&mut rows, 1, &entry(second * 1_000, put.into_iter().chain([Kind::ExpireTokens(Blank {})])));
        if second % WINDOW_SECONDS == 0 {
            let count = |table| rows.scan(&Range::all(table, []), 10_000).unwrap().len();
            counts.push([Table::Tokens, Table::TokenAges, Table::PutAttempts].map(count));
        }
    }
    let level = [300, 300, 121];
    assert_eq!(counts, [level, level, level, [0; 3]]);
}
