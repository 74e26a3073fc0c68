//! Converts API messages to and from JSON with EventBridge's field names, using the protobuf descriptors.
//!
//! In: messages of `proto/`, or a document in any format that serde reads.
//! Out: values whose members keep their order, or messages; errors that name the member.
//! Never: hard-codes field names, outputs secrets implicitly, or accepts deeper nesting than the API defines.

mod decode;
mod encode;
mod names;
mod recorded;
mod scalar;
mod value;
mod visit;

pub use decode::{Error, PlainTexts, ReadText, decode, decode_dynamic, decode_with};
pub use encode::{Style, Times, encode, encode_dynamic};
pub use names::{Member, audit_view, effect, member_name, members_of, message as descriptor};
pub use prost_reflect::{DynamicMessage, MessageDescriptor};
pub(crate) use recorded::{lower_first, recorded};
pub use value::{Float, Object, Value};

/// Any API message.
pub trait ContractMessage: prost::Message + prost::Name + Default {}

impl<M: prost::Message + prost::Name + Default> ContractMessage for M {}

#[cfg(test)]
mod tests;
