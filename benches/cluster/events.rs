//! The content of the events that both sides get, which is chosen once for a run.

use std::fmt::Display;
use std::sync::OnceLock;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::orders::{order, random_text};
use bytes::Bytes;

/// The number of different texts. Neither side compresses two events together.
const TEXTS: u64 = 1_009;
/// What Bascule's envelope adds to a detail.
const ENVELOPE_BYTES: usize = 210;
/// What [`json`] adds to a text.
const LABEL_BYTES: usize = 40;

/// The name of a content, its description, the size of a whole event, and what makes its texts.
type Kind = (&'static str, &'static str, usize, fn(u64, usize) -> String);
const KINDS: [Kind; 3] = [
    ("orders", "orders of 1 KiB", 1_024, order),
    ("large-orders", "orders of 10 KiB", 10_240, order),
    ("random", "random text of 1 KiB", 1_024, random_text),
];

struct Content {
    description: &'static str,
    details: Vec<String>,
    /// Larger by the envelope, so that both sides store events of the same size.
    messages: Vec<String>,
}

static CONTENT: OnceLock<Content> = OnceLock::new();

impl Content {
    fn of((_, description, bytes, make): Kind) -> Self {
        let texts = |bytes: usize| (0..TEXTS).map(|seed| make(seed, bytes - LABEL_BYTES)).collect();
        Self { description, details: texts(bytes - ENVELOPE_BYTES), messages: texts(bytes) }
    }

    fn chosen() -> &'static Self {
        CONTENT.get_or_init(|| Self::of(KINDS[0]))
    }
}

/// Chooses the content. Without this call, it is `orders`.
///
/// # Errors
/// Fails if the name is unknown, or a content is already in use.
pub fn choose(name: &str) -> Outcome {
    let kind = KINDS.into_iter().find(|kind| kind.0 == name);
    let kind = kind.with_context(|| format!("`--events` must be orders, large-orders or random, not `{name}`"))?;
    ensure!(CONTENT.set(Content::of(kind)).is_ok(), "`--events` can be given only once");
    Ok(())
}

/// Describes the content for a report.
pub fn description() -> &'static str {
    Content::chosen().description
}

fn json(texts: &[String], number: Option<u64>, kind: impl Display) -> String {
    let members = &texts[(number.unwrap_or_default() % TEXTS) as usize][1..];
    match number {
        Some(number) => format!(r#"{{"number":{number},"kind":"{kind}",{members}"#),
        None => format!(r#"{{"kind":"{kind}",{members}"#),
    }
}

/// Returns the detail of a Bascule event.
pub fn detail(number: Option<u64>, kind: impl Display) -> String {
    json(&Content::chosen().details, number, kind)
}

/// Returns the payload of a NATS message.
pub fn message(number: u64) -> Bytes {
    json(&Content::chosen().messages, Some(number), "message").into()
}
