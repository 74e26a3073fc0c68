//! Restricts outgoing connections to public addresses and ranges that the operator allows.
//!
//! The resolved addresses are checked at connection time, which defeats DNS rebinding. A name is rejected if any of its
//! addresses is forbidden.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bascule_model::name::AccountId;

use crate::address::Address;
use crate::allowed_range::AllowedRange;
pub use crate::allowed_range::Dialer;

/// A malformed address range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The range itself.
    #[error("`{0}` is not an address range such as `10.0.0.0/8` or `fd00::/8`")]
    Range(String),
    /// A word after it.
    #[error("`{0}` is not a condition such as `account=111122223333`, `port=443` or `port=9092-9094`")]
    Condition(String),
}

/// An address that targets may not use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "address `{0}` is not public; to allow it, add its range to `delivery.allow_private`, with `account=ID` for a member account"
)]
pub struct ForbiddenAddress(pub IpAddr);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CidrRange {
    base: u128,
    bits: u32,
    is_v4: bool,
}

/// The policy for outgoing connections.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Egress {
    allowed: Vec<AllowedRange>,
    /// Exceptions from `allowed`.
    denied: Vec<CidrRange>,
    /// The ranges of other rules. What those keep for certain accounts stays closed to the rest.
    outer: Vec<AllowedRange>,
    is_unrestricted: bool,
}

/// IPv4 ranges without public addresses (<https://www.iana.org/assignments/iana-ipv4-special-registry/>).
const SPECIAL_V4: [(Ipv4Addr, u32); 15] = [
    (Ipv4Addr::new(0, 0, 0, 0), 8),
    (Ipv4Addr::new(10, 0, 0, 0), 8),
    (Ipv4Addr::new(100, 64, 0, 0), 10),
    (Ipv4Addr::new(127, 0, 0, 0), 8),
    (Ipv4Addr::new(169, 254, 0, 0), 16),
    (Ipv4Addr::new(172, 16, 0, 0), 12),
    (Ipv4Addr::new(192, 0, 0, 0), 24),
    (Ipv4Addr::new(192, 0, 2, 0), 24),
    (Ipv4Addr::new(192, 88, 99, 0), 24),
    (Ipv4Addr::new(192, 168, 0, 0), 16),
    (Ipv4Addr::new(198, 18, 0, 0), 15),
    (Ipv4Addr::new(198, 51, 100, 0), 24),
    (Ipv4Addr::new(203, 0, 113, 0), 24),
    (Ipv4Addr::new(224, 0, 0, 0), 4),
    (Ipv4Addr::new(240, 0, 0, 0), 4),
];

/// Non-public IPv6 ranges, including those that embed an IPv4 address: NAT64, 6to4 and Teredo.
const SPECIAL_V6: [(Ipv6Addr, u32); 13] = [
    (Ipv6Addr::UNSPECIFIED, 96),
    (Ipv6Addr::new(0x64, 0xff9b, 0, 0, 0, 0, 0, 0), 32),
    (Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 0), 64),
    (Ipv6Addr::new(0x2001, 0, 0, 0, 0, 0, 0, 0), 23),
    (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0), 32),
    (Ipv6Addr::new(0x2002, 0, 0, 0, 0, 0, 0, 0), 16),
    (Ipv6Addr::new(0, 0, 0, 0, 0xffff, 0, 0, 0), 96),
    (Ipv6Addr::new(0x3fff, 0, 0, 0, 0, 0, 0, 0), 20),
    (Ipv6Addr::new(0x5f00, 0, 0, 0, 0, 0, 0, 0), 16),
    (Ipv6Addr::new(0xfc00, 0, 0, 0, 0, 0, 0, 0), 7),
    (Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0), 10),
    (Ipv6Addr::new(0xfec0, 0, 0, 0, 0, 0, 0, 0), 10),
    (Ipv6Addr::new(0xff00, 0, 0, 0, 0, 0, 0, 0), 8),
];

/// The ranges that are not public, but in which another region may be.
const LINK_RANGES: [&str; 8] = [
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "::1/128",
    "fc00::/7",
];

/// The metadata services of cloud providers that are not on a link-local address.
const METADATA_RANGES: [&str; 4] = ["100.100.100.200/32", "168.63.129.16/32", "fd00:ec2::/32", "fd20:ce::254/128"];

impl Egress {
    /// Allows public addresses and the given CIDR ranges.
    ///
    /// # Errors
    /// Fails on the first malformed range.
    pub fn new(allow: Vec<String>) -> Result<Self, Error> {
        let ranges = allow.into_iter().map(|text| AllowedRange::parse(&text));
        Ok(Self { allowed: ranges.collect::<Result<_, _>>()?, ..Self::default() })
    }

    /// Allows every address, also in plain text. Only for addresses that the operator has chosen.
    #[must_use]
    pub fn anywhere() -> Self {
        Self { is_unrestricted: true, ..Self::default() }
    }

    /// Allows public, private and loopback addresses, for links to other regions.
    #[must_use]
    pub fn for_links() -> Self {
        let allowed = LINK_RANGES.into_iter().flat_map(AllowedRange::parse).collect();
        Self { allowed, denied: METADATA_RANGES.into_iter().filter_map(range).collect(), ..Self::default() }
    }

    /// Whether some range is meant for this account, and not for all.
    pub(crate) fn names(&self, account: AccountId) -> bool {
        self.allowed.iter().chain(&self.outer).any(|range| range.accounts.contains(&account))
    }

    /// Keeps these rules from opening what `outer` keeps for other accounts.
    pub(crate) fn within(self, outer: &Self) -> Self {
        Self { outer: outer.allowed.clone(), ..self }
    }

    fn is_allowed(&self, to: SocketAddr, who: Dialer) -> bool {
        let is_kept_for_others =
            self.outer.iter().any(|it| it.reserves(to)) && !self.outer.iter().any(|it| it.allows(to, who));
        self.allowed.iter().any(|range| range.allows(to, who) && (!is_kept_for_others || range.names(who)))
    }

    /// Whether a connection may be made to this address.
    ///
    /// # Errors
    /// Fails if the address is neither public nor in an allowed range.
    pub fn check(&self, to: SocketAddr, who: impl Into<Dialer>) -> Result<(), ForbiddenAddress> {
        // An IPv4-mapped address connects to the IPv4 address, so check that.
        let real = to.ip().to_canonical();
        let allowed = self.is_unrestricted || self.is_allowed(to, who.into());
        let denied = self.denied.iter().any(|range| range.has(real));
        if !denied && (allowed || is_public(real)) { Ok(()) } else { Err(ForbiddenAddress(to.ip())) }
    }

    /// Whether plain text may be allowed to a host. The addresses of a name are known only when it is called.
    #[must_use]
    pub fn may_allow_plaintext(&self, to: &Address, who: Dialer) -> bool {
        match to.host.parse() {
            Ok(literal) => self.allows_plaintext(SocketAddr::new(literal, to.port), who),
            Err(_) => self.allowed.iter().any(|range| range.is_for(to.port, who)),
        }
    }

    /// Whether a connection without TLS may be made to this address. A range such as `0.0.0.0/0` does not allow that for
    /// public addresses.
    #[must_use]
    pub fn allows_plaintext(&self, to: SocketAddr, who: impl Into<Dialer>) -> bool {
        self.is_unrestricted || (self.check(to, who).is_ok() && !is_public(to.ip().to_canonical()))
    }
}

fn is_public(address: IpAddr) -> bool {
    let special = match address {
        IpAddr::V4(_) => SPECIAL_V4.iter().any(|(base, bits)| CidrRange::of(IpAddr::V4(*base), *bits).has(address)),
        IpAddr::V6(_) => SPECIAL_V6.iter().any(|(base, bits)| CidrRange::of(IpAddr::V6(*base), *bits).has(address)),
    };
    !special
}

pub(crate) fn range(text: &str) -> Option<CidrRange> {
    let (base, bits) = text.split_once('/')?;
    let base: IpAddr = base.parse().ok()?;
    let most = if base.is_ipv4() { 32 } else { 128 };
    let bits = bits.parse().ok().filter(|bits| *bits <= most)?;
    Some(CidrRange::of(base, bits))
}

impl CidrRange {
    fn of(base: IpAddr, bits: u32) -> Self {
        Self { base: number(base), bits, is_v4: base.is_ipv4() }
    }

    pub(crate) fn single(address: IpAddr) -> Self {
        Self::of(address, if address.is_ipv4() { 32 } else { 128 })
    }

    pub(crate) fn has(self, address: IpAddr) -> bool {
        let width = if self.is_v4 { 32 } else { 128 };
        let differs = self.base ^ number(address);
        address.is_ipv4() == self.is_v4 && differs.checked_shr(width - self.bits).unwrap_or(0) == 0
    }
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()),
        IpAddr::V6(address) => address.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_public_and_allowed_addresses_pass() {
        let allow = |ranges: &[&str]| Egress::new(ranges.iter().map(|range| (*range).to_owned()).collect()).unwrap();
        let (none, some) = (allow(&[]), allow(&["10.1.0.0/16", "fd00::/8", "127.0.0.1/32"]));
        for (address, by_default, with_ranges) in [
            ("1.1.1.1", true, true),
            ("8.8.8.8", true, true),
            ("2606:4700::1111", true, true),
            ("127.0.0.1", false, true),
            ("127.0.0.2", false, false),
            ("10.1.2.3", false, true),
            ("10.2.2.3", false, false),
            ("0.0.0.0", false, false),
            ("169.254.169.254", false, false),
            ("172.31.255.255", false, false),
            ("172.32.0.0", true, true),
            ("192.168.1.1", false, false),
            ("100.64.0.1", false, false),
            ("100.128.0.1", true, true),
            ("198.19.0.1", false, false),
            ("224.0.0.1", false, false),
            ("255.255.255.255", false, false),
            ("::1", false, false),
            ("::", false, false),
            ("::ffff:127.0.0.1", false, true),
            ("::ffff:10.9.9.9", false, false),
            ("::ffff:8.8.8.8", true, true),
            ("::7f00:1", false, false),
            ("64:ff9b::7f00:1", false, false),
            ("2001::1", false, false),
            ("::ffff:0:7f00:1", false, false),
            ("3fff:abc::1", false, false),
            ("5f00::1", false, false),
            ("2002:7f00:1::", false, false),
            ("fd00::1", false, true),
            ("fc00::1", false, false),
            ("fe80::1", false, false),
            ("ff02::1", false, false),
        ] {
            let parsed: IpAddr = address.parse().unwrap();
            assert_eq!(none.check(SocketAddr::new(parsed, 443), None).is_ok(), by_default, "{address}");
            assert_eq!(some.check(SocketAddr::new(parsed, 443), None).is_ok(), with_ranges, "{address} with ranges");
        }
        assert!(allow(&["0.0.0.0/0"]).check(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 443), None).is_ok());
        for bad in ["", "10.0.0.0", "10.0.0.0/33", "::/129", "x/8", "10.0.0/8"] {
            assert_eq!(Egress::new(vec![bad.to_owned()]), Err(Error::Range(bad.to_owned())));
        }
    }

    #[test]
    fn links_reach_private_addresses_but_no_metadata_service() {
        let rules = Egress::for_links();
        assert_eq!((rules.allowed.len(), rules.denied.len()), (LINK_RANGES.len(), METADATA_RANGES.len()));
        let allowed = "8.8.8.8 10.0.0.1 127.0.0.2 100.64.0.1 ::1 fd00::1 ::ffff:192.168.0.1";
        let refused =
            "169.254.169.254 ::ffff:169.254.169.254 100.100.100.200 fd00:ec2::254 fe80::1 0.0.0.0 :: 224.0.0.1";
        for (addresses, expected) in [(allowed, true), (refused, false)] {
            for address in addresses.split(' ') {
                assert_eq!(
                    rules.check(SocketAddr::new(address.parse().unwrap(), 443), None).is_ok(),
                    expected,
                    "{address}"
                );
            }
        }
    }

    #[test]
    fn plain_text_needs_an_address_that_is_both_private_and_allowed() {
        for (range, address, expected) in [
            ("10.1.0.0/16", "10.1.2.3", true),
            ("10.1.0.0/16", "::ffff:10.1.2.3", true),
            ("10.1.0.0/16", "10.2.2.3", false),
            ("10.1.0.0/16", "8.8.8.8", false),
            ("0.0.0.0/0", "8.8.8.8", false),
            ("0.0.0.0/0", "::ffff:8.8.8.8", false),
            ("::/0", "2606:4700::1111", false),
        ] {
            let rules = Egress::new(vec![range.to_owned()]).unwrap();
            assert_eq!(
                rules.allows_plaintext(SocketAddr::new(address.parse().unwrap(), 443), None),
                expected,
                "{address} with {range}"
            );
        }
    }

    #[test]
    fn a_range_opens_neither_what_is_kept_for_others_nor_anything_for_an_isolated_account() {
        let rules = |ranges: &str| Egress::new(ranges.split_terminator(',').map(str::to_owned).collect()).unwrap();
        let (own, other) = ("10.0.0.0/8 account=000000000001", "10.0.0.0/8 account=000000000002");
        for (outer, inner, is_isolated, expected) in [
            ("", "10.0.0.0/8", false, true),
            ("", "10.0.0.0/8", true, false),
            ("", "10.0.0.0/8 account=*", true, true),
            ("", own, true, true),
            (own, "10.0.0.0/8", false, true),
            (other, "10.0.0.0/8", false, false),
            (other, "10.0.0.0/8 account=*", false, false),
            (other, own, false, true),
        ] {
            let who = Dialer { account: AccountId::from_number(1), is_isolated };
            let found = rules(inner).within(&rules(outer)).check("10.0.0.1:80".parse().unwrap(), who);
            assert_eq!(found.is_ok(), expected, "{outer} | {inner} | {is_isolated}");
        }
    }
}
