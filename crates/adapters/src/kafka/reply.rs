//! Decodes the replies of a broker. The library's decoder is not used, because it allocates any length that a reply
//! claims. Here, memory grows only with the bytes that were read.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bascule_egress::Address;
use bascule_targets::adapter::printable;

/// The bit for `Write` in a set of ACL operations.
const WRITE: i32 = 1 << 4;

/// A kind of request, with the decoder of its reply.
pub(super) struct Api<T> {
    pub(super) name: &'static str,
    pub(super) key: i16,
    /// The versions that `decode` knows. None has tagged fields, and Kafka 2.0 to 4.x each support one of them.
    pub(super) versions: RangeInclusive<i16>,
    pub(super) decode: fn(&mut Reader<'_>, i16) -> Option<T>,
}

pub(super) const PRODUCE: Api<Produced> = Api { name: "Produce", key: 0, versions: 3..=8, decode: produced };
pub(super) const METADATA: Api<Metadata> = Api { name: "Metadata", key: 3, versions: 4..=8, decode: metadata };
pub(super) const SASL_HANDSHAKE: Api<Handshake> =
    Api { name: "SaslHandshake", key: 17, versions: 1..=1, decode: handshake };
pub(super) const API_VERSIONS: Api<Versions> = Api { name: "ApiVersions", key: 18, versions: 0..=0, decode: versions };
pub(super) const SASL_AUTHENTICATE: Api<Challenge> =
    Api { name: "SaslAuthenticate", key: 36, versions: 0..=1, decode: challenge };

/// The unread part of a reply. Every method returns `None` if the reply ends too early.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    pub(super) fn int16(&mut self) -> Option<i16> {
        self.take(2)?.try_into().ok().map(i16::from_be_bytes)
    }

    pub(super) fn int32(&mut self) -> Option<i32> {
        self.take(4)?.try_into().ok().map(i32::from_be_bytes)
    }

    pub(super) fn int64(&mut self) -> Option<i64> {
        self.take(8)?.try_into().ok().map(i64::from_be_bytes)
    }

    /// Null, which has a negative length, reads as empty.
    pub(super) fn string(&mut self) -> Option<&'a [u8]> {
        let length = self.int16()?;
        self.take(usize::try_from(length).unwrap_or(0))
    }

    /// Calls `item` for each item of an array. It must read at least one byte, so that the reply's size limits the work.
    pub(super) fn each<T>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<()> {
        (0..self.int32()?).try_for_each(|_| item(self).map(drop))
    }
}

/// The versions that a broker supports, by API key.
pub(super) type Versions = BTreeMap<i16, RangeInclusive<i16>>;

fn versions(reply: &mut Reader<'_>, _: i16) -> Option<Versions> {
    let mut versions = Versions::new();
    reply.int16().filter(|error_code| *error_code == 0)?;
    reply.each(|api| {
        let (key, lowest, highest) = (api.int16()?, api.int16()?, api.int16()?);
        // No request that Bascule sends has a higher key.
        if (0..=SASL_AUTHENTICATE.key).contains(&key) {
            versions.insert(key, lowest..=highest);
        }
        Some(())
    })?;
    Some(versions)
}

/// The reply to the choice of a SASL mechanism.
pub(super) struct Handshake {
    pub(super) error_code: i16,
    /// The mechanisms that the broker offers, fit for a message.
    pub(super) offered: String,
}

fn handshake(reply: &mut Reader<'_>, _: i16) -> Option<Handshake> {
    let (error_code, mut offered) = (reply.int16()?, Vec::new());
    reply.each(|name| name.string().map(|name| offered.extend(name.iter().chain(b" ").copied())))?;
    Some(Handshake { error_code, offered: printable(&offered) })
}

/// The broker's part of one step of a login.
pub(super) struct Challenge {
    pub(super) error_code: i16,
    pub(super) bytes: Vec<u8>,
}

fn challenge(reply: &mut Reader<'_>, _: i16) -> Option<Challenge> {
    // The broker's text is dropped, because it may repeat the credentials.
    let (error_code, _text, length) = (reply.int16()?, reply.string()?, reply.int32()?);
    Some(Challenge { error_code, bytes: reply.take(usize::try_from(length).unwrap_or(0))?.to_vec() })
}

/// What a broker knows about one topic.
#[derive(Debug, Default)]
pub(super) struct Metadata {
    pub(super) error_code: i16,
    /// The id of each partition's leader.
    pub(super) leaders: Vec<i32>,
    /// Whether the ACLs allow writing, if the broker says so.
    pub(super) may_write: Option<bool>,
    brokers: BTreeMap<i32, Address>,
}

impl Metadata {
    /// Returns the id and the address of a partition's leader.
    pub(super) fn leader(&self, partition: usize) -> Option<(i32, &Address)> {
        let id = *self.leaders.get(partition).filter(|id| **id >= 0)?;
        Some((id, self.brokers.get(&id)?))
    }
}

fn metadata(reply: &mut Reader<'_>, version: i16) -> Option<Metadata> {
    let mut found = Metadata::default();
    let _throttle_ms = reply.int32()?;
    reply.each(|broker| {
        let (id, host, port, _rack) = (broker.int32()?, broker.string()?, broker.int32()?, broker.string()?);
        found.brokers.extend(address(host, port).map(|address| (id, address)));
        Some(())
    })?;
    let (_cluster, _controller) = (reply.string()?, reply.int32()?);
    reply.int32().filter(|topics| *topics == 1)?;
    found.error_code = reply.int16()?;
    let (_name, _is_internal) = (reply.string()?, reply.take(1)?);
    let mut partitions = Vec::new();
    reply.each(|partition| {
        let (_error_code, index, leader) = (partition.int16()?, partition.int32()?, partition.int32()?);
        partitions.push((index, leader));
        let _epoch = partition.take(if version >= 7 { 4 } else { 0 })?;
        // All replicas, those in sync, and those that are offline.
        (0..if version >= 5 { 3 } else { 2 }).try_for_each(|_| partition.each(Reader::int32))
    })?;
    partitions.sort_unstable();
    // With a gap or a repeat, keys would go to other partitions than those of other producers.
    let in_place = |((index, leader), place): ((i32, i32), i32)| (index == place).then_some(leader);
    found.leaders = partitions.into_iter().zip(0..).map(in_place).collect::<Option<_>>()?;
    if version >= 8 {
        let operations = reply.int32()?;
        found.may_write = (operations > 0).then_some(operations & WRITE != 0);
    }
    Some(found)
}

/// The host goes into error messages, so it gets the same checks as one that a user writes.
pub(super) fn address(host: &[u8], port: i32) -> Option<Address> {
    let host = std::str::from_utf8(host).ok()?.trim_matches(['[', ']']).to_owned();
    Address { host, port: u16::try_from(port).ok()? }.to_string().parse().ok()
}

/// The results of writing to one topic.
#[derive(Debug, Default)]
pub(super) struct Produced {
    /// The error code and the broker's text, by partition.
    pub(super) partitions: BTreeMap<i32, (i16, String)>,
    /// The pause that a quota demands before the next request.
    pub(super) throttle_ms: u64,
}

fn produced(reply: &mut Reader<'_>, version: i16) -> Option<Produced> {
    let mut partitions = BTreeMap::new();
    reply.int32().filter(|topics| *topics == 1)?;
    let _name = reply.string()?;
    reply.each(|partition| {
        let (index, error_code) = (partition.int32()?, partition.int16()?);
        let _offsets_and_time = partition.take(if version >= 5 { 24 } else { 16 })?;
        let mut text = String::new();
        if version >= 8 {
            partition.each(|record| record.int32().and_then(|_| record.string()))?;
            text = printable(partition.string()?);
        }
        partitions.insert(index, (error_code, text));
        Some(())
    })?;
    Some(Produced { partitions, throttle_ms: u64::try_from(reply.int32()?).unwrap_or(0) })
}

#[cfg(test)]
pub(super) mod tests;
