//! Decodes the replies that only a consumer gets. Memory grows only with the bytes that were read.

use std::ops::Range;

use bascule_egress::Address;

use crate::kafka::reply::{self, Api, Reader};

/// Version 10 is the first that returns zstd.
pub(super) const FETCH: Api<Fetched> = Api { name: "Fetch", key: 1, versions: 4..=10, decode: fetched };
pub(super) const LIST_OFFSETS: Api<Vec<Offset>> = Api { name: "ListOffsets", key: 2, versions: 2..=5, decode: listed };
pub(super) const OFFSET_COMMIT: Api<GroupOffsets> =
    Api { name: "OffsetCommit", key: 8, versions: 3..=7, decode: commit_results };
pub(super) const OFFSET_FETCH: Api<GroupOffsets> =
    Api { name: "OffsetFetch", key: 9, versions: 3..=5, decode: committed };
pub(super) const FIND_COORDINATOR: Api<Coordinator> =
    Api { name: "FindCoordinator", key: 10, versions: 1..=2, decode: coordinator };

/// The reply to Fetch.
#[derive(Debug, Default)]
pub(super) struct Fetched {
    /// The pause that a quota demands before the next request.
    pub(super) throttle_ms: u64,
    pub(super) error_code: i16,
    pub(super) partitions: Vec<FetchedPartition>,
}

#[derive(Debug, Default)]
pub(super) struct FetchedPartition {
    pub(super) partition: usize,
    pub(super) error_code: i16,
    /// The first offset of the oldest open transaction, or else the partition's end.
    pub(super) end: i64,
    /// The end of the partition, including open transactions.
    pub(super) high_watermark: i64,
    pub(super) aborted: Vec<Aborted>,
    /// Where its batches are in the reply. The last may be cut off.
    pub(super) batches: Range<usize>,
}

/// A transaction whose records must not be read. It ends with the next marker of its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Aborted {
    pub(super) first_offset: i64,
    pub(super) producer: i64,
}

/// A reply may end within the batches of a partition, because the connection reads only so much.
fn fetched(reply: &mut Reader<'_>, version: i16) -> Option<Fetched> {
    let size = reply.0.len();
    let mut found = Fetched { throttle_ms: u64::try_from(reply.int32()?).unwrap_or(0), ..Fetched::default() };
    if version >= 7 {
        let (error_code, _session) = (reply.int16()?, reply.int32()?);
        found.error_code = error_code;
    }
    let mut is_cut = false;
    let whole = each_partition(reply, |reply, partition| {
        let (error_code, high_watermark, end) = (reply.int16()?, reply.int64()?, reply.int64()?);
        let _beginning = reply.take(if version >= 5 { 8 } else { 0 })?;
        let mut aborted = Vec::new();
        reply.each(|transaction| {
            let (producer, first_offset) = (transaction.int64()?, transaction.int64()?);
            aborted.push(Aborted { first_offset, producer });
            Some(())
        })?;
        aborted.sort_unstable();
        let length = usize::try_from(reply.int32()?).unwrap_or(0);
        let start = size - reply.0.len();
        is_cut = length > reply.0.len();
        let batches = start..start + reply.take(length.min(reply.0.len()))?.len();
        found.partitions.push(FetchedPartition { partition, error_code, end, high_watermark, aborted, batches });
        Some(())
    });
    (whole.is_some() || is_cut).then_some(found)
}

/// What a broker says about the offset of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Offset {
    pub(super) partition: usize,
    pub(super) error_code: i16,
    /// Negative if the partition has no such offset.
    pub(super) offset: i64,
}

fn listed(reply: &mut Reader<'_>, version: i16) -> Option<Vec<Offset>> {
    let (_throttle_ms, mut offsets) = (reply.int32()?, Vec::new());
    each_partition(reply, |reply, partition| {
        let (error_code, _time, offset) = (reply.int16()?, reply.int64()?, reply.int64()?);
        let _epoch = reply.take(if version >= 4 { 4 } else { 0 })?;
        (error_code != 0 || offset >= 0).then(|| offsets.push(Offset { partition, error_code, offset }))
    })?;
    Some(offsets)
}

/// The reply of a group's coordinator.
#[derive(Debug)]
pub(super) struct GroupOffsets {
    /// The error of the group, or else the first of a partition.
    pub(super) error_code: i16,
    pub(super) offsets: Vec<Offset>,
}

impl GroupOffsets {
    fn new(error_code: i16, offsets: Vec<Offset>) -> Self {
        let mut codes = [error_code].into_iter().chain(offsets.iter().map(|found| found.error_code));
        Self { error_code: codes.find(|code| *code != 0).unwrap_or(0), offsets }
    }
}

fn committed(reply: &mut Reader<'_>, version: i16) -> Option<GroupOffsets> {
    let (_throttle_ms, mut offsets) = (reply.int32()?, Vec::new());
    each_partition(reply, |reply, partition| {
        let (offset, _epoch, _note) = (reply.int64()?, reply.take(if version >= 5 { 4 } else { 0 })?, reply.string()?);
        offsets.push(Offset { partition, error_code: reply.int16()?, offset });
        Some(())
    })?;
    Some(GroupOffsets::new(reply.int16()?, offsets))
}

fn commit_results(reply: &mut Reader<'_>, _: i16) -> Option<GroupOffsets> {
    let (_throttle_ms, mut offsets) = (reply.int32()?, Vec::new());
    each_partition(reply, |reply, partition| {
        offsets.push(Offset { partition, error_code: reply.int16()?, offset: -1 });
        Some(())
    })?;
    Some(GroupOffsets::new(0, offsets))
}

/// The broker that keeps a group's offsets, or an error code.
pub(super) type Coordinator = Result<Address, i16>;

fn coordinator(reply: &mut Reader<'_>, _: i16) -> Option<Coordinator> {
    let (_throttle_ms, error_code, _text) = (reply.int32()?, reply.int16()?, reply.string()?);
    let (_id, host, port) = (reply.int32()?, reply.string()?, reply.int32()?);
    if error_code == 0 { reply::address(host, port).map(Ok) } else { Some(Err(error_code)) }
}

/// Reads a list of at most one topic, and calls `rest` after the number of each of its partitions.
fn each_partition<'a>(
    reply: &mut Reader<'a>,
    mut rest: impl FnMut(&mut Reader<'a>, usize) -> Option<()>,
) -> Option<()> {
    if reply.int32().filter(|topics| (0..=1).contains(topics))? == 0 {
        return Some(());
    }
    let _name = reply.string()?;
    reply.each(|reply| {
        let partition = usize::try_from(reply.int32()?).ok()?;
        rest(reply, partition)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::reply::tests::{bytes, check_damage, check_mutations};

    #[test]
    fn damaged_replies_never_decode_to_more_than_their_size() {
        let items: fn(&GroupOffsets) -> usize = |found| found.offsets.capacity();
        check_damage(&LIST_OFFSETS, 2, &bytes("4:0 4:1 t 4:1 4:3 2:0 8:-1 8:7"), Vec::capacity);
        check_damage(&LIST_OFFSETS, 5, &bytes("4:0 4:1 t 4:2 4:3 2:0 8:-1 8:7 4:0 4:4 2:6 8:-1 8:-1 4:0"), Vec::len);
        check_damage(&OFFSET_FETCH, 3, &bytes("4:0 4:1 t 4:1 4:3 8:7 2:-1 2:0 2:0"), items);
        check_damage(&OFFSET_FETCH, 5, &bytes("4:0 4:1 t 4:1 4:3 8:7 4:-1 note 2:0 2:0"), items);
        check_damage(&OFFSET_COMMIT, 7, &bytes("4:0 4:1 t 4:2 4:3 2:0 4:4 2:25"), items);
        check_damage(&FIND_COORDINATOR, 2, &bytes("4:0 2:0 2:-1 4:1 b 4:9092"), |found| found.iter().len());
        let valid =
            bytes("4:0 2:0 4:0 4:1 t 4:2 4:0 2:0 8:9 8:8 8:0 4:1 8:5 8:2 4:8 8:0 4:1 2:6 8:0 8:0 8:0 4:-1 4:-1");
        check_mutations(&FETCH, 10, &valid, |found| {
            found.partitions.iter().map(|it| it.aborted.capacity() + it.batches.len()).sum()
        });
    }

    #[test]
    fn a_fetch_may_be_cut_only_within_batches() {
        for (version, words, expected) in [
            (4, "4:0 4:1 t 4:1 4:3 2:0 8:9 8:8 4:-1 4:4 4:0", Some("3:8:0:45..49")),
            (5, "4:0 4:1 t 4:1 4:3 2:0 8:9 8:8 8:0 4:1 8:5 8:2 4:-1", Some("3:8:1:69..69")),
            (10, "4:0 2:0 4:0 4:1 t 4:2 4:3 2:0 8:9 8:8 8:0 4:0 4:999 4:0", Some("3:8:0:59..63")),
            (10, "4:0 2:0 4:0 4:1 t 4:2 4:3 2:0 8:9 8:8 8:0 4:0 4:4 4:0", None),
            (10, "4:0 2:0 4:0 4:1 t 4:1 4:3 2:0 8:9 8:8 8:0 4:2 8:5 8:2", None),
            (10, "4:500 2:0 4:0 4:0", Some("")),
            (10, "4:0 2:0 4:0 4:2 t 4:0 u 4:0", None),
        ] {
            let shown =
                |it: &FetchedPartition| format!("{}:{}:{}:{:?}", it.partition, it.end, it.aborted.len(), it.batches);
            let found = fetched(&mut Reader(&bytes(words)), version);
            let found = found.map(|found| found.partitions.iter().map(shown).collect::<String>());
            assert_eq!(found.as_deref(), expected, "{words}");
        }
    }

    #[test]
    fn the_error_of_any_partition_is_the_error_of_the_group() {
        for (api, words, expected) in [
            (&OFFSET_COMMIT, "4:0 4:1 t 4:2 4:3 2:0 4:4 2:25", 25),
            (&OFFSET_FETCH, "4:0 4:0 2:16", 16),
            (&OFFSET_FETCH, "4:0 4:1 t 4:1 4:3 8:-1 2:-1 2:29 2:0", 29),
        ] {
            assert_eq!((api.decode)(&mut Reader(&bytes(words)), 3).unwrap().error_code, expected);
        }
    }
}
