//! Recognizes credentials in text by their format, in linear time.
//!
//! A false match refuses a valid request, so only distinctive formats count. Access key ids are public and do not.
//!
//! A secret access key has no prefix, so any 40 Base64 characters that look random count as one. About one real key in
//! fifty is missed.

use std::borrow::Cow;
use std::ops::Range;

/// What [`redact`] puts in place of a secret.
pub const REDACTED: &str = "[REDACTED]";

/// A secret in a text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// What it is, with an article: `a GitHub token`.
    pub kind: &'static str,
    /// Its position, in bytes.
    pub range: Range<usize>,
}

#[derive(Clone, Copy)]
enum Alphabet {
    Hex,
    Alphanumeric,
    Base64,
    Base64Url,
    EitherBase64,
}

use Alphabet::{Alphanumeric, Base64, Base64Url, EitherBase64, Hex};

impl Alphabet {
    fn has(self, byte: u8) -> bool {
        let symbols: &[u8] = match self {
            Hex => return byte.is_ascii_hexdigit(),
            Alphanumeric => b"",
            Base64 => b"+/",
            Base64Url => b"-_",
            EitherBase64 => b"+/-_=",
        };
        byte.is_ascii_alphanumeric() || symbols.contains(&byte)
    }

    /// Counts the leading bytes that are in the alphabet.
    fn span(self, text: &[u8]) -> usize {
        text.iter().take_while(|byte| self.has(**byte)).count()
    }

    /// The span, if its first `least` bytes could be random. Names and placeholders mostly have letters of one case.
    fn random_span(self, text: &[u8], least: usize) -> Option<usize> {
        let head = text.get(..least).filter(|head| self.span(head) == least)?;
        let mixed = head.iter().any(u8::is_ascii_uppercase) && head.iter().any(u8::is_ascii_lowercase);
        (mixed || matches!(self, Hex)).then(|| self.span(text))
    }
}

/// The kind, its prefixes, and the alphabet and minimum length of what follows.
const PREFIXED: &[(&str, &[&str], Alphabet, usize)] = &[
    ("a Bascule join token", &["bascule1."], Base64Url, 48),
    ("a Bascule link token", &["bascule-link1."], Base64Url, 48),
    ("a Bascule key", &["bascule-key-1 ", "bascule-secret-1 ", "bascule-recovery-private-1 "], Hex, 32),
    ("a webhook signing secret", &["whsec_"], Base64, 32),
    ("a session token", &["IQoJb3JpZ2lu", "FwoGZXIvYXdz"], Base64, 48),
    ("a GitHub token", &["ghp_", "gho_", "ghu_", "ghs_", "ghr_"], Alphanumeric, 36),
    ("a GitHub token", &["github_pat_"], Base64Url, 82),
    ("a GitLab token", &["glpat-"], Base64Url, 20),
    ("a Slack token", &["xoxb-", "xoxp-"], Base64Url, 45),
    ("a Slack webhook URL", &["hooks.slack.com/services/"], Base64, 43),
    ("a Stripe key", &["sk_live_", "rk_live_"], Alphanumeric, 24),
    ("a Google API key", &["AIza"], Base64Url, 35),
    ("a Vault token", &["hvs.", "hvb."], Base64Url, 24),
    ("an npm token", &["npm_"], Alphanumeric, 36),
    ("a PyPI token", &["pypi-AgE"], Base64Url, 48),
    ("an Azure storage key", &["AccountKey="], Base64, 86),
];

/// Returns the first secret in `text`.
#[must_use]
pub fn find(text: &str) -> Option<Found> {
    (0..text.len()).find_map(|start| {
        let (before, rest) = text.as_bytes().split_at(start);
        let (kind, length) = secret_at(before, rest)?;
        Some(Found { kind, range: start..start + length })
    })
}

/// Replaces every secret with [`REDACTED`]. JSON text stays valid.
#[must_use]
pub fn redact(text: &str) -> Cow<'_, str> {
    let (mut clean, mut rest) = (String::new(), text);
    while let Some(Found { range, .. }) = find(rest) {
        clean.extend([&rest[..range.start], REDACTED]);
        rest = &rest[range.end..];
    }
    if clean.is_empty() { Cow::Borrowed(text) } else { Cow::Owned(clean + rest) }
}

/// The first `chars` characters, redacted. Reads a little further, to recognize a secret that the cut would split.
#[must_use]
pub fn excerpt(text: &str, chars: usize) -> String {
    let head = &text[..text.floor_char_boundary(chars.saturating_mul(4).saturating_add(2_048))];
    redact(head).chars().take(chars).collect()
}

/// The kind and length of the secret at the start of `text`. A secret is all ASCII.
fn secret_at(before: &[u8], text: &[u8]) -> Option<(&'static str, usize)> {
    let previous = match before {
        // An escaped line break or tab also separates words.
        [] | [.., b'\\', b'n' | b'r' | b't'] => b' ',
        [.., b'\\'] if matches!(text, [b'n' | b'r' | b't' | b'b' | b'f' | b'u' | b'/', ..]) => return None,
        [.., last] => *last,
    };
    if previous.is_ascii_alphanumeric() {
        return None;
    }
    // Only the user in a URL can start with other punctuation, which is much of a JSON text.
    if !EitherBase64.has(*text.first()?) && !before.ends_with(b"://") {
        return None;
    }
    let named = |kind, length: Option<usize>| Some(kind).zip(length);
    let found = prefixed(text).or_else(|| named("a private key", private_key(text)));
    // The other formats also occur by chance inside long random ids.
    if found.is_some() || b"+-_".contains(&previous) {
        return found;
    }
    named("a JSON Web Token", web_token(text))
        .or_else(|| named("a secret access key", secret_access_key(text)))
        .or_else(|| named("a session token", session_token(text)))
        .or_else(|| named("a password in a URL", before.ends_with(b"://").then(|| user_and_password(text))?))
}

fn prefixed(text: &[u8]) -> Option<(&'static str, usize)> {
    PREFIXED.iter().find_map(|(kind, prefixes, alphabet, least)| {
        let starts = |prefix: &&[u8]| prefix.first() == text.first() && text.starts_with(prefix);
        let prefix = prefixes.iter().map(|prefix| prefix.as_bytes()).find(starts)?;
        Some((*kind, prefix.len() + alphabet.random_span(&text[prefix.len()..], *least)?))
    })
}

/// A PEM header followed by key material. The end line may have been cut off, so all that could be PEM is included.
fn private_key(text: &[u8]) -> Option<usize> {
    let rest = text.strip_prefix(b"-----BEGIN ")?;
    rest.windows(11).take(16).find(|label| *label == b"PRIVATE KEY")?;
    let is_pem = |byte: &&u8| EitherBase64.has(**byte) || byte.is_ascii_whitespace() || b"\\:,.".contains(byte);
    let head = &text[..text.iter().take(256).take_while(is_pem).count()];
    head.split(|byte| !Base64.has(*byte)).find(|word| word.len() >= 32)?;
    let block = &text[..text.iter().take_while(is_pem).count()];
    // A final backslash may escape a quote.
    Some(block.iter().rposition(|byte| *byte != b'\\')? + 1)
}

/// Two encoded JSON objects and a signature.
fn web_token(text: &[u8]) -> Option<usize> {
    let mut rest = text;
    for _ in 0..2 {
        rest = rest.strip_prefix(b"eyJ")?;
        rest = rest[Base64Url.span(rest)..].strip_prefix(b".")?;
    }
    Some(text.len() - rest.len() + Base64Url.random_span(rest, 32)?)
}

/// Bascule's and AWS's have no prefix: they are exactly 40 random Base64 characters. The limits below exclude
/// hashes, paths and names in camel case, and miss about one key in fifty.
fn secret_access_key(text: &[u8]) -> Option<usize> {
    let (key, after) = text.split_at_checked(40)?;
    if after.first().is_some_and(|byte| EitherBase64.has(*byte)) || Base64.span(key) < 40 || Hex.span(key) == 40 {
        return None;
    }
    let lowercase_runs = || key.split(|byte| !byte.is_ascii_lowercase()).filter(|run| !run.is_empty());
    let is_word = |run: &&[u8]| run.len() >= 3 && run.iter().any(|byte| b"aeiou".contains(byte));
    let letters_in_words: usize = lowercase_runs().filter(is_word).map(<[u8]>::len).sum();
    let capitals = key.iter().filter(|byte| byte.is_ascii_uppercase()).count();
    (capitals >= 8 && lowercase_runs().count() >= 6 && letters_in_words <= 12).then_some(40)
}

/// Bascule's session tokens are long, and their first byte is 1. So is that of AWS KMS ciphertext, which is no secret.
fn session_token(text: &[u8]) -> Option<usize> {
    match text {
        [b'A', b'Q', b'I', b'C' | b'D', b'A', b'H', ..] => None,
        [b'A', b'Q'..=b'Z' | b'a'..=b'f', ..] if text.iter().take(200).any(u8::is_ascii_digit) => {
            EitherBase64.random_span(text, 200)
        }
        _ => None,
    }
}

/// `user:password` before an `@`. A short password, or one without a digit, is taken for a placeholder.
fn user_and_password(text: &[u8]) -> Option<usize> {
    let length = text.iter().position(|byte| !byte.is_ascii_alphanumeric() && !b"-._~%!$&*+=:".contains(byte))?;
    let password = text[..length].splitn(2, |byte| *byte == b':').nth(1)?;
    let is_real = password.len() >= 8 && password.iter().any(u8::is_ascii_digit) && !password.starts_with(b"$");
    (text[length] == b'@' && is_real).then_some(length)
}

#[cfg(test)]
mod tests;
