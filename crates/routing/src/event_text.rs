//! Protects text that may quote an event, such as a target's error, like the event.
//!
//! In: Bascule's own words, and a [`Quotation`] among them.
//! Out: a description for everyone, a stored form with the quotation under the event's key, and the whole text for the
//! holder of a [`TextPermit`].
//! Never: a quotation in `Display` or `Debug`, or one that can be read after its key was destroyed.

mod plain_forms;
mod reader;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use bascule_keyring::context::RecordKind;
use bascule_keyring::frame;
use bascule_keyring::secret::KeyId;
use bascule_model::id::EventId;
use bascule_model::uid::Uid;
use bascule_statemachine::level::Feature;
use bascule_view::View;

use crate::payload_crypto::{FrameBinding, PayloadCrypto};

pub use bascule_authz::text_permit::TextPermit;
pub use reader::{TextReader, TextSource};

/// What stands in the place of a quotation that is not shown.
pub const WITHHELD: &str = "[withheld]";
/// The attribute of a dead letter that holds a stored text.
pub const ERROR_MESSAGE: &str = "ERROR_MESSAGE";
/// The longest text that is shown.
pub const TEXT_LIMIT_CHARS: usize = 1_024;
/// Encloses the encrypted quotation in a stored text.
const MARK: char = '\u{1f}';

/// Words that may come from an event. They can only be made part of an [`EventText`].
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Quotation(String);

impl Quotation {
    /// Wraps the words.
    #[must_use]
    pub fn new(words: &str) -> Self {
        Self(shortened(words))
    }

    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Quotation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(WITHHELD)
    }
}

/// A message in Bascule's own words, with at most one quotation. `Display` and `Debug` leave that out.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct EventText {
    /// All of it, if there is no quotation.
    before: String,
    /// The quotation, and the words after it.
    rest: Option<Box<(Quoted, String)>>,
}

#[derive(Clone, PartialEq, Eq)]
enum Quoted {
    /// It is left out of the stored form.
    Unprotected(Quotation),
    /// A frame in Base64.
    Encrypted(String),
    /// It is stored as it is, because the cluster has nodes that know no other form.
    Plain(Quotation),
}

impl EventText {
    /// A text with a quotation. Its form must be in `plain_forms`, unless it is made only from feature level 3.
    #[must_use]
    pub fn quoting(before: &str, quotation: Quotation, after: &str) -> Self {
        Self::of_parts(before, Quoted::Unprotected(quotation), after)
    }

    fn of_parts(before: &str, quoted: Quoted, after: &str) -> Self {
        Self { before: before.to_owned(), rest: Some(Box::new((quoted, after.to_owned()))) }
    }

    /// The message with which a bus refused an event, here or in another region. A validator's names the event's keys.
    #[must_use]
    pub fn of_refusal(message: &str) -> Self {
        match plain_forms::split(message) {
            Some((before, words, after)) => Self::quoting(before, Quotation::new(words), after),
            None => message.to_owned().into(),
        }
    }

    /// Reads the result of [`EventText::stored`], of this or an earlier version.
    #[must_use]
    pub fn of_stored(stored: &str) -> Self {
        let mut parts = stored.splitn(3, MARK);
        if let (Some(before), Some(encoded), Some(after)) = (parts.next(), parts.next(), parts.next())
            && STANDARD_NO_PAD.decode(encoded).is_ok_and(|frame| key_of(&frame).is_some())
        {
            return Self::of_parts(before, Quoted::Encrypted(encoded.to_owned()), after);
        }
        match plain_forms::split(stored) {
            Some((before, words, after)) => Self::of_parts(before, Quoted::Plain(Quotation::new(words)), after),
            None => stored.to_owned().into(),
        }
    }

    /// Adds own words at the start.
    pub fn prepend(&mut self, words: &str) {
        self.before.insert_str(0, words);
    }

    /// Adds own words at the end.
    pub fn push_str(&mut self, words: &str) {
        self.rest.as_mut().map_or(&mut self.before, |rest| &mut rest.1).push_str(words);
    }

    /// The data key of its quotation, if that is encrypted.
    #[must_use]
    pub fn key(&self) -> Option<KeyId> {
        let (Quoted::Encrypted(encoded), _) = self.rest.as_deref()? else { return None };
        key_of(&STANDARD_NO_PAD.decode(encoded).ok()?)
    }

    /// Whether it has a quotation.
    #[must_use]
    pub const fn has_quotation(&self) -> bool {
        self.rest.is_some()
    }

    /// Encrypts the quotation with `key`, the data key of its event on `bus`. If that fails, the quotation is not stored.
    pub async fn protect(&mut self, crypto: &Arc<PayloadCrypto>, view: &View, bus: Uid, key: KeyId) {
        let Some((quoted, _)) = self.rest.as_deref_mut() else { return };
        let Quoted::Unprotected(words) = quoted else { return };
        if !view.has(Feature::EncryptedQuotations) {
            *quoted = Quoted::Plain(std::mem::take(words));
            return;
        }
        let encrypted = Box::pin(crypto.encrypt_bytes(view, key, binding(bus), words.0.as_bytes())).await;
        if let Ok(frame) = encrypted {
            *quoted = Quoted::Encrypted(STANDARD_NO_PAD.encode(frame));
        }
    }

    /// Returns the bounded form to keep, on disk or in memory. It has the quotation only after [`EventText::protect`].
    #[must_use]
    pub fn stored(&self) -> String {
        let own = |words: &str| shortened(words).replace(MARK, " ");
        match self.rest.as_deref() {
            Some((Quoted::Encrypted(frame), after)) => {
                format!("{}{MARK}{frame}{MARK}{}", own(&self.before), own(after))
            }
            Some((Quoted::Plain(words), _)) => own(&self.with(&words.0)),
            _ => own(&self.with(WITHHELD)),
        }
    }

    /// Returns the text of a call that has just ended: whole with a permit, and its description without.
    #[must_use]
    pub fn shown(&self, permit: Option<TextPermit>) -> String {
        match (self.rest.as_deref(), permit) {
            (Some((Quoted::Unprotected(words), _)), Some(_)) => self.with(&words.0),
            _ => self.with(WITHHELD),
        }
    }

    fn with(&self, quotation: &str) -> String {
        match self.rest.as_deref() {
            Some((_, after)) => shortened(&format!("{}{quotation}{after}", self.before)),
            None => self.before.clone(),
        }
    }
}

/// Bascule's own words, which quote nothing of an event.
impl From<String> for EventText {
    fn from(before: String) -> Self {
        Self { before, rest: None }
    }
}

impl fmt::Display for EventText {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.with(WITHHELD))
    }
}

impl fmt::Debug for EventText {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.with(WITHHELD), out)
    }
}

/// Returns a stored text or a refusal's message without its quotation.
#[must_use]
pub fn description(stored: &str) -> String {
    EventText::of_stored(stored).to_string()
}

/// Returns the data key that decrypts a frame.
#[must_use]
pub fn key_of(frame: &[u8]) -> Option<KeyId> {
    frame::first_key_id(frame)
}

fn shortened(text: &str) -> String {
    text.chars().take(TEXT_LIMIT_CHARS).collect()
}

/// Not bound to one event: a target's last error is shown without its event, and ends the deliveries that expire.
const fn binding(bus: Uid) -> FrameBinding {
    FrameBinding { bus, event: EventId([0; 16]), kind: RecordKind::Quotation, stamp_hash: [0; 16] }
}
