//! Tests that messages move into and out of a dead-letter queue without being lost or doubled.

use bytes::Bytes;

use super::{append, entry, event, run};
use crate::codec::shard::{Kind, NewMessage, Receipt, Receive, Redrive, SendMessages, Tombstone};
use crate::key::Range;
use crate::overlay::InMemory;
use crate::ports::tables::Read;
use crate::shard::reply::{LeasedMessage, Reply};
use crate::table_ids::Table;

fn apply(rows: &mut InMemory, kind: Kind) -> Reply {
    run(rows, 1, &entry(1, [kind])).replies.remove(0)
}

fn receive(rows: &mut InMemory, queue: u64, redrive: Option<Redrive>) -> Vec<LeasedMessage> {
    match apply(rows, Kind::Receive(Receive { queue, limit: 10, visibility_ms: 0, redrive, fifo: None, wait_ms: 0 })) {
        Reply::Received(received) => received,
        other => panic!("{other:?}"),
    }
}

#[test]
fn earlier_receives_add_up_along_dead_letter_queues() {
    for (keeps_count, expected) in [(true, 4), (false, 0)] {
        let mut rows = InMemory::default();
        apply(&mut rows, append([event(1, 5, &[], &[(31, 50)])]));
        for queue in [50, 51] {
            let redrive = Redrive { queue: queue + 1, after: 2, source: "arn".to_owned(), keeps_count };
            assert_eq!([(); 3].map(|()| receive(&mut rows, queue, Some(redrive.clone())).len()), [1, 1, 0]);
        }
        let message = receive(&mut rows, 52, None).remove(0).message;
        assert_eq!((message.receive_count(), message.earlier_receive_count()), (1, expected));
    }
}

#[test]
fn a_message_is_replaced_once_and_only_with_its_latest_receipt() {
    let mut rows = InMemory::default();
    apply(&mut rows, append([event(1, 5, &[], &[(31, 50)])]));
    apply(&mut rows, Kind::Tombstone(Tombstone { uid: 52 }));
    let [stale, latest]: [Receipt; 2] = [(); 2].map(|()| receive(&mut rows, 50, None)[0].receipt);
    for (receipt, queue, expected) in
        [(stale, 51, [1, 0]), (latest, 52, [1, 0]), (latest, 51, [0, 1]), (latest, 51, [0, 1])]
    {
        let message = NewMessage { id: Bytes::from_static(&[1; 16]), replaces: Some(receipt), ..NewMessage::default() };
        apply(&mut rows, Kind::SendMessages(SendMessages { queue, messages: vec![message] }));
        for table in [Table::Messages, Table::Visible] {
            let counts = [50, 51].map(|queue| rows.scan(&Range::all(table, [queue]), 9).unwrap().len());
            assert_eq!(counts, expected, "{receipt:?} to {queue}");
        }
    }
}
