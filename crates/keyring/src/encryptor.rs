//! Encrypts frames: each payload gets a new content key, which is wrapped for each data key with a unique nonce.

use std::sync::Arc;

use bascule_model::ambient::{Entropy, NoEntropy};
use bytes::Bytes;
use smallvec::SmallVec;

use crate::context::FrameContext;
use crate::data_keys::{DataKey, SALT_BYTES};
use crate::error::Error;
use crate::frame::{self, Encoding, Head};
use crate::limits::{FRAME_LIMIT_SLOTS, PAYLOAD_LIMIT_BYTES};
use crate::nonce::Nonces;
use crate::secret::Secret;

/// An injected fault that disables encryption, to prove that the plaintext search works. Not present in release builds.
#[cfg(feature = "planted-faults")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sealing {
    /// Normal encryption.
    On,
    /// Payloads and rows are stored unencrypted.
    Off,
}

/// Encrypts frames. Two instances never share a nonce, even after a restore from backup.
#[derive(Debug)]
pub struct FrameEncryptor {
    nonces: Nonces<SALT_BYTES>,
    #[cfg(feature = "planted-faults")]
    sealing: Sealing,
}

impl FrameEncryptor {
    /// Creates an instance with a random 32-byte salt.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    pub fn start(entropy: Arc<dyn Entropy>) -> Result<Self, NoEntropy> {
        Ok(Self {
            nonces: Nonces::start(entropy)?,
            #[cfg(feature = "planted-faults")]
            sealing: Sealing::On,
        })
    }

    /// Like [`FrameEncryptor::start`], but can disable encryption for fault injection.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    #[cfg(feature = "planted-faults")]
    pub fn start_with(entropy: Arc<dyn Entropy>, sealing: Sealing) -> Result<Self, NoEntropy> {
        Ok(Self { nonces: Nonces::start(entropy)?, sealing })
    }

    /// Encrypts `payload` (at most 2 MiB) for `context`. Any one of `keys` can decrypt it; pass the bus's key first,
    /// then the archives'.
    ///
    /// # Errors
    /// Fails if `keys` is empty, too long or has duplicates, if the payload is too large, or if no random bytes are
    /// available.
    pub fn encrypt(&self, payload: &[u8], context: &FrameContext, keys: &[Arc<DataKey>]) -> Result<Bytes, Error> {
        self.encrypt_as(Encoding::Compatible, payload, context, keys)
    }

    /// Like [`FrameEncryptor::encrypt`], with a choice of encoding.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub fn encrypt_as(
        &self,
        encoding: Encoding,
        payload: &[u8],
        context: &FrameContext,
        keys: &[Arc<DataKey>],
    ) -> Result<Bytes, Error> {
        validate(payload, keys)?;
        #[cfg(feature = "planted-faults")]
        if self.sealing == Sealing::Off {
            return Ok(Bytes::from([&[frame::PLAIN_FORMAT], payload].concat()));
        }
        let (head, compressed) = Head::of(payload, encoding);
        let associated = head.associated(context);
        let content = Secret::generate(self.nonces.entropy())?;
        let (salt, counter) = self.nonces.take()?;
        let mut slots = SmallVec::<_, 1>::with_capacity(keys.len());
        for key in keys {
            let subkey = key.subkey(&salt)?;
            key.remember(salt, &subkey);
            let under = (&*subkey, subkey.commitment());
            slots.push(frame::make_slot(&associated, &content, key.id(), (&salt, counter), under)?);
        }
        frame::assemble((head, compressed.as_ref().map_or(payload, |it| it.as_slice())), &associated, &content, &slots)
    }
}

fn validate(payload: &[u8], keys: &[Arc<DataKey>]) -> Result<(), Error> {
    if keys.is_empty() {
        return Err(Error::NoSlots);
    }
    if keys.len() > FRAME_LIMIT_SLOTS {
        return Err(frame::too_many(keys.len()));
    }
    // All slots of a frame share one nonce, so a duplicate key would reuse it.
    for (index, key) in keys.iter().enumerate() {
        if keys[..index].iter().any(|other| other.id() == key.id()) {
            return Err(Error::DuplicateSlot { key: key.id() });
        }
    }
    if payload.len() > PAYLOAD_LIMIT_BYTES {
        return Err(Error::PayloadTooLong { bytes: payload.len(), limit_bytes: PAYLOAD_LIMIT_BYTES });
    }
    Ok(())
}
