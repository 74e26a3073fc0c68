//! The link token: what one region gives another, so that the two clusters come to trust each other.
//!
//! The format is `bascule-link1.` followed by unpadded base64url of: cluster id (16 bytes), secret (32), expiry in Unix
//! milliseconds (8, big-endian), the two regions, the CA certificate, the accounts joined by commas, and a checksum.
//! Each item of variable size has a two-byte length prefix. The checksum is the first 8 bytes of SHA-256 over a label
//! and all preceding bytes.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use zeroize::Zeroizing;

use bascule_model::id::ClusterId;
use bascule_model::time::Millis;

use crate::error::Error;
use crate::peer::sha256;

/// How every link token begins.
pub const PREFIX: &str = "bascule-link1.";
/// The longest token. It is the limit of a secret in the API.
const LIMIT_BYTES: usize = 8_192;
const LABEL: &[u8] = b"bascule link token";
const CHECK_BYTES: usize = 8;

/// A link token. Its secret is omitted from `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct LinkToken {
    /// The region that sends events, and issued the token.
    pub from_region: String,
    /// The region that receives them.
    pub to_region: String,
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// The sender's CA certificate, as DER.
    pub ca: Vec<u8>,
    /// What the receiver shows the sender, to prove that it was given the token.
    pub secret: [u8; 32],
    /// The sender's accounts that may forward, or `*`.
    pub accounts: Vec<String>,
    /// When the sender stops accepting the secret, by its own clock.
    pub expires: Millis,
}

impl LinkToken {
    /// Parses a token. Ignores white space, quotes and byte order marks, which pasting adds. Does not check the expiry.
    ///
    /// # Errors
    /// Fails with [`Error::BadLinkToken`], which never includes the token's contents.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let is_noise = |it: char| it.is_whitespace() || "\"'`\u{2018}\u{2019}\u{201c}\u{201d}\u{feff}".contains(it);
        let text: String = text.chars().filter(|it| !is_noise(*it)).take(LIMIT_BYTES + 1).collect();
        let text = Zeroizing::new(text);
        if text.len() > LIMIT_BYTES {
            return Err(refused("it is too long"));
        }
        let body = text.strip_prefix(PREFIX).ok_or_else(|| refused("it does not begin with `bascule-link1.`"))?;
        let altered = || refused("it is incomplete or was altered: copy the whole token");
        let bytes = Zeroizing::new(URL_SAFE_NO_PAD.decode(body).map_err(|_| altered())?);
        let (rest, sum) = bytes.split_last_chunk::<CHECK_BYTES>().ok_or_else(altered)?;
        if checksum(rest)?[..CHECK_BYTES] != sum[..] {
            return Err(altered());
        }
        Self::read(rest).ok_or_else(|| refused("it is malformed"))
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let (cluster, rest) = bytes.split_first_chunk::<16>()?;
        let (secret, rest) = rest.split_first_chunk::<32>()?;
        let (expires, rest) = rest.split_first_chunk::<8>()?;
        let (from_region, rest) = split_item(rest)?;
        let (to_region, rest) = split_item(rest)?;
        let (ca, rest) = split_item(rest)?;
        let (accounts, _) = split_item(rest).filter(|(_, rest)| rest.is_empty())?;
        // These texts are printed and quoted in errors.
        let text =
            |item: &[u8]| String::from_utf8(item.to_vec()).ok().filter(|_| item.iter().all(u8::is_ascii_graphic));
        Some(Self {
            from_region: text(from_region)?,
            to_region: text(to_region)?,
            cluster: ClusterId(*cluster),
            ca: ca.to_vec(),
            secret: *secret,
            accounts: text(accounts)?.split_terminator(',').map(str::to_owned).collect(),
            expires: Millis(u64::from_be_bytes(*expires)),
        })
    }

    /// Encodes the token as one line of ASCII, which contains the secret.
    ///
    /// # Errors
    /// Fails if the token would be too long to be redeemed, or if this build lacks SHA-256.
    pub fn encode(&self) -> Result<String, Error> {
        let too_long = || refused("it would be too long, because the CA certificate is too large");
        let mut bytes = Zeroizing::new(self.cluster.0.to_vec());
        bytes.extend_from_slice(&self.secret);
        bytes.extend_from_slice(&self.expires.0.to_be_bytes());
        let accounts = self.accounts.join(",");
        for item in [self.from_region.as_bytes(), self.to_region.as_bytes(), self.ca.as_slice(), accounts.as_bytes()] {
            bytes.extend_from_slice(&u16::try_from(item.len()).map_err(|_| too_long())?.to_be_bytes());
            bytes.extend_from_slice(item);
        }
        let sum = checksum(&bytes)?;
        bytes.extend_from_slice(&sum[..CHECK_BYTES]);
        let text = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(&bytes[..]));
        if text.len() > LIMIT_BYTES { Err(too_long()) } else { Ok(text) }
    }

    /// Checks that `ca` is one certificate of a CA.
    ///
    /// # Errors
    /// Fails with [`Error::BadLinkToken`] if it is not.
    pub fn check_ca(&self) -> Result<(), Error> {
        match x509_parser::parse_x509_certificate(&self.ca) {
            Ok((rest, certificate)) if rest.is_empty() && certificate.is_ca() => Ok(()),
            _ => Err(refused("it does not contain a CA certificate")),
        }
    }
}

impl fmt::Debug for LinkToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LinkToken")
            .field("from_region", &self.from_region)
            .field("to_region", &self.to_region)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// Returns SHA-256 of a token's secret, which is all that the sender stores, or of a CA certificate.
///
/// # Errors
/// Fails if this build lacks SHA-256.
pub fn digest(bytes: &[u8]) -> Result<[u8; 32], Error> {
    sha256(bytes)
}

fn checksum(bytes: &[u8]) -> Result<[u8; 32], Error> {
    sha256(&Zeroizing::new([LABEL, bytes].concat()))
}

fn split_item(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<2>()?;
    rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))
}

const fn refused(reason: &'static str) -> Error {
    Error::BadLinkToken { reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> LinkToken {
        LinkToken {
            from_region: "us-east-1".to_owned(),
            to_region: "eu-west-1".to_owned(),
            cluster: ClusterId([7; 16]),
            ca: vec![9; 40],
            secret: [0xa5; 32],
            accounts: vec!["111122223333".to_owned(), "444455556666".to_owned()],
            expires: Millis(1_900_000_000_000),
        }
    }

    #[test]
    fn link_token_survives_pasting_and_hides_its_secret() {
        let text = token().encode().unwrap();
        let (first, second) = text.split_at(60);
        for pasted in [text.clone(), format!("\u{feff}\"{text}\"\r\n"), format!(" '{first}\r\n  {second}' ")] {
            assert_eq!(LinkToken::parse(&pasted).unwrap(), token(), "{pasted}");
        }
        assert!(!format!("{:?}", token()).contains("165"));
    }

    #[test]
    fn damaged_link_token_is_refused() {
        let text = token().encode().unwrap();
        let with_escape = LinkToken { from_region: "\u{1b}[2J".to_owned(), ..token() }.encode().unwrap();
        for (text, part) in [
            ("", "does not begin"),
            ("bascule1.AAAA", "does not begin"),
            ("bascule-link1.", "incomplete"),
            (&text[..text.len() - 4], "incomplete"),
            (format!("{text}\u{e4}").as_str(), "altered"),
            (text.repeat(100).as_str(), "too long"),
            (with_escape.as_str(), "malformed"),
        ] {
            let error = LinkToken::parse(text).unwrap_err().to_string();
            assert!(error.contains(part), "{part}: {error}");
        }
        for at in PREFIX.len()..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
            assert!(LinkToken::parse(std::str::from_utf8(&bytes).unwrap()).is_err(), "{at}");
        }
        assert!(token().check_ca().is_err());
        assert!(LinkToken { ca: vec![0; LIMIT_BYTES], ..token() }.encode().is_err());
    }
}
