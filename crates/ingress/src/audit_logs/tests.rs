//! Tests look-ups and tails over logs in memory, through the peer encoding.

use std::collections::BTreeMap;
use std::future::{pending, ready};

use parking_lot::Mutex;

use bascule_audit::reader::{LogReader, ReadFuture, StoredRecord};
use bascule_model::time::Millis;

use super::follow::Follower;
use super::*;

const LOGS: &[Log] = &[Log::Management];

/// Records are numbers. A look-up examines two records, and those that 4 divides never match.
#[derive(Clone, Default)]
struct MemoryLog {
    first: u64,
    numbers: Vec<u8>,
    record_bytes: usize,
    hangs: bool,
}

impl MemoryLog {
    fn records(&self) -> Vec<StoredRecord> {
        let key = |number| SortKey { time: Millis(u64::from(number) / 3), id: [number; 16] };
        let record = |(index, number)| StoredRecord { index, key: key(number), json: vec![0; self.record_bytes] };
        (0..).zip(self.numbers.clone()).map(record).collect()
    }
}

impl LogReader for MemoryLog {
    fn head(&self, _: Log) -> LogHead {
        LogHead { first: self.first, oldest: None, size: self.numbers.len() as u64, root: [0; 32], gaps: Vec::new() }
    }

    fn wait_for_more(&self, _: Log, _: u64) -> PortFuture<'_, ()> {
        Box::pin(pending())
    }

    fn lookup(&self, _: Log, _: Filter, before: Option<SortKey>, limit: usize) -> ReadFuture<'_, Page> {
        let older = |record: &StoredRecord| before.is_none_or(|before| record.key < before);
        let mut records: Vec<_> = self.records().into_iter().rev().filter(older).take(limit.min(2)).collect();
        let next = records.get(limit.min(2) - 1).map(|last| last.key);
        records.retain(|record| !record.key.id[0].is_multiple_of(4));
        Box::pin(ready(Ok(Page { records, next, damage: None })))
    }

    fn read(&self, _: Log, _: Filter, from: u64, _: usize) -> ReadFuture<'_, Batch> {
        let size = self.numbers.len() as u64;
        if from > size {
            return Box::pin(ready(Err(ReadError::PastEnd { size })));
        }
        let batch = Batch { records: vec![self.records().remove(from as usize)], next: from + 1 };
        Box::pin(ready(if from < self.first { Err(ReadError::Expired { first: self.first }) } else { Ok(batch) }))
    }

    fn tree_at(&self, _: Log, size: u64) -> ReadFuture<'_, Tree> {
        Box::pin(ready(Err(ReadError::PastEnd { size })))
    }
}

#[derive(Default)]
struct Cluster(Mutex<BTreeMap<NodeId, MemoryLog>>);

impl Cluster {
    fn of(logs: &[&[u8]]) -> (Arc<Self>, Arc<AuditLogs>) {
        let cluster = Arc::new(Self::default());
        for (node, numbers) in (1..).zip(logs) {
            cluster.change(node, |log| log.numbers = numbers.to_vec());
        }
        (cluster.clone(), AuditLogs::new(cluster.clone(), cluster))
    }

    fn change(&self, node: u64, change: impl FnOnce(&mut MemoryLog)) {
        change(self.0.lock().entry(NodeId(node)).or_default());
    }
}

impl AuditNodes for Cluster {
    fn members(&self) -> Vec<NodeId> {
        self.0.lock().keys().copied().collect()
    }

    fn call(&self, node: NodeId, request: AuditLogRequest) -> PortFuture<'_, Result<AuditLogAnswer, String>> {
        let log = self.0.lock()[&node].clone();
        Box::pin(async move { if log.hangs { pending().await } else { Ok(answer(&log, request).await) } })
    }
}

impl Spawn for Cluster {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

#[tokio::test(start_paused = true)]
async fn pages_have_each_record_once_for_every_placement_on_two_nodes() {
    for placement in 0..1_u32 << 12 {
        let on = |shift: u8| (0..6).filter(|number| placement & (1 << (number + shift)) != 0).collect::<Vec<u8>>();
        let (_, logs) = Cluster::of(&[&on(0), &on(6)]);
        let limit = 1 + placement as usize % 3;
        let (mut found, mut before) = (Vec::new(), None);
        loop {
            let page = logs.lookup(LOGS, &Filter::default(), before, limit).await;
            assert!(page.records.len() <= limit && page.gaps.is_empty());
            found.extend(page.records.iter().map(|record| (record.key.id[0], record.nodes.len())));
            before = page.next;
            if before.is_none() {
                break;
            }
        }
        let copies = |number| (number, usize::from(on(0).contains(&number)) + usize::from(on(6).contains(&number)));
        let expected: Vec<_> = [5, 3, 2, 1].map(copies).into_iter().filter(|(_, copies)| *copies > 0).collect();
        assert_eq!(found, expected, "{placement:012b}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_page_names_a_silent_node_and_ends_at_its_size_limit() {
    let (cluster, logs) = Cluster::of(&[&[1], &[2], &[3]]);
    cluster.change(2, |log| log.record_bytes = 2 * 1024 * 1024);
    cluster.change(3, |log| log.hangs = true);
    let page = logs.lookup(&Log::ALL, &Filter::default(), None, 10).await;
    assert_eq!((page.records.len(), page.next.map(|key| key.id[0])), (1, Some(2)));
    assert!(matches!(&page.gaps[..], [gap] if gap.node_id == 3 && gap.reason.contains("within 5 s")));
}

#[tokio::test(start_paused = true)]
async fn an_altered_copy_does_not_hide_the_others() {
    let (cluster, logs) = Cluster::of(&[&[1], &[1], &[1]]);
    cluster.change(1, |log| log.record_bytes = 1);
    let page = logs.lookup(LOGS, &Filter::default(), None, 1).await;
    let nodes: Vec<_> = page.records.into_iter().map(|record| record.nodes).collect();
    assert_eq!(nodes, [vec![NodeId(1)], vec![NodeId(2), NodeId(3)]]);
}

/// Returns the records and the reported nodes of the next 30 seconds.
async fn follow(follower: &mut Follower) -> (Vec<u8>, Vec<u64>) {
    let (mut numbers, mut nodes) = (Vec::new(), Vec::new());
    let end = tokio::time::Instant::now() + Duration::from_secs(30);
    while let Ok(page) = tokio::time::timeout_at(end, follower.next()).await {
        numbers.extend(page.records.iter().map(|record| record.key.id[0]));
        nodes.extend(page.gaps.iter().map(|gap| gap.node_id));
    }
    (numbers, nodes)
}

#[tokio::test(start_paused = true)]
async fn a_tail_continues_through_outages_joins_expiry_and_replaced_logs() {
    let (cluster, logs) = Cluster::of(&[&[1], &[1]]);
    let mut follower = Follower::open(&logs, LOGS, Filter::default());
    assert_eq!(follow(&mut follower).await, (vec![], vec![]));
    cluster.change(1, |log| log.numbers.push(2));
    cluster.change(2, |log| (log.numbers, log.hangs) = (vec![1, 2, 3], true));
    assert_eq!(follow(&mut follower).await, (vec![2], vec![2]));
    cluster.change(2, |log| log.hangs = false);
    assert_eq!(follow(&mut follower).await, (vec![3], vec![]));
    cluster.change(3, |log| log.numbers = vec![3, 4]);
    assert_eq!(follow(&mut follower).await, (vec![4], vec![]));
    cluster.change(1, |log| (log.numbers, log.first) = (vec![1, 2, 5, 6], 3));
    assert_eq!(follow(&mut follower).await, (vec![6], vec![1]));
    cluster.change(2, |log| log.numbers = vec![7]);
    assert_eq!(follow(&mut follower).await, (vec![7], vec![2]));
}
