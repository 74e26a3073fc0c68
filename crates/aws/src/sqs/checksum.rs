//! The MD5 checksums (RFC 1321) that SQS clients verify. They have no security role, and aws-lc-rs does not offer MD5.

use std::collections::BTreeMap;

use bascule_api::v1::MessageAttribute;
use md5::{Digest, Md5};

/// The checksum in lowercase hexadecimal.
pub(super) fn md5(data: &[u8]) -> String {
    hex::encode(Md5::digest(data))
}

/// The checksum of message attributes, if there are any: over name, type, a kind byte and value, in name order.
pub(super) fn of_attributes(attributes: &BTreeMap<String, MessageAttribute>) -> Option<String> {
    fn append(out: &mut Vec<u8>, bytes: &[u8]) {
        out.extend(u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
        out.extend(bytes);
    }
    let mut encoded = Vec::new();
    for (name, attribute) in attributes {
        append(&mut encoded, name.as_bytes());
        append(&mut encoded, attribute.data_type.as_bytes());
        if attribute.binary_value.is_empty() {
            encoded.push(1);
            append(&mut encoded, attribute.string_value.as_bytes());
        } else {
            encoded.push(2);
            append(&mut encoded, &attribute.binary_value);
        }
    }
    (!attributes.is_empty()).then(|| md5(&encoded))
}
