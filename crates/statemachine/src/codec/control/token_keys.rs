//! Wire format of the keys that sign role tokens. They are one generic resource of the management account.

use bytes::Bytes;
use prost::Message;

/// The resource's kind.
pub const KIND: &str = "role-token-keys";
/// The resource's name.
pub const NAME: &str = "cluster";

/// The resource's spec.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TokenKeys {
    /// The keys, in the order in which they sign.
    #[prost(message, repeated, tag = "1")]
    pub keys: Vec<StoredTokenKey>,
}

/// A signing key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoredTokenKey {
    /// Its id.
    #[prost(bytes = "bytes", tag = "1")]
    pub key_id: Bytes,
    /// The public key: an uncompressed point on P-256, or the modulus of an RSA key.
    #[prost(bytes = "bytes", tag = "2")]
    pub public: Bytes,
    /// The private key, or the key that encrypts `rsa_private`, wrapped by the root key.
    #[prost(bytes = "bytes", tag = "3")]
    pub wrapped: Bytes,
    /// When it takes over from the key before it.
    #[prost(uint64, tag = "4")]
    pub signs_from_ms: u64,
    /// The encrypted private key, if this is an RSA key.
    #[prost(bytes = "bytes", tag = "5")]
    pub rsa_private: Bytes,
    /// The provider that holds the private key, or empty if `wrapped` does.
    #[prost(string, tag = "200")]
    pub signer: String,
    /// That provider's identifier for the key.
    #[prost(string, tag = "201")]
    pub signer_key: String,
    /// For a key at a signer, the root key at its creation. Another root key shows that a node may have left since.
    #[prost(string, tag = "202")]
    pub root_key_id: String,
}
