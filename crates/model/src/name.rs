//! Validated types for user-chosen names.

use std::fmt;

use crate::fault::Fault;
use crate::limits::{
    ACCESS_KEY_ID_LIMIT_CHARS, ACCESS_KEY_ID_MIN_CHARS, BUS_NAME_LIMIT_CHARS, NAME_LIMIT_CHARS,
    POLICY_NAME_LIMIT_CHARS, PRINCIPAL_NAME_LIMIT_CHARS, QUEUE_NAME_LIMIT_CHARS, ZONE_NAME_LIMIT_CHARS,
};

/// Checks for `[.\-_A-Za-z0-9]`, the characters allowed in rule, target, connection and API destination names.
const fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_')
}

const fn is_bus(byte: u8) -> bool {
    is_plain(byte) || byte == b'/'
}

const fn is_queue(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

/// Checks for `[\w+=,.@-]`, the characters allowed in IAM names (`reference_iam-quotas`).
const fn is_iam(byte: u8) -> bool {
    is_plain(byte) || matches!(byte, b'+' | b'=' | b',' | b'@')
}

fn checked(field: &str, text: &str, max: usize, letter: fn(u8) -> bool, set: &str) -> Result<String, Fault> {
    if text.is_empty() || text.len() > max {
        return Err(Fault::invalid(field, format!("it must have 1 to {max} characters"), text));
    }
    if !text.bytes().all(letter) {
        return Err(Fault::invalid(field, format!("it must match `{set}+`"), text));
    }
    Ok(text.to_owned())
}

macro_rules! name {
    ($name:ident, $field:literal, $max:expr, $letter:ident, $set:literal, $what:literal) => {
        name!($name, |text| checked($field, text, $max, $letter, $set), $what);
    };
    ($name:ident, $check:expr, $what:literal) => {
        #[doc = $what]
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(String);

        impl $name {
            /// Reads a name.
            ///
            /// # Errors
            /// Fails if the length or a character is not allowed.
            pub fn parse(text: &str) -> Result<Self, Fault> {
                ($check)(text).map(Self)
            }

            /// The text.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(out, "{:?}", self.0)
            }
        }
    };
}

name!(BusName, "EventBusName", BUS_NAME_LIMIT_CHARS, is_bus, r"[/\.\-_A-Za-z0-9]", "A bus name: 1 to 256 characters.");
name!(RuleName, "Name", NAME_LIMIT_CHARS, is_plain, r"[\.\-_A-Za-z0-9]", "A rule name: 1 to 64 characters.");
name!(TargetId, "Id", NAME_LIMIT_CHARS, is_plain, r"[\.\-_A-Za-z0-9]", "A target id: 1 to 64 characters.");
name!(
    ConnectionName,
    "Name",
    NAME_LIMIT_CHARS,
    is_plain,
    r"[\.\-_A-Za-z0-9]",
    "A connection name: 1 to 64 characters."
);
name!(
    DestinationName,
    "Name",
    NAME_LIMIT_CHARS,
    is_plain,
    r"[\.\-_A-Za-z0-9]",
    "An API destination name: 1 to 64 characters."
);
name!(QueueName, queue_name, "A queue name: 1 to 80 characters, which end in `.fifo` for a FIFO queue.");

fn queue_name(text: &str) -> Result<String, Fault> {
    let stem = text.strip_suffix(QueueName::FIFO_SUFFIX).filter(|stem| !stem.is_empty() && stem.bytes().all(is_queue));
    checked(
        "QueueName",
        text,
        QUEUE_NAME_LIMIT_CHARS,
        if stem.is_some() { is_plain } else { is_queue },
        r"[\-_A-Za-z0-9]",
    )
}

impl QueueName {
    /// The end of a FIFO queue's name.
    pub const FIFO_SUFFIX: &str = ".fifo";

    /// Whether it names a FIFO queue.
    #[must_use]
    pub fn is_fifo(&self) -> bool {
        self.0.ends_with(Self::FIFO_SUFFIX)
    }
}

name!(RoleName, "RoleName", PRINCIPAL_NAME_LIMIT_CHARS, is_iam, r"[\w+=,.@-]", "A role name: 1 to 64 characters.");
name!(UserName, "UserName", PRINCIPAL_NAME_LIMIT_CHARS, is_iam, r"[\w+=,.@-]", "A user name: 1 to 64 characters.");
name!(PolicyName, "PolicyName", POLICY_NAME_LIMIT_CHARS, is_iam, r"[\w+=,.@-]", "A policy name: 1 to 128 characters.");

name!(ZoneName, "Zone", ZONE_NAME_LIMIT_CHARS, is_queue, r"[\-_A-Za-z0-9]", "A zone name: 1 to 64 characters.");

impl BusName {
    /// The name of every account's default bus.
    pub const DEFAULT: &'static str = "default";

    /// The default bus.
    #[must_use]
    pub fn default_bus() -> Self {
        Self(Self::DEFAULT.to_owned())
    }

    /// Parses the name of a custom bus.
    ///
    /// # Errors
    /// Fails like [`BusName::parse`], or if the name contains `/`, which is reserved for partner buses.
    pub fn parse_custom(text: &str) -> Result<Self, Fault> {
        let name = Self::parse(text)?;
        if name.is_partner() {
            return Err(Fault::invalid("Name", "only a partner event bus may have `/` in its name", text));
        }
        Ok(name)
    }

    /// Whether this is an account's default bus.
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.0 == Self::DEFAULT
    }

    /// Whether this is the name of a partner bus.
    #[must_use]
    pub fn is_partner(&self) -> bool {
        self.0.contains('/')
    }
}

/// An access key id: 16 to 128 characters from `A-Za-z0-9_`, as in IAM (`API_UpdateAccessKey`).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AccessKeyId(String);

impl AccessKeyId {
    /// The prefix of a user's access key id (`reference_identifiers`).
    pub const PREFIX: &'static str = "AKIA";

    /// Reads an id.
    ///
    /// # Errors
    /// Fails if the length or a character is not allowed.
    pub fn parse(text: &str) -> Result<Self, Fault> {
        let (least, most) = (ACCESS_KEY_ID_MIN_CHARS, ACCESS_KEY_ID_LIMIT_CHARS);
        let letter = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        if !(least..=most).contains(&text.len()) || !text.bytes().all(letter) {
            let reason = format!("it must be {least} to {most} of `A-Za-z0-9_`");
            return Err(Fault::invalid("AccessKeyId", reason, text));
        }
        Ok(Self(text.to_owned()))
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for AccessKeyId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl fmt::Debug for AccessKeyId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}", self.0)
    }
}

/// A 12-digit account id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct AccountId(u64);

impl AccountId {
    /// The exclusive upper bound of account ids.
    const END: u64 = 1_000_000_000_000;

    /// Reads twelve digits.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn parse(text: &str) -> Result<Self, Fault> {
        let refused = || Fault::invalid("Account", "it must have twelve digits", text);
        if text.len() != 12 || !text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(refused());
        }
        text.parse().map(Self).map_err(|_| refused())
    }

    /// Converts a number to an account id, if it is below 10¹².
    #[must_use]
    pub const fn from_number(number: u64) -> Option<Self> {
        if number < Self::END { Some(Self(number)) } else { None }
    }

    /// The id as a number.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0
    }
}

impl fmt::Display for AccountId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Every event and permission check needs this text, and padding with `{:012}` writes one zero at a time.
        let (mut digits, mut rest) = ([b'0'; 12], self.0);
        for digit in digits.iter_mut().rev() {
            *digit += (rest % 10) as u8;
            rest /= 10;
        }
        out.write_str(str::from_utf8(&digits).map_err(|_| fmt::Error)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<T: fmt::Display>(parse: fn(&str) -> Result<T, Fault>, good: &[&str], bad: &[&str]) {
        for text in good {
            assert_eq!(parse(text).map(|name| name.to_string()), Ok((*text).to_owned()));
        }
        for text in bad {
            assert!(matches!(parse(text), Err(Fault::Invalid { .. })), "{text}");
        }
    }

    #[test]
    fn name_limits_are_enforced() {
        let of = |length: usize| "a".repeat(length);
        let (l64, l65, l80, l81, l256, l257) = (of(64), of(65), of(80), of(81), of(256), of(257));
        let plain_bad = ["", &l65, "a/b", "a b", "ä", "a:b", "a\n", "*"];
        check(RuleName::parse, &["a", &l64, "A.b-C_9"], &plain_bad);
        check(TargetId::parse, &["a", &l64, "A.b-C_9"], &plain_bad);
        check(ConnectionName::parse, &["a", &l64, "A.b-C_9"], &plain_bad);
        check(DestinationName::parse, &["a", &l64, "A.b-C_9"], &plain_bad);
        check(BusName::parse, &["a", &l256, "aws.partner/x/y", "default"], &["", &l257, "a b", "ä", "a:b"]);
        check(BusName::parse_custom, &["a", &l256, "A.b-C_9"], &["", &l257, "a/b"]);
        check(QueueName::parse, &["a", &l80, "A-b_9", "a.fifo"], &["", &l81, ".fifo", "a.b.fifo", "a/b", "ä"]);
        let (l128, l129) = (of(128), of(129));
        check(RoleName::parse, &["a", &l64, "A.b-C_9+=,@"], &["", &l65, "a/b", "a b", "ä", "*", "a:b"]);
        check(UserName::parse, &["a", &l64, "A.b-C_9+=,@"], &["", &l65, "a/b", "a b", "ä", "*", "a:b"]);
        check(PolicyName::parse, &["a", &l128, "A.b-C_9+=,@"], &["", &l129, "a/b", "a b", "ä", "*", "a:b"]);
        let of_key = |length: usize| "K".repeat(length);
        check(
            AccessKeyId::parse,
            &["AKIA234567ABCDEFGHIJ", &of_key(16), &of_key(128), "a_Z0a_Z0a_Z0a_Z0"],
            &["", &of_key(15), &of_key(129), "AKIA234567ABCDEF-HIJ", "AKIA234567ABCDEFGHI/", "AKIA234567ABCDEFGHIÄ"],
        );
        check(
            AccountId::parse,
            &["000000000000", "999999999999", "012345678901"],
            &["", "12345678901", "1234567890123", "12345678901a", "+12345678901"],
        );
        assert_eq!(AccountId::from_number(1_000_000_000_000), None);
        assert!(BusName::default_bus().is_default() && !BusName::default_bus().is_partner());
    }
}
