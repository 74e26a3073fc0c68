//! Tests the decoders with valid, cut and damaged replies.

use super::*;

/// Encodes words: `2:7` is the number 7 in two bytes, and any other word is a string.
pub(crate) fn bytes(words: &str) -> Vec<u8> {
    let encode = |word: &str| match word.split_once(':').and_then(|(size, n)| size.parse::<usize>().ok().zip(Some(n))) {
        Some((size, number)) => number.parse::<i64>().unwrap().to_be_bytes()[8 - size..].to_vec(),
        None => [&u16::try_from(word.len()).unwrap().to_be_bytes()[..], word.as_bytes()].concat(),
    };
    words.split_whitespace().flat_map(encode).collect()
}

/// A reply of version 4 with one broker, and these partitions.
fn metadata_with(host: &str, port: i32, partitions: &[(i32, i32)]) -> Vec<u8> {
    let each = partitions.iter().map(|(index, leader)| format!("2:0 4:{index} 4:{leader} 4:1 4:1 4:0"));
    let (count, each) = (partitions.len(), each.collect::<Vec<_>>().join(" "));
    bytes(&format!("4:0 4:1 4:1 {host} 4:{port} 2:-1 cluster 4:1 4:1 2:0 topic 1:0 4:{count} {each}"))
}

/// The metadata of a topic whose partitions have these leaders. The broker 0 is `b0:1`.
pub(in crate::kafka) fn metadata_of(leaders: &[i32]) -> Metadata {
    let brokers = leaders.iter().map(|id| (*id, Address { host: format!("b{id}"), port: 1 })).collect();
    Metadata { leaders: leaders.to_vec(), brokers, ..Metadata::default() }
}

/// Random numbers that are the same in every run.
pub(crate) struct Dice(u64);

impl Default for Dice {
    fn default() -> Self {
        Self(0x9e37_79b9_7f4a_7c15)
    }
}

impl Dice {
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % limit
    }

    /// Overwrites a few places, mostly with numbers that make bad lengths.
    pub(crate) fn damage(&mut self, bytes: &mut [u8]) {
        for _ in 0..=self.below(3) {
            let number = [i32::MAX, i32::MIN, -1, 0, 0x7fff, self.below(1 << 31) as i32][self.below(6)].to_be_bytes();
            let (at, length) = (self.below(bytes.len()), 1 + self.below(4));
            bytes.iter_mut().skip(at).zip(&number[..length]).for_each(|(old, new)| *old = *new);
        }
    }
}

#[test]
fn leaders_need_a_usable_address_and_complete_partitions() {
    for (host, port, partitions, expected) in [
        ("b", 9092, vec![(1, -1), (0, 1), (2, 5)], Some("b:9092 - -")),
        ("::1", 1, vec![(0, 1)], Some("[::1]:1")),
        ("b\u{1b}[2J", 1, vec![(0, 1)], Some("-")),
        ("b", 65_536, vec![(0, 1)], Some("-")),
        ("b", 1, vec![(0, 1), (0, 1)], None),
        ("b", 1, vec![(i32::MAX, 1)], None),
    ] {
        let found = metadata(&mut Reader(&metadata_with(host, port, &partitions)), 4).map(|found| {
            let shown = |partition| found.leader(partition).map_or("-".to_owned(), |(_, address)| address.to_string());
            (0..found.leaders.len()).map(shown).collect::<Vec<_>>().join(" ")
        });
        assert_eq!(found.as_deref(), expected, "{host:?} {port} {partitions:?}");
    }
}

/// Checks that a valid reply decodes and that no part of it does, and then its mutations.
pub(in crate::kafka) fn check_damage<T>(api: &Api<T>, version: i16, valid: &[u8], items: fn(&T) -> usize) {
    let decode = |reply: &[u8]| (api.decode)(&mut Reader(reply), version);
    assert!(decode(valid).is_some_and(|found| items(&found) > 0), "{} {version}", api.name);
    for length in 0..valid.len() {
        assert!(decode(&valid[..length]).is_none(), "{} {version} cut at {length}", api.name);
    }
    check_mutations(api, version, valid, items);
}

/// Damages a reply at random. Whatever still decodes must have no more items than the reply has bytes.
pub(in crate::kafka) fn check_mutations<T>(api: &Api<T>, version: i16, valid: &[u8], items: fn(&T) -> usize) {
    let (decode, mut dice) = (|reply: &[u8]| (api.decode)(&mut Reader(reply), version), Dice::default());
    assert!(decode(valid).is_some(), "{} {version}", api.name);
    for _ in 0..20_000 {
        let mut reply = valid.to_vec();
        dice.damage(&mut reply);
        assert!(decode(&reply).is_none_or(|found| items(&found) <= reply.len()), "{} {reply:?}", api.name);
    }
}

#[test]
fn damaged_replies_never_decode_to_more_than_their_size() {
    let metadata_items: fn(&Metadata) -> usize = |found| found.leaders.capacity() + found.brokers.len();
    let newest = "4:0 4:1 4:1 b 4:1 rack id 4:1 4:1 2:0 t 1:0 4:1 2:0 4:0 4:1 4:9 4:1 4:1 4:1 4:1 4:0 4:24";
    check_damage(&METADATA, 4, &metadata_with("b", 1, &[(0, 1), (1, 1)]), metadata_items);
    check_damage(&METADATA, 8, &bytes(newest), metadata_items);
    check_damage(&PRODUCE, 3, &bytes("4:1 t 4:1 4:0 2:0 8:5 8:-1 4:0"), |found| found.partitions.len());
    let refused = "4:1 t 4:1 4:0 2:87 8:-1 8:-1 8:0 4:1 4:0 key invalid 4:0";
    check_damage(&PRODUCE, 8, &bytes(refused), |found| found.partitions.len());
    check_damage(&API_VERSIONS, 0, &bytes("2:0 4:2 2:0 2:3 2:9 2:1 2:0 2:4"), Versions::len);
    check_damage(&SASL_HANDSHAKE, 1, &bytes("2:33 4:2 PLAIN GSSAPI"), |found| found.offered.chars().count());
    check_damage(&SASL_AUTHENTICATE, 0, &bytes("2:0 2:-1 4:2 2:1"), |found| found.bytes.capacity());
}
