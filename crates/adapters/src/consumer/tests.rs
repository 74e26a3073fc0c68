//! A broker that tests play by hand in virtual time, and a check for decoders that have a state.

use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use bascule_targets::source::{Content, Fetch, Handle, Record, Source, SourceResult};

use super::Protocol;
use crate::tests::ambient;
use crate::wire::{Malformed, Wire};

/// The broker's end of a connection.
pub struct Broker(DuplexStream);

impl Broker {
    /// Opens a source. `counted` is the answer to its first request.
    pub async fn start(protocol: impl Protocol, counted: &[u8]) -> SourceResult<(Self, Box<dyn Source>)> {
        let (near, far) = duplex(256 * 1_024);
        let (mut broker, ambient) = (Self(far), ambient());
        let start = super::start(Wire::new(near), protocol, Duration::from_secs(5), ambient.clone(), &*ambient);
        let (source, ()) = tokio::join!(start, async {
            broker.received().await;
            broker.send(counted).await;
        });
        Ok((broker, source?))
    }

    /// Writes, unless the source has closed the connection.
    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        let _ = self.0.write_all(bytes.as_ref()).await;
    }

    /// Returns what the source writes until it has nothing to do.
    pub async fn received(&mut self) -> Vec<u8> {
        let mut all = Vec::new();
        while let Ok(Ok(1..)) = tokio::time::timeout(Duration::from_millis(1), self.0.read_buf(&mut all)).await {}
        all
    }
}

/// Fetches up to 100 records, and waits for up to a tenth of a second.
pub async fn fetch(source: &dyn Source, paused: &[&str]) -> SourceResult<Vec<Record>> {
    let paused = paused.iter().map(|group| (*group).to_owned()).collect();
    source.fetch(&Fetch { limit: 100, wait: Duration::from_millis(100), paused }).await
}

pub fn handles(records: &[Record]) -> Vec<Handle> {
    records.iter().map(|record| record.handle).collect()
}

/// `NAME=BODY` for each record, with `?` for an unreadable one.
pub fn shown(records: &[Record]) -> String {
    let show = |record: &Record| match &record.content {
        Content::Read { body, .. } => format!("{}={}", record.name, body.clone().unwrap_or_default().escape_ascii()),
        Content::Unreadable(_) => format!("{}=?", record.name),
    };
    records.iter().map(show).collect::<Vec<_>>().join(" ")
}

pub fn fields(record: &Record) -> serde_json::Value {
    let Content::Read { fields, .. } = &record.content else { panic!("{} is unreadable", record.name) };
    serde_json::from_str(fields).unwrap()
}

/// Returns seeded mutations of `valid`.
pub fn mutations(valid: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..3_000_u64).map(|seed| {
        let random = bascule_model::id::hash("mutation", &[&seed.to_be_bytes()]);
        let mut bytes = valid.to_vec();
        for change in random.chunks(4).take(1 + usize::from(random[15] % 3)) {
            let at = usize::from(u16::from_be_bytes([change[0], change[1]])) % bytes.len();
            match change[2] % 4 {
                0 => bytes[at] = change[3],
                1 => bytes[at] = [0, 0xff, b'9', b' '][usize::from(change[3] % 4)],
                2 => bytes.insert(at, change[3]),
                _ => drop(bytes.remove(at)),
            }
        }
        bytes
    })
}

/// Checks that a decoder does not panic, and decodes the same however its input is split. Returns all that it decoded.
pub fn check_mutations<D: Default, T: PartialEq + std::fmt::Debug>(
    valid: &[u8],
    decode: fn(&mut D, &mut BytesMut) -> Result<Option<T>, Malformed>,
) -> Vec<T> {
    let run = |bytes: &[u8], step: usize| {
        let (mut decoder, mut input, mut decoded) = (D::default(), BytesMut::new(), Vec::new());
        for chunk in bytes.chunks(step) {
            input.extend_from_slice(chunk);
            loop {
                match decode(&mut decoder, &mut input) {
                    Ok(Some(item)) => decoded.push(item),
                    Ok(None) => break,
                    Err(_) => return (decoded, None),
                }
            }
        }
        (decoded, Some(input.len()))
    };
    assert_eq!(run(valid, 1).1, Some(0), "the sample must be valid");
    let check = |(seed, bytes): (usize, Vec<u8>)| {
        let whole = run(&bytes, bytes.len());
        assert_eq!(run(&bytes, 1 + seed % 32), whole, "seed {seed}");
        whole.0
    };
    mutations(valid).enumerate().flat_map(check).collect()
}
