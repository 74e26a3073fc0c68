//! What each sort of argument accepts in place of an ARN or id. An argument selects its sort by its value name.

use bascule_model::name::PolicyName;
use bascule_model::organization::{RootId, UnitId};

use super::kinds::{self, Kind};

/// How the names of built-in identity policies start.
const BUILT_IN_PREFIXES: [&str; 3] = ["Bascule", "Amazon", "AWS"];

/// Why no list has shown a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Miss {
    /// Nothing has the name, or it was not looked up.
    Absent,
    /// The caller may not read a list.
    Denied,
}

/// Bare names that release 0.4.0 took. They mean their guess, and are looked up only if the cluster does not know that.
/// A lookup before the call could be denied, and repeated denials raise a finding.
#[derive(Debug)]
pub(super) struct Assumption {
    pub applies_to: fn(&str) -> bool,
    /// What the cluster calls the guess when it says that it does not exist.
    pub noun: &'static str,
    /// What else the name may be.
    pub otherwise: &'static [&'static Kind],
    /// Whether that may take the place of the guess. If not, the user is only told how to write it.
    pub may_replace: bool,
}

impl Assumption {
    const fn new(noun: &'static str, otherwise: &'static [&'static Kind]) -> Self {
        Self { applies_to: |name| !name.contains('/'), noun, otherwise, may_replace: true }
    }
}

/// The names that an argument takes.
#[derive(Debug)]
pub struct Accepted {
    /// The value name of such arguments, which help shows.
    pub value_name: &'static str,
    pub(super) noun: &'static str,
    /// The kinds that it can name. The first tier that has a bare name decides, and within it the name must be unique.
    pub(super) tiers: &'static [&'static [&'static Kind]],
    /// Further kinds that it can name, but only as `KIND/NAME`.
    prefixed: &'static [&'static Kind],
    /// Whether a bare name is looked up. If not, it is guessed, which needs no permission.
    pub(super) is_looked_up: bool,
    pub(super) assumption: Option<Assumption>,
    /// What a bare name means if no list has shown it: `KIND/NAME`, or the value itself.
    pub(super) guess: fn(&str, Miss) -> Option<String>,
    /// Whether the cluster takes this text as it is, although it is no ARN.
    is_id: fn(&str) -> bool,
}

impl Accepted {
    const fn new(value_name: &'static str, noun: &'static str, tiers: &'static [&'static [&'static Kind]]) -> Self {
        Self {
            value_name,
            noun,
            tiers,
            prefixed: &[],
            is_looked_up: true,
            assumption: None,
            guess: |_, _| None,
            is_id: |_| false,
        }
    }

    /// For a kind whose ARN follows from its name. The thing then need not exist yet.
    const fn always(self, guess: fn(&str, Miss) -> Option<String>) -> Self {
        Self { is_looked_up: false, guess, ..self }
    }

    /// Whether `text` must be resolved. Anything else, such as an ARN or a URL, is left to the cluster to judge.
    pub fn is_name(&self, text: &str) -> bool {
        let is_final = matches!(text, "" | "*") || text.contains(':') || (self.is_id)(text);
        !is_final || self.kind_in(text).is_some()
    }

    /// Splits `KIND/NAME`.
    pub(super) fn kind_in<'a>(&self, text: &'a str) -> Option<(&'static Kind, &'a str)> {
        let (word, name) = text.split_once('/').filter(|(_, name)| !name.is_empty())?;
        let mut all = self.tiers.iter().copied().flatten().chain(self.prefixed);
        all.find(|kind| kind.word == word).map(|kind| (*kind, name))
    }
}

/// Every sort of argument.
pub static ALL: &[&Accepted] = &[
    &QUEUE,
    &QUEUE_OR_URL,
    &QUEUES,
    &TARGET,
    &RULE,
    &CONNECTION,
    &DESTINATION,
    &LOG_GROUP,
    &LOG_SOURCE,
    &LOG_DESTINATION,
    &SCHEMA,
    &REPLAY_SOURCE,
    &KEY,
    &KEY_USER,
    &ROLE,
    &PRINCIPAL,
    &POLICY,
    &CONTROL_POLICY,
    &ACCOUNT,
    &UNIT,
    &UNIT_OR_ACCOUNT,
    &RESOURCE,
];

static SERVICE_DESTINATIONS: [&Kind; 4] = [&kinds::KAFKA, &kinds::NATS, &kinds::RABBITMQ, &kinds::GRPC];

fn queue(name: &str, _: Miss) -> Option<String> {
    (!name.contains('/')).then(|| format!("queue/{name}"))
}

/// A queue.
pub static QUEUE: Accepted = Accepted::new("QUEUE|ARN", "queue", &[&[&kinds::QUEUE]]).always(queue);
static QUEUE_OR_URL: Accepted = Accepted::new("QUEUE|ARN|URL", "queue", &[&[&kinds::QUEUE]]).always(queue);
static QUEUES: Accepted = Accepted {
    is_id: |text| matches!(text, "all" | "none"),
    ..Accepted::new("all|none|QUEUE|ARN", "queue", &[&[&kinds::QUEUE]]).always(queue)
};

/// Where events go. A bare name is a queue, which may be created later. Only the name of a log group can have a slash.
pub static TARGET: Accepted = Accepted {
    prefixed: &SERVICE_DESTINATIONS,
    assumption: Some(Assumption {
        may_replace: false,
        ..Assumption::new("queue", &[&kinds::BUS, &kinds::DESTINATION, &kinds::LOG_GROUP])
    }),
    guess: queue,
    ..Accepted::new("TARGET|ARN", "target", &[&[&kinds::QUEUE], &[&kinds::BUS, &kinds::DESTINATION, &kinds::LOG_GROUP]])
};

/// A rule. It is not searched for on all buses, because a trust policy may name one that is created later.
pub static RULE: Accepted =
    Accepted::new("RULE|ARN", "rule", &[&[&kinds::RULE]]).always(|name, _| Some(format!("rule/{name}")));
static CONNECTION: Accepted = Accepted::new("CONNECTION|ARN", "connection", &[&[&kinds::CONNECTION]])
    .always(|name, _| Some(format!("connection/{name}")));
static DESTINATION: Accepted = Accepted::new("DESTINATION|ARN", "destination", &[&[&kinds::DESTINATION]])
    .always(|name, _| (!name.contains('/')).then(|| format!("destination/{name}")));
static LOG_GROUP: Accepted = Accepted::new("LOG_GROUP|ARN", "log group", &[&[&kinds::LOG_GROUP]])
    .always(|name, _| Some(format!("log-group/{name}")));
static LOG_SOURCE: Accepted = Accepted::new("LOG_SOURCE|ARN", "delivery source", &[&[&kinds::LOG_SOURCE]])
    .always(|name, _| Some(format!("delivery-source/{name}")));
static LOG_DESTINATION: Accepted =
    Accepted::new("LOG_DESTINATION|ARN", "delivery destination", &[&[&kinds::LOG_DESTINATION]])
        .always(|name, _| Some(format!("delivery-destination/{name}")));

static SCHEMA: Accepted = Accepted {
    guess: |name, _| name.contains('/').then(|| format!("schema/{name}")),
    ..Accepted::new("SCHEMA|ARN", "schema", &[&[&kinds::SCHEMA]])
};
static REPLAY_SOURCE: Accepted = Accepted::new("ARCHIVE|BUS|ARN", "archive or bus", &[&[&kinds::ARCHIVE, &kinds::BUS]]);

static KEY: Accepted = Accepted {
    guess: |name, _| Some(name.to_owned()),
    is_id: |text| text.starts_with("alias/"),
    assumption: Some(Assumption::new("key", &[&kinds::KEY_ALIAS])),
    ..Accepted::new("KEY|ALIAS|ARN", "key", &[&[&kinds::KEY_BY_NAME], &[&kinds::KEY_ALIAS]])
};
static KEY_USER: Accepted =
    Accepted::new("BUS|ARCHIVE|QUEUE|ARN", "bus, archive or queue", &[&[&kinds::BUS, &kinds::ARCHIVE, &kinds::QUEUE]]);

/// A role. Its ARN has its path, which only a lookup can tell.
pub static ROLE: Accepted = Accepted {
    guess: |name, _| Some(format!("role/{name}")),
    assumption: Some(Assumption::new("role", &[&kinds::ROLE])),
    ..Accepted::new("ROLE|ARN", "role", &[&[&kinds::ROLE]])
};
static PRINCIPAL: Accepted = Accepted::new("USER|ROLE|ARN", "user or role", &[&[&kinds::USER, &kinds::ROLE]]);

/// Built-in policies come first, so that nobody can put other rights behind their names.
static POLICY: Accepted = Accepted {
    guess: |name, miss| match BUILT_IN_PREFIXES.iter().any(|it| name.starts_with(it)) {
        true if PolicyName::parse(name).is_ok() => Some(format!("arn:aws:iam::aws:policy/{name}")),
        _ => (miss == Miss::Denied).then(|| format!("policy/{name}")),
    },
    assumption: Some(Assumption {
        applies_to: |name| name.starts_with("Bascule") && PolicyName::parse(name).is_ok(),
        ..Assumption::new("policy", &[&kinds::POLICY])
    }),
    ..Accepted::new("POLICY|ARN", "policy", &[&[&kinds::BUILT_IN_POLICY], &[&kinds::POLICY]])
};
static CONTROL_POLICY: Accepted = Accepted::new("CONTROL_POLICY|ARN", "control policy", &[&[&kinds::SCP, &kinds::RCP]]);

/// Any number counts, so that the cluster explains an id with too few digits.
fn is_account_id(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_digit())
}

fn is_unit_id(text: &str) -> bool {
    RootId::parse(text).is_ok() || UnitId::parse(text).is_ok()
}

static ACCOUNT: Accepted =
    Accepted { is_id: is_account_id, ..Accepted::new("ACCOUNT|ID", "account", &[&[&kinds::ACCOUNT]]) };
static UNIT: Accepted = Accepted { is_id: is_unit_id, ..Accepted::new("UNIT|ID", "unit", &[&[&kinds::UNIT]]) };
static UNIT_OR_ACCOUNT: Accepted = Accepted {
    is_id: |text| is_unit_id(text) || is_account_id(text),
    ..Accepted::new("UNIT|ACCOUNT|ID", "unit or account", &[&[&kinds::UNIT, &kinds::ACCOUNT]])
};

/// Anything with an ARN. The last tier has what only the management account can list.
static RESOURCE: Accepted = Accepted {
    prefixed: &SERVICE_DESTINATIONS,
    ..Accepted::new(
        "RESOURCE|ARN",
        "resource",
        &[
            &[
                &kinds::BUS,
                &kinds::QUEUE,
                &kinds::RULE,
                &kinds::ARCHIVE,
                &kinds::REPLAY,
                &kinds::CONNECTION,
                &kinds::DESTINATION,
                &kinds::WEBHOOK,
                &kinds::PIPE,
                &kinds::SCHEDULE_GROUP,
                &kinds::SCHEDULE,
                &kinds::REGISTRY,
                &kinds::SCHEMA,
                &kinds::VALIDATOR,
                &kinds::DISCOVERER,
                &kinds::LOG_GROUP,
                &kinds::LOG_POLICY,
                &kinds::LOG_DELIVERY,
                &kinds::LOG_SOURCE,
                &kinds::LOG_DESTINATION,
                &kinds::ALARM,
                &kinds::DETECTOR,
                &kinds::KEY,
                &kinds::KEY_ALIAS,
                &kinds::USER,
                &kinds::ROLE,
                &kinds::POLICY,
                &kinds::OIDC_PROVIDER,
            ],
            // An accepted event source has the name of its bus.
            &[&kinds::BUILT_IN_POLICY, &kinds::EVENT_SOURCE],
            &[&kinds::PARTNER, &kinds::REGION_LINK, &kinds::REGION_ACCEPTANCE, &kinds::SCP, &kinds::RCP],
        ],
    )
};
