//! Parses an entry of `delivery.allow_private`, such as `10.0.0.0/8 account=111122223333 port=443 port=9092-9094`.

use std::net::SocketAddr;
use std::ops::RangeInclusive;

use bascule_model::name::AccountId;

use crate::rules::{CidrRange, Error, range};

/// Whom a connection is for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dialer {
    /// `None` for the node's own connections.
    pub account: Option<AccountId>,
    /// Whether the account gets only the ranges that name it, or all accounts with `account=*`.
    pub is_isolated: bool,
}

impl From<Option<AccountId>> for Dialer {
    fn from(account: Option<AccountId>) -> Self {
        Self { account, is_isolated: false }
    }
}

/// An address range, for some accounts and ports. An empty list means all, but not an isolated account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AllowedRange {
    addresses: CidrRange,
    pub(crate) accounts: Vec<AccountId>,
    is_for_all_accounts: bool,
    ports: Vec<RangeInclusive<u16>>,
}

impl AllowedRange {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let mut words = text.split_whitespace();
        let addresses = words.next().and_then(range).ok_or_else(|| Error::Range(text.to_owned()))?;
        let (mut accounts, mut ports, mut is_for_all_accounts) = (Vec::new(), Vec::new(), false);
        for word in words {
            let invalid = || Error::Condition(word.to_owned());
            match word.split_once('=') {
                Some(("account", "*")) => is_for_all_accounts = true,
                Some(("account", id)) => accounts.push(AccountId::parse(id).map_err(|_| invalid())?),
                Some(("port", text)) => ports.push(port_range(text).ok_or_else(invalid)?),
                _ => return Err(invalid()),
            }
        }
        Ok(Self { addresses, accounts, is_for_all_accounts, ports })
    }

    /// A connection that is made for no account gets only the ranges that name none.
    pub(crate) fn allows(&self, to: SocketAddr, who: Dialer) -> bool {
        self.addresses.has(to.ip().to_canonical()) && self.is_for(to.port(), who)
    }

    pub(crate) fn is_for(&self, port: u16, who: Dialer) -> bool {
        (self.is_for_all_accounts || (self.accounts.is_empty() && !who.is_isolated) || self.names(who))
            && (self.ports.is_empty() || self.ports.iter().any(|ports| ports.contains(&port)))
    }

    pub(crate) fn names(&self, who: Dialer) -> bool {
        who.account.is_some_and(|account| self.accounts.contains(&account))
    }

    /// Whether the address is in a range that is for certain accounts.
    pub(crate) fn reserves(&self, to: SocketAddr) -> bool {
        self.addresses.has(to.ip().to_canonical()) && !self.accounts.is_empty() && !self.is_for_all_accounts
    }
}

fn port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|ports| !ports.is_empty() && *ports.start() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_account_and_port_must_all_match() {
        let range = "10.0.0.0/8  account=000000000001 account=000000000002 port=443 port=9092-9094";
        let range = AllowedRange::parse(range).unwrap();
        for (to, account, expected) in [
            ("10.0.0.1:443", "000000000001", true),
            ("[::ffff:10.0.0.1]:9094", "000000000002", true),
            ("10.0.0.1:9095", "000000000001", false),
            ("10.0.0.1:443", "000000000003", false),
            ("10.0.0.1:443", "none", false),
            ("192.168.0.1:443", "000000000001", false),
        ] {
            assert_eq!(
                range.allows(to.parse().unwrap(), AccountId::parse(account).ok().into()),
                expected,
                "{to} {account}"
            );
        }
    }

    #[test]
    fn a_mistyped_condition_is_never_ignored() {
        for word in
            ["443", "ports=443", "port=", "port=0", "port=2-1", "port=65536", "port=1,2", "account=1", "account="]
        {
            assert_eq!(AllowedRange::parse(&format!("10.0.0.0/8 {word}")), Err(Error::Condition(word.to_owned())));
        }
    }
}
