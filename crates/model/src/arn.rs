//! Parses, formats and builds Amazon Resource Names (ARNs).

use std::fmt;

use crate::fault::Fault;
use crate::limits::ARN_LIMIT_CHARS;
use crate::name::{AccountId, BusName, ConnectionName, DestinationName, QueueName, RuleName};

/// `arn:partition:service:region:account:resource`. Region and account may be empty, the resource may hold further colons.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Arn {
    partition: String,
    service: String,
    region: String,
    account: Option<AccountId>,
    resource: String,
}

/// The partition, region and account of an ARN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scope {
    /// `aws`, or another name that starts with `aws`.
    partition: String,
    /// For example `us-east-1`.
    region: String,
    /// The owning account.
    account: AccountId,
}

impl Scope {
    /// Validates and creates a scope.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] for a partition that does not match `aws[\w-]*` and a region that does not match
    /// `[a-z]+-[a-z]+-[\w-]+`.
    pub fn new(partition: &str, region: &str, account: AccountId) -> Result<Self, Fault> {
        if !is_partition(partition) {
            return Err(Fault::invalid("partition", r"it must match `aws[\w-]*`", partition));
        }
        if !is_region(region) {
            return Err(Fault::invalid("region", r"it must match `[a-z]+-[a-z]+-[\w-]+`", region));
        }
        Ok(Self { partition: partition.to_owned(), region: region.to_owned(), account })
    }

    /// Returns the same partition and region with another account.
    #[must_use]
    pub fn of_account(&self, account: AccountId) -> Self {
        Self { account, ..self.clone() }
    }

    /// The partition.
    #[must_use]
    pub fn partition(&self) -> &str {
        &self.partition
    }

    /// The region.
    #[must_use]
    pub fn region(&self) -> &str {
        &self.region
    }

    /// The account.
    #[must_use]
    pub const fn account(&self) -> AccountId {
        self.account
    }

    /// Rejects an ARN from another partition or region. `what` starts the error message, such as `The target's ARN`.
    ///
    /// # Errors
    /// Fails with a [`Fault::Invalid`] that names `field`.
    pub fn check_local(&self, field: &str, what: &str, arn: &Arn) -> Result<(), Fault> {
        let reason = if arn.partition != self.partition {
            format!(
                "{what} says partition {}, but this cluster's is {}. Correct the ARN.",
                arn.partition, self.partition
            )
        } else if arn.region.is_empty() {
            format!("{what} has no region; this cluster's is {}. Correct the ARN.", self.region)
        } else if arn.region != self.region {
            format!("{what} says {}, but this cluster is {}. Correct the ARN.", arn.region, self.region)
        } else {
            return Ok(());
        };
        Err(Fault::invalid(field, reason, &arn.to_string()))
    }

    fn arn(&self, service: &str, resource: String) -> Arn {
        Arn {
            partition: self.partition.clone(),
            service: service.to_owned(),
            region: self.region.clone(),
            account: Some(self.account),
            resource,
        }
    }
}

impl Arn {
    /// Reads an ARN.
    ///
    /// # Errors
    /// Fails with a [`Fault::Invalid`] that names `field`.
    pub fn parse(field: &str, text: &str) -> Result<Self, Fault> {
        let refused = |reason: &str| Fault::invalid(field, reason, text);
        if text.is_empty() || text.chars().count() > ARN_LIMIT_CHARS {
            return Err(refused("it must have 1 to 1600 characters"));
        }
        let parts: Vec<&str> = text.splitn(6, ':').collect();
        let ["arn", partition, service, region, account, resource] = parts[..] else {
            return Err(refused("it must be `arn:partition:service:region:account:resource`"));
        };
        if !is_partition(partition) {
            return Err(refused(r"its partition must match `aws[\w-]*`"));
        }
        if service.is_empty() || !service.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-') {
            return Err(refused("its service must match `[a-z0-9-]+`"));
        }
        if !region.is_empty() && !is_region(region) {
            return Err(refused(r"its region must match `[a-z]+-[a-z]+-[\w-]+`"));
        }
        let account = match account {
            "" => None,
            digits => Some(AccountId::parse(digits).map_err(|_| refused("its account must have twelve digits"))?),
        };
        if resource.is_empty() || resource.chars().any(|letter| letter.is_whitespace() || letter.is_control()) {
            return Err(refused("its resource must be there and have no white space"));
        }
        Ok(Self {
            partition: partition.to_owned(),
            service: service.to_owned(),
            region: region.to_owned(),
            account,
            resource: resource.to_owned(),
        })
    }

    /// Builds a bus ARN: `event-bus/NAME`.
    #[must_use]
    pub fn bus(scope: &Scope, bus: &BusName) -> Self {
        scope.arn("events", format!("event-bus/{bus}"))
    }

    /// Builds a rule ARN: `rule/NAME` on the default bus, otherwise `rule/BUS/NAME`.
    #[must_use]
    pub fn rule(scope: &Scope, bus: &BusName, rule: &RuleName) -> Self {
        let resource = if bus.is_default() { format!("rule/{rule}") } else { format!("rule/{bus}/{rule}") };
        scope.arn("events", resource)
    }

    /// Builds an API destination ARN: `api-destination/NAME`.
    #[must_use]
    pub fn destination(scope: &Scope, name: &DestinationName) -> Self {
        scope.arn("events", format!("api-destination/{name}"))
    }

    /// Builds a connection ARN: `connection/NAME`.
    #[must_use]
    pub fn connection(scope: &Scope, name: &ConnectionName) -> Self {
        scope.arn("events", format!("connection/{name}"))
    }

    /// A built-in queue: service `sqs`, resource `NAME`.
    #[must_use]
    pub fn queue(scope: &Scope, name: &QueueName) -> Self {
        scope.arn("sqs", name.to_string())
    }

    /// A log target: service `logs`, resource `log-group:NAME`.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] for an empty name or one with white space.
    pub fn log_group(scope: &Scope, name: &str) -> Result<Self, Fault> {
        if name.is_empty() || name.chars().any(|letter| letter.is_whitespace() || letter.is_control()) {
            return Err(Fault::invalid("log group", "it must not be empty or contain whitespace", name));
        }
        Ok(scope.arn("logs", format!("log-group:{name}")))
    }

    /// Returns the queue's name, or `None` if this is not a queue ARN.
    ///
    /// # Errors
    /// Fails if the name is invalid, or the ARN has no region or account.
    pub fn queue_name(&self) -> Result<Option<QueueName>, Fault> {
        if self.service != "sqs" || self.resource.contains(['/', ':']) {
            return Ok(None);
        }
        self.scoped_name(&self.resource, QueueName::parse)
    }

    /// Returns the bus's name, or `None` if this is not a bus ARN.
    ///
    /// # Errors
    /// Fails if the name is invalid, or the ARN has no region or account.
    pub fn bus_name(&self) -> Result<Option<BusName>, Fault> {
        self.resource_of("events", "event-bus").map_or(Ok(None), |name| self.scoped_name(name, BusName::parse))
    }

    /// Returns the API destination's name, or `None` if this is not an API destination ARN.
    ///
    /// # Errors
    /// Fails if the name is invalid, or the ARN has no region or account.
    pub fn destination_name(&self) -> Result<Option<DestinationName>, Fault> {
        let name = self.resource_of("events", "api-destination").map(before_uuid);
        name.map_or(Ok(None), |name| self.scoped_name(name, DestinationName::parse))
    }

    /// Returns the log group's name, without the suffix for its streams, or `None` if this is not a log group ARN.
    #[must_use]
    pub fn log_group_name(&self) -> Option<&str> {
        self.resource_of("logs", "log-group").map(|name| name.strip_suffix(LOG_STREAMS).unwrap_or(name))
    }

    /// Returns the text after `kind/` or `kind:`, if the service and resource type match.
    #[must_use]
    pub fn resource_of(&self, service: &str, kind: &str) -> Option<&str> {
        if self.service != service {
            return None;
        }
        self.resource.strip_prefix(kind)?.strip_prefix(['/', ':'])
    }

    fn scoped_name<T>(&self, name: &str, parse: impl FnOnce(&str) -> Result<T, Fault>) -> Result<Option<T>, Fault> {
        if self.account.is_none() || !is_partition(&self.partition) || !is_region(&self.region) {
            return Err(Fault::invalid("Arn", "it must include a region and an account", &self.to_string()));
        }
        parse(name).map(Some)
    }

    /// Returns the canonical form that policies are matched against. It omits the UUID that AWS appends to some names,
    /// a log group's `:*` suffix, and the default bus in a rule ARN.
    #[must_use]
    pub fn canonical(&self) -> Self {
        self.rewritten().unwrap_or_else(|| self.clone())
    }

    fn rewritten(&self) -> Option<Self> {
        let scope = self.scope()?;
        if let Ok(Some(name)) = self.bus_name() {
            return Some(Self::bus(&scope, &name));
        }
        if let Ok(Some(name)) = self.destination_name() {
            return Some(Self::destination(&scope, &name));
        }
        if let Some(name) = self.log_group_name() {
            return Self::log_group(&scope, name).ok();
        }
        match (self.service.as_str(), self.resource.split_once(['/', ':'])?) {
            ("bascule", ("target", name)) => Some(Self { resource: format!("target/{name}"), ..self.clone() }),
            ("events", _) => {
                if let Some(name) = self.resource.strip_prefix("connection/") {
                    return Some(Self::connection(&scope, &ConnectionName::parse(before_uuid(name)).ok()?));
                }
                let name = self.resource.strip_prefix("rule/")?;
                let (bus, rule) = name.rsplit_once('/').unwrap_or((BusName::DEFAULT, name));
                Some(Self::rule(&scope, &BusName::parse(bus).ok()?, &RuleName::parse(rule).ok()?))
            }
            _ => None,
        }
    }

    /// The partition.
    #[must_use]
    pub fn partition(&self) -> &str {
        &self.partition
    }

    /// The service.
    #[must_use]
    pub fn service(&self) -> &str {
        &self.service
    }

    /// The region; empty for services that have none.
    #[must_use]
    pub fn region(&self) -> &str {
        &self.region
    }

    /// The account; `None` where the ARN leaves it empty.
    #[must_use]
    pub const fn account(&self) -> Option<AccountId> {
        self.account
    }

    /// The resource part, after the account.
    #[must_use]
    pub fn resource(&self) -> &str {
        &self.resource
    }

    /// Partition, region and account, if the ARN has them all.
    #[must_use]
    pub fn scope(&self) -> Option<Scope> {
        Scope::new(&self.partition, &self.region, self.account?).ok()
    }
}

impl fmt::Display for Arn {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "arn:{}:{}:{}:", self.partition, self.service, self.region)?;
        if let Some(account) = self.account {
            write!(out, "{account}")?;
        }
        write!(out, ":{}", self.resource)
    }
}

impl fmt::Debug for Arn {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

/// The suffix of a log group ARN that also covers its streams.
const LOG_STREAMS: &str = ":*";

/// Strips the `/UUID` suffix that AWS appends to some names.
fn before_uuid(text: &str) -> &str {
    text.split_once('/').map_or(text, |(name, _)| name)
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')
}

fn is_partition(text: &str) -> bool {
    text.starts_with("aws") && text.bytes().all(is_word)
}

/// Whether the text has the form of a region's name.
#[must_use]
pub fn is_region(text: &str) -> bool {
    let mut parts = text.splitn(3, '-');
    let mut letters =
        || parts.next().is_some_and(|part| !part.is_empty() && part.bytes().all(|b| b.is_ascii_lowercase()));
    letters() && letters() && parts.next().is_some_and(|rest| !rest.is_empty() && rest.bytes().all(is_word))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn scope() -> Scope {
        Scope::new("aws", "us-east-1", AccountId::parse("000000000000").unwrap()).unwrap()
    }

    #[test]
    fn valid_arns_parse_and_invalid_ones_are_rejected() {
        let edge = format!("arn:aws:events:us-east-1:000000000000:{}", "a".repeat(1600 - 38));
        for text in [
            "arn:aws:events:us-east-1:000000000000:event-bus/default",
            "arn:aws-cn:sqs:cn-north-1:123456789012:q",
            "arn:aws:iam::123456789012:role/path/R",
            "arn:aws:events:us-east-1::event-source/aws.partner/a/b",
            "arn:aws:logs:eu-west-1:123456789012:log-group:/aws/x:*",
            "arn:aws:lambda:us-gov-west-1:123456789012:function:f:live",
            &edge,
        ] {
            assert_eq!(Arn::parse("Arn", text).map(|arn| arn.to_string()), Ok(text.to_owned()));
        }
        for text in [
            "",
            "arn",
            "arn:aws:events:us-east-1:000000000000",
            "arn:aws:events:us-east-1:000000000000:",
            "arn:gcp:events:us-east-1:000000000000:x",
            "arn:aws::us-east-1:000000000000:x",
            "arn:aws:Events:us-east-1:000000000000:x",
            "arn:aws:events:us-east:000000000000:x",
            "arn:aws:events:US-east-1:000000000000:x",
            "arn:aws:events:us-east-1:00000000000:x",
            "arn:aws:events:us-east-1:000000000000:a b",
            "ARN:aws:events:us-east-1:000000000000:x",
            &format!("{edge}a"),
        ] {
            assert!(matches!(Arn::parse("Arn", text), Err(Fault::Invalid { field, .. }) if field == "Arn"), "{text}");
        }
    }

    #[test]
    fn arns_of_other_regions_or_partitions_are_detected() {
        for (text, told) in [
            ("arn:aws:sqs:us-east-1:123456789012:q", ""),
            (
                "arn:aws:sqs:eu-west-1:000000000000:q",
                "It says eu-west-1, but this cluster is us-east-1. Correct the ARN.",
            ),
            (
                "arn:aws-cn:sqs:us-east-1:000000000000:q",
                "It says partition aws-cn, but this cluster's is aws. Correct the ARN.",
            ),
            ("arn:aws:sqs::000000000000:q", "It has no region; this cluster's is us-east-1. Correct the ARN."),
        ] {
            let checked = scope().check_local("Arn", "It", &Arn::parse("Arn", text).unwrap());
            let expected = (!told.is_empty()).then(|| Fault::invalid("Arn", told, text));
            assert_eq!(checked.err(), expected, "{text}");
        }
    }

    #[test]
    fn constructors_give_the_documented_forms() {
        let (bus, rule) = (BusName::parse("b").unwrap(), RuleName::parse("r").unwrap());
        let at = "us-east-1:000000000000";
        for (arn, text) in [
            (Arn::bus(&scope(), &bus), format!("arn:aws:events:{at}:event-bus/b")),
            (Arn::rule(&scope(), &BusName::default_bus(), &rule), format!("arn:aws:events:{at}:rule/r")),
            (Arn::rule(&scope(), &bus, &rule), format!("arn:aws:events:{at}:rule/b/r")),
            (
                Arn::destination(&scope(), &DestinationName::parse("d").unwrap()),
                format!("arn:aws:events:{at}:api-destination/d"),
            ),
            (
                Arn::connection(&scope(), &ConnectionName::parse("c").unwrap()),
                format!("arn:aws:events:{at}:connection/c"),
            ),
            (Arn::queue(&scope(), &QueueName::parse("q").unwrap()), format!("arn:aws:sqs:{at}:q")),
            (Arn::log_group(&scope(), "/x").unwrap(), format!("arn:aws:logs:{at}:log-group:/x")),
        ] {
            assert_eq!(arn.to_string(), text);
            assert_eq!(Arn::parse("Arn", &text), Ok(arn));
        }
        assert!(Arn::log_group(&scope(), "a b").is_err());
    }

    #[test]
    fn names_are_read_from_arns() {
        let names = |text: &str| {
            let arn = Arn::parse("Arn", &format!("arn:aws:{text}")).unwrap();
            let text =
                |name: Result<Option<String>, Fault>| name.map_or("refused".to_owned(), Option::unwrap_or_default);
            [
                text(arn.queue_name().map(|name| name.map(|name| name.to_string()))),
                text(arn.bus_name().map(|name| name.map(|name| name.to_string()))),
                text(arn.destination_name().map(|name| name.map(|name| name.to_string()))),
            ]
        };
        for (text, expected) in [
            ("sqs:us-east-1:000000000000:q", ["q", "", ""]),
            ("sqs:us-east-1:000000000000:a.b", ["refused", "", ""]),
            ("sqs:us-east-1:000000000000:a:b", ["", "", ""]),
            ("sqs:us-east-1::q", ["refused", "", ""]),
            ("sqs::000000000000:q", ["refused", "", ""]),
            ("events:us-east-1:000000000000:event-bus/b", ["", "b", ""]),
            ("events:us-east-1:000000000000:event-bus/", ["", "refused", ""]),
            ("events:us-east-1:000000000000:api-destination/d", ["", "", "d"]),
            ("events:us-east-1:000000000000:api-destination/d/uuid", ["", "", "d"]),
            ("events:us-east-1:000000000000:rule/r", ["", "", ""]),
            ("logs:us-east-1:000000000000:log-group:/a", ["", "", ""]),
        ] {
            assert_eq!(names(text), expected, "{text}");
        }
    }

    #[test]
    fn all_spellings_of_an_arn_have_one_canonical_form() {
        for (given, expected) in [
            ("events:us-east-1:000000000000:event-bus/b", "event-bus/b"),
            ("events:us-east-1:000000000000:event-bus:b", "event-bus/b"),
            ("events:us-east-1:000000000000:api-destination/d/uuid", "api-destination/d"),
            ("events:us-east-1:000000000000:connection/c/uuid", "connection/c"),
            ("events:us-east-1:000000000000:rule/default/r", "rule/r"),
            ("events:us-east-1:000000000000:rule/b/r", "rule/b/r"),
            ("events:us-east-1:000000000000:archive/a/b", "archive/a/b"),
            ("logs:us-east-1:000000000000:log-group:/a/b:*", "log-group:/a/b"),
            ("logs:us-east-1:000000000000:log-group:/a/b", "log-group:/a/b"),
            ("bascule:us-east-1:000000000000:target/kafka/k", "target/kafka/k"),
            ("bascule:us-east-1:000000000000:target:kafka/k", "target/kafka/k"),
            ("sqs:us-east-1:000000000000:q", "q"),
            ("lambda:us-east-1:000000000000:function:f:live", "function:f:live"),
            ("events::000000000000:connection/c/uuid", "connection/c/uuid"),
        ] {
            let arn = Arn::parse("Arn", &format!("arn:aws:{given}")).unwrap();
            assert_eq!(arn.canonical().resource(), expected, "{given}");
            assert_eq!(arn.canonical().canonical(), arn.canonical(), "{given}");
        }
    }

    proptest! {
        #[test]
        fn parsed_arns_display_unchanged(text in "(arn|aws|:|events|us-east-1|000000000000|x|/| ){0,14}") {
            if let Ok(arn) = Arn::parse("Arn", &text) {
                prop_assert_eq!(arn.to_string(), text);
            }
        }
    }
}
