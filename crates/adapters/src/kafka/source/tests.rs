//! Writes the record batches that the tests read.

use std::io::Write;

use bytes::BufMut;

use super::record::Origin;

pub(super) const CODECS: [Codec; 6] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Xerial, Codec::Lz4, Codec::Zstd];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Codec {
    None,
    Gzip,
    Snappy,
    Xerial,
    Lz4,
    Zstd,
}

impl Codec {
    pub(super) const fn id(self) -> i16 {
        [0, 1, 2, 2, 3, 4][self as usize]
    }

    pub(super) fn pack(self, plain: &[u8]) -> Vec<u8> {
        let snappy = |block: &[u8]| snap::raw::Encoder::new().compress_vec(block).unwrap();
        match self {
            Self::None => plain.to_vec(),
            Self::Gzip => {
                let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
                encoder.write_all(plain).unwrap();
                encoder.finish().unwrap()
            }
            Self::Snappy => snappy(plain),
            Self::Xerial => {
                let mut packed = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
                for block in plain.chunks(plain.len() / 3 + 1).map(snappy) {
                    packed.put_u32(block.len() as u32);
                    packed.put_slice(&block);
                }
                packed
            }
            Self::Lz4 => {
                let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
                encoder.write_all(plain).unwrap();
                encoder.finish().unwrap()
            }
            Self::Zstd => {
                let mut packed = Vec::with_capacity(zstd_safe::compress_bound(plain.len()));
                zstd_safe::compress(&mut packed, plain, 1).unwrap();
                packed
            }
        }
    }
}

pub(super) type Nullable<'a> = Option<&'a [u8]>;

fn put_varint(out: &mut Vec<u8>, number: i64) {
    let mut bits = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}

fn put_nullable(out: &mut Vec<u8>, bytes: Nullable<'_>) {
    put_varint(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    out.put_slice(bytes.unwrap_or_default());
}

/// A record whose time and offset are `delta` after those of its batch.
pub(super) fn record(delta: i64, key: Nullable<'_>, value: Nullable<'_>, headers: &[(&[u8], Nullable<'_>)]) -> Vec<u8> {
    let (mut fields, mut record) = (vec![0], Vec::new());
    put_varint(&mut fields, delta);
    put_varint(&mut fields, delta);
    put_nullable(&mut fields, key);
    put_nullable(&mut fields, value);
    put_varint(&mut fields, headers.len() as i64);
    for (name, value) in headers {
        put_nullable(&mut fields, Some(name));
        put_nullable(&mut fields, *value);
    }
    put_nullable(&mut record, Some(&fields));
    record
}

/// A batch with the base time 1000 and the latest time 2000.
#[derive(Clone, Default)]
pub(super) struct TestBatch {
    pub(super) base: i64,
    pub(super) last_delta: i32,
    pub(super) attributes: i16,
    pub(super) producer: i64,
    pub(super) count: i32,
    pub(super) records: Vec<u8>,
}

impl TestBatch {
    /// It has a record with `value` at each of the offsets.
    pub(super) fn of(offsets: &[i64], value: &[u8]) -> Self {
        let (base, count) = (offsets[0], offsets.len() as i32);
        let records = offsets.iter().flat_map(|offset| record(offset - base, None, Some(value), &[])).collect();
        Self { base, last_delta: (offsets[offsets.len() - 1] - base) as i32, count, records, ..Self::default() }
    }

    pub(super) fn packed(self, codec: Codec) -> Self {
        Self { attributes: self.attributes | codec.id(), records: codec.pack(&self.records), ..self }
    }

    pub(super) fn in_transaction(self, producer: i64) -> Self {
        Self { attributes: self.attributes | 0x10, producer, ..self }
    }

    pub(super) fn marker(base: i64, producer: i64, commits: bool) -> Self {
        let records = record(0, Some(&[0, 0, 0, commits.into()]), Some(&[0; 6]), &[]);
        Self { base, last_delta: 0, attributes: 0x30, producer, count: 1, records }
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        let (mut checked, mut batch) = (Vec::new(), Vec::new());
        checked.put_i16(self.attributes);
        checked.put_i32(self.last_delta);
        [1_000, 2_000, self.producer].into_iter().for_each(|number| checked.put_i64(number));
        checked.put_bytes(0, 6);
        checked.put_i32(self.count);
        checked.put_slice(&self.records);
        batch.put_i64(self.base);
        batch.put_u32(checked.len() as u32 + 9);
        batch.put_slice(&[0, 0, 0, 0, 2]);
        batch.put_u32(crc32c::crc32c(&checked));
        [batch, checked].concat()
    }
}

pub(super) fn origin() -> Origin {
    Origin::new("t", "g", &["a:1".parse().unwrap(), "[::1]:2".parse().unwrap()])
}
