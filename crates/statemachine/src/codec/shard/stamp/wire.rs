//! Encodes and decodes a [`Stamp`].
//!
//! A stamp is decoded or copied about twenty times on an event's way, so its short lists need no allocation. prost can
//! derive this code only for lists that are a `Vec`.

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, merge_loop, message, skip_field, uint32, uint64};
use prost::{DecodeError, Message};

use super::{DirectTarget, Stamp};

const CONTROL_INDEX: u32 = 1;
const RULES: u32 = 2;
const DIRECT: u32 = 3;
const HOPS: u32 = 4;
const ARCHIVES: u32 = 20;
const VIOLATION: u32 = 50;
const ORDER: u32 = 51;

fn merge_rule(
    stamp: &mut Stamp,
    wire_type: WireType,
    buffer: &mut impl Buf,
    context: DecodeContext,
) -> Result<(), DecodeError> {
    let mut rule = 0;
    uint64::merge(wire_type, &mut rule, buffer, context)?;
    stamp.rules.push(rule);
    Ok(())
}

impl Message for Stamp {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        let Self { control_index, rules, direct, hops, archives, violation, order } = self;
        if *control_index != 0 {
            uint64::encode(CONTROL_INDEX, control_index, buffer);
        }
        uint64::encode_packed(RULES, rules, buffer);
        message::encode_repeated(DIRECT, direct, buffer);
        if *hops != 0 {
            uint32::encode(HOPS, hops, buffer);
        }
        message::encode_repeated(ARCHIVES, archives.as_slice(), buffer);
        message::encode_repeated(VIOLATION, violation.as_slice(), buffer);
        message::encode_repeated(ORDER, order.as_slice(), buffer);
    }

    fn encoded_len(&self) -> usize {
        let Self { control_index, rules, direct, hops, archives, violation, order } = self;
        (if *control_index == 0 { 0 } else { uint64::encoded_len(CONTROL_INDEX, control_index) })
            + uint64::encoded_len_packed(RULES, rules)
            + message::encoded_len_repeated(DIRECT, direct)
            + (if *hops == 0 { 0 } else { uint32::encoded_len(HOPS, hops) })
            + message::encoded_len_repeated(ARCHIVES, archives.as_slice())
            + message::encoded_len_repeated(VIOLATION, violation.as_slice())
            + message::encoded_len_repeated(ORDER, order.as_slice())
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            CONTROL_INDEX => uint64::merge(wire_type, &mut self.control_index, buffer, context),
            RULES if wire_type == WireType::LengthDelimited => {
                merge_loop(self, buffer, context, |stamp, buffer, context| {
                    merge_rule(stamp, WireType::Varint, buffer, context)
                })
            }
            RULES => merge_rule(self, wire_type, buffer, context),
            DIRECT => {
                let mut direct = DirectTarget::default();
                message::merge(wire_type, &mut direct, buffer, context)?;
                self.direct.push(direct);
                Ok(())
            }
            HOPS => uint32::merge(wire_type, &mut self.hops, buffer, context),
            ARCHIVES => message::merge(wire_type, self.archives.get_or_insert_default(), buffer, context),
            VIOLATION => message::merge(wire_type, self.violation.get_or_insert_default(), buffer, context),
            ORDER => message::merge(wire_type, self.order.get_or_insert_default(), buffer, context),
            _ => skip_field(wire_type, tag, buffer, context),
        }
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;
    use crate::codec::shard::{ArchiveStamp, OrderStamp, ViolationStamp};

    /// The definition with which earlier releases wrote stamps. Frames are bound to the hash of those bytes.
    #[derive(Clone, PartialEq, Message)]
    struct Derived {
        #[prost(uint64, tag = "1")]
        control_index: u64,
        #[prost(uint64, repeated, tag = "2")]
        rules: Vec<u64>,
        #[prost(message, repeated, tag = "3")]
        direct: Vec<DirectTarget>,
        #[prost(uint32, tag = "4")]
        hops: u32,
        #[prost(message, optional, tag = "20")]
        archives: Option<ArchiveStamp>,
        #[prost(message, optional, boxed, tag = "50")]
        violation: Option<Box<ViolationStamp>>,
        #[prost(message, optional, boxed, tag = "51")]
        order: Option<Box<OrderStamp>>,
    }

    fn derived() -> impl Strategy<Value = Derived> {
        let number = || prop_oneof![0..3_u64, any::<u64>()];
        let direct =
            (number(), number(), number()).prop_map(|(target, queue, rule)| DirectTarget { target, queue, rule });
        let archives = vec(number(), 0..3).prop_map(|uids| ArchiveStamp { uids, ..ArchiveStamp::default() });
        let violation = ".{0,3}".prop_map(|message| Box::new(ViolationStamp { message, ..ViolationStamp::default() }));
        let order = vec(number(), 0..3).prop_map(|targets| Box::new(OrderStamp { targets, ..OrderStamp::default() }));
        let optional = (option::of(archives), option::of(violation), option::of(order));
        (number(), vec(number(), 0..5), vec(direct, 0..3), 0..3_u32, optional).prop_map(
            |(control_index, rules, direct, hops, (archives, violation, order))| Derived {
                control_index,
                rules,
                direct,
                hops,
                archives,
                violation,
                order,
            },
        )
    }

    proptest! {
        #[test]
        fn stamps_are_read_and_written_as_by_the_derived_code(
            stamp in derived(),
            damage in option::of((any::<prop::sample::Index>(), any::<u8>())),
        ) {
            let mut bytes = stamp.encode_to_vec();
            if let Some((at, byte)) = damage.filter(|_| !bytes.is_empty()) {
                *at.get_mut(&mut bytes) = byte;
            }
            let expected = Derived::decode(&bytes[..]).ok().map(|it| (it.encoded_len(), it.encode_to_vec()));
            prop_assert_eq!(Stamp::decode(&bytes[..]).ok().map(|it| (it.encoded_len(), it.encode_to_vec())), expected);
        }
    }
}
