//! The one JSON form of the contract's messages, with EventBridge's names, made from the descriptors.
//!
//! In: messages of `proto/`, or a document in any format that serde reads.
//! Out: values whose members keep their order, or messages; errors that name the member.
//! Never: a name that is written by hand, a secret that was not asked for, or input that is deeper than the contract.

mod decode;
mod encode;
mod names;
mod scalar;
mod value;
mod visit;

pub use decode::{Error, PlainTexts, ReadText, decode, decode_dynamic, decode_with};
pub use encode::{Style, Times, encode, encode_dynamic};
pub use names::{member_name, message as descriptor};
pub use prost_reflect::{DynamicMessage, MessageDescriptor};
pub use value::{Object, Value};

/// Any message of the contract.
pub trait ContractMessage: prost::Message + prost::Name + Default {}

impl<M: prost::Message + prost::Name + Default> ContractMessage for M {}

#[cfg(test)]
mod tests;
