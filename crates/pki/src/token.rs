//! The join token: the cluster id, CA fingerprint, member addresses, and a secret that admits one node.
//!
//! The format is `bascule1.` followed by unpadded base64url of: format (1 byte), cluster id (16), secret (32), CA
//! fingerprint (32), expiry in Unix seconds (8, big-endian), token id, member count (1), member addresses, and a
//! checksum. Each string has a one-byte length prefix. The checksum is the first 8 bytes of SHA-256 over a label and
//! all preceding bytes.

use std::fmt;
use std::net::Ipv6Addr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use zeroize::Zeroizing;

use bascule_model::id::ClusterId;

use crate::error::Error;
use crate::limits::{
    ADDRESS_MAX_BYTES, DNS_NAME_MAX_BYTES, TOKEN_ID_MAX_BYTES, TOKEN_MAX_CHARS, TOKEN_MEMBERS_MAX_COUNT,
};
use crate::peer::sha256;

const PREFIX: &str = "bascule1.";
const FORMAT: u8 = 1;
const LABEL: &[u8] = b"bascule join token";
const CHECK_BYTES: usize = 8;

/// A join token. Its secret is omitted from `Debug` output and zeroed on drop.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    cluster: ClusterId,
    id: String,
    secret: Zeroizing<[u8; 32]>,
    authority_sha256: [u8; 32],
    expires_unix_s: u64,
    members: Vec<String>,
}

impl Token {
    /// Creates a token. `id` has 1 to 64 characters from `A-Z a-z 0-9 _ -`, and `members` has 1 to 16 peer addresses as
    /// `host:port`.
    ///
    /// # Errors
    /// Fails if `id` or `members` is invalid.
    pub fn new(
        cluster: ClusterId,
        id: String,
        secret: [u8; 32],
        authority_sha256: [u8; 32],
        expires_unix_s: u64,
        members: Vec<String>,
    ) -> Result<Self, Error> {
        let secret = Zeroizing::new(secret);
        let plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        if id.is_empty() || id.len() > TOKEN_ID_MAX_BYTES || !plain {
            return Err(refused("its id is invalid"));
        }
        if members.is_empty() || members.len() > TOKEN_MEMBERS_MAX_COUNT {
            return Err(refused("it lists no members or too many"));
        }
        if members.iter().any(|member| address_error(member).is_some()) {
            return Err(refused("a member address is not a valid `host:port`"));
        }
        Ok(Self { cluster, id, secret, authority_sha256, expires_unix_s, members })
    }

    /// Parses a token, ignoring surrounding whitespace. Does not check the expiry.
    ///
    /// # Errors
    /// Fails with [`Error::BadToken`], which never includes the token's contents.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        if text.len() > TOKEN_MAX_CHARS {
            return Err(refused("it is too long"));
        }
        let body = text.strip_prefix(PREFIX).ok_or_else(|| refused("it does not begin with `bascule1.`"))?;
        let bytes = URL_SAFE_NO_PAD.decode(body).map_err(|_| refused("it contains an invalid character"))?;
        let bytes = Zeroizing::new(bytes);
        let (rest, sum) =
            bytes.split_last_chunk::<CHECK_BYTES>().ok_or_else(|| refused("it is incomplete: copy the whole token"))?;
        if check(rest)? != *sum {
            return Err(refused("it is incomplete or was altered: copy the whole token"));
        }
        TokenReader(rest).token()
    }

    /// Encodes the token as one line of ASCII. It contains the secret, so display it only once.
    ///
    /// # Errors
    /// Fails if this build lacks SHA-256.
    pub fn render(&self) -> Result<String, Error> {
        let mut bytes = Zeroizing::new(vec![FORMAT]);
        bytes.extend_from_slice(&self.cluster.0);
        bytes.extend_from_slice(&self.secret[..]);
        bytes.extend_from_slice(&self.authority_sha256);
        bytes.extend_from_slice(&self.expires_unix_s.to_be_bytes());
        push_prefixed(&mut bytes, self.id.as_bytes());
        bytes.push(u8::try_from(self.members.len()).unwrap_or(u8::MAX));
        for member in &self.members {
            push_prefixed(&mut bytes, member.as_bytes());
        }
        let sum = check(&bytes)?;
        bytes.extend_from_slice(&sum);
        Ok(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(&bytes[..])))
    }

    /// The cluster.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns the id under which the cluster stores the token.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the secret. Send it only to a member that was verified against the cluster CA.
    #[must_use]
    pub fn expose_secret(&self) -> &[u8; 32] {
        &self.secret
    }

    /// Returns the SHA-256 fingerprint of the CA certificate.
    #[must_use]
    pub const fn authority_sha256(&self) -> [u8; 32] {
        self.authority_sha256
    }

    /// Returns the expiry time, in seconds since the Unix epoch.
    #[must_use]
    pub const fn expires_unix_s(&self) -> u64 {
        self.expires_unix_s
    }

    /// Peer addresses of members, `host:port`.
    #[must_use]
    pub fn members(&self) -> &[String] {
        &self.members
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token")
            .field("cluster", &self.cluster)
            .field("id", &self.id)
            .field("expires_unix_s", &self.expires_unix_s)
            .field("members", &self.members)
            .finish_non_exhaustive()
    }
}

/// Returns why a `host:port` address is invalid, if it is. The host must be a DNS name, an IPv4 address or a bracketed
/// IPv6 address, and the port must not be 0.
#[must_use]
pub fn address_error(address: &str) -> Option<&'static str> {
    if address.len() > ADDRESS_MAX_BYTES {
        return Some("it is too long");
    }
    let Some((host, port)) = address.rsplit_once(':') else { return Some("it has no port") };
    if !port.bytes().all(|byte| byte.is_ascii_digit()) || !port.parse::<u16>().is_ok_and(|port| port > 0) {
        return Some("the port is invalid");
    }
    if let Some(six) = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        return six.parse::<Ipv6Addr>().is_err().then_some("the IPv6 address is invalid");
    }
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let fits = !host.is_empty() && host.len() <= DNS_NAME_MAX_BYTES && host.bytes().all(plain);
    (!fits).then_some("the host name is invalid")
}

fn push_prefixed(bytes: &mut Vec<u8>, text: &[u8]) {
    // The limits on ids and addresses keep the length within one byte.
    bytes.push(u8::try_from(text.len()).unwrap_or(u8::MAX));
    bytes.extend_from_slice(text);
}

fn check(bytes: &[u8]) -> Result<[u8; CHECK_BYTES], Error> {
    let whole = sha256(&Zeroizing::new([LABEL, bytes].concat()))?;
    let mut first = [0; CHECK_BYTES];
    first.copy_from_slice(&whole[..CHECK_BYTES]);
    Ok(first)
}

const fn refused(reason: &'static str) -> Error {
    Error::BadToken { reason }
}

/// A cursor over the remaining token bytes.
struct TokenReader<'a>(&'a [u8]);

impl TokenReader<'_> {
    fn token(mut self) -> Result<Token, Error> {
        let [format] = self.take()?;
        if format != FORMAT {
            return Err(refused("this build does not know its format"));
        }
        let cluster = ClusterId(self.take()?);
        let secret = Zeroizing::new(self.take()?);
        let authority_sha256 = self.take()?;
        let expires_unix_s = u64::from_be_bytes(self.take()?);
        let id = self.text()?;
        let [count] = self.take()?;
        let members = (0..count).map(|_| self.text()).collect::<Result<Vec<_>, _>>()?;
        if !self.0.is_empty() {
            return Err(refused("it has trailing data"));
        }
        Token::new(cluster, id, *secret, authority_sha256, expires_unix_s, members)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let (first, rest) = self.0.split_first_chunk::<N>().ok_or_else(|| refused("it is truncated"))?;
        self.0 = rest;
        Ok(*first)
    }

    fn text(&mut self) -> Result<String, Error> {
        let [length] = self.take()?;
        let (text, rest) = self.0.split_at_checked(usize::from(length)).ok_or_else(|| refused("it is truncated"))?;
        self.0 = rest;
        String::from_utf8(text.to_vec()).map_err(|_| refused("it contains invalid UTF-8"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(id: &str, members: &[&str]) -> Result<Token, Error> {
        let members = members.iter().map(|member| (*member).to_owned()).collect();
        Token::new(ClusterId([7; 16]), id.to_owned(), [0xa5; 32], [9; 32], 1_900_000_000, members)
    }

    fn check_refused(text: &str, part: &str) {
        let error = Token::parse(text).unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
        assert!(text.len() < 12 || !error.contains(&text[text.len() - 12..]), "{error}");
    }

    /// Encodes arbitrary bytes as a token with a valid checksum.
    fn written(bytes: &[u8]) -> String {
        let whole = [bytes, &check(bytes).unwrap()].concat();
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(whole))
    }

    #[test]
    fn join_token_round_trips_and_hides_its_secret() {
        let made = token("t-1_A", &["n1.test:6473", "10.0.0.2:1", "[::1]:65535"]).unwrap();
        let text = made.render().unwrap();
        assert!(text.starts_with("bascule1.") && text.is_ascii() && !text.contains('='));
        assert_eq!(Token::parse(&format!(" {text}\n")).unwrap(), made);
        assert_eq!((made.id(), made.members().len(), made.expires_unix_s()), ("t-1_A", 3, 1_900_000_000));
        assert_eq!((made.expose_secret(), made.authority_sha256()), (&[0xa5; 32], [9; 32]));
        let shown = format!("{made:?}");
        assert!(!shown.contains("165") && !shown.contains("a5a5"), "{shown}");
    }

    #[test]
    fn malformed_join_token_is_rejected_without_quoting_it() {
        let text = token("t", &["n1.test:6473"]).unwrap().render().unwrap();
        check_refused("", "does not begin");
        check_refused("bascule2.AAAAAAAAAAAAAAAA", "does not begin");
        check_refused(&format!("{text}="), "an invalid character");
        check_refused(&format!("{}\u{e4}", &text[..text.len() - 1]), "an invalid character");
        check_refused(&text[..text.len() - 4], "is incomplete");
        check_refused("bascule1.AAAA", "is incomplete");
        check_refused(&"b".repeat(TOKEN_MAX_CHARS + 1), "too long");
        // Changing any single character is detected.
        for at in PREFIX.len()..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
            assert!(Token::parse(std::str::from_utf8(&bytes).unwrap()).is_err(), "{at}");
        }
        let body = URL_SAFE_NO_PAD.decode(&text[PREFIX.len()..]).unwrap();
        let body = &body[..body.len() - CHECK_BYTES];
        assert_eq!(written(body), text);
        check_refused(&written(&[&[2], &body[1..]].concat()), "format");
        check_refused(&written(&body[..body.len() - 1]), "is truncated");
        check_refused(&written(&body[..20]), "is truncated");
        check_refused(&written(&[body, &[0]].concat()), "trailing data");
    }

    #[test]
    fn token_ids_and_member_addresses_are_validated() {
        for (id, members, part) in [
            ("", &["a:1"][..], "id"),
            ("a b", &["a:1"], "id"),
            (&"a".repeat(65), &["a:1"], "id"),
            ("a", &[], "no member"),
            ("a", &["a:1"; 17], "too many"),
            ("a", &["a"], "host:port"),
        ] {
            assert!(token(id, members).unwrap_err().to_string().contains(part), "{id} {members:?}");
        }
        for good in ["a:1", "a.b-c_d:65535", "10.0.0.1:6473", "[2001:db8::1]:6473"] {
            assert_eq!(address_error(good), None, "{good}");
        }
        for bad in ["", "a", ":1", "a:", "a:0", "a:65536", "a:+1", "a:1:2", "::1:5", "[::1:5", "[a]:5", "a b:1", "ä:1"]
        {
            assert!(address_error(bad).is_some(), "{bad}");
        }
        assert!(address_error(&format!("{}:1", "a".repeat(300))).is_some());
    }
}
