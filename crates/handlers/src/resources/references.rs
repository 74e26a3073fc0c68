//! Parses the fields that name other resources, and turns them into the references of a command.

use bascule_api::fields::Fields;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::errors;
use bascule_model::arn::{Arn, Scope};
use bascule_model::connection::{AuthKind, AwsClaim};
use bascule_model::fault::Fault;
use bascule_model::name::BusName;
use bascule_routing::credentials;
use bascule_statemachine::codec::control::{self, PutResource, ResourceKey};
use bascule_statemachine::control::archive::BUS_KIND;
use bascule_statemachine::control::destination;
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::{PIPE, ResourceLevels};
use bascule_view::{Connection, Resource, View};

use super::{Reference, member};

/// Validates the field's text.
pub(super) fn check(reference: &Reference, text: &str) -> Result<(), Refusal> {
    match bus_name(reference, text)? {
        None if !(text.is_empty() && reference.is_optional) => key_of(reference, text).map(drop),
        _ => Ok(()),
    }
}

/// Returns the field's text, with the ARN in place of the name of a bus.
pub(super) fn qualified(reference: &Reference, scope: &Scope, text: String) -> Result<String, Refusal> {
    Ok(bus_name(reference, &text)?.map_or(text, |name| Arn::bus(scope, &name).to_string()))
}

/// Returns the bus if the text is the name of one. A required bus that is left out is the default bus.
fn bus_name(reference: &Reference, text: &str) -> Result<Option<BusName>, Refusal> {
    if reference.kind != BUS_KIND || text.starts_with("arn:") || text.is_empty() && reference.is_optional {
        return Ok(None);
    }
    BusName::parse(if text.is_empty() { BusName::DEFAULT } else { text }).map(Some).map_err(errors::fault)
}

/// Parses an ARN into a resource key, ignoring the UUID that AWS appends to some names.
pub fn key_of(reference: &Reference, text: &str) -> Result<(Arn, ResourceKey), Refusal> {
    let member = member(reference.field);
    let arn = Arn::parse(&member, text).map_err(errors::fault)?.canonical();
    // Buses and connections are not generic resources.
    let is_other = arn.service() == "events" && ResourceLevels::of_kind(reference.kind).is_none();
    let of_events = || arn.resource().split_once('/').filter(|_| is_other);
    let found = ResourceLevels::of_arn(&arn).map(|(of, name)| (of.kind, name)).or_else(of_events);
    let Some((_, name)) = found.filter(|(kind, name)| *kind == reference.kind && !name.is_empty()) else {
        return Err(errors::field(
            &member,
            format!("expected the ARN of a {}", reference.kind.replace('-', " ")),
            text,
        ));
    };
    let key = ResourceKey { kind: reference.kind.to_owned(), name: name.to_owned() };
    Ok((arn, key))
}

/// A resource whose references are to be stored.
pub(super) struct Referrer<'a> {
    pub(super) view: &'a View,
    /// The scope of its account.
    pub(super) scope: &'a Scope,
    pub(super) settings: &'a Fields,
    pub(super) request: &'a Fields,
    pub(super) old: Option<&'a Resource>,
}

impl Referrer<'_> {
    /// Adds a reference to the command. Apply looks up those within the account.
    pub(super) fn add(&self, reference: &Reference, put: &mut PutResource) -> Result<(), Refusal> {
        let text = self.settings.text(reference.field);
        if text.is_empty() && reference.is_optional {
            return Ok(());
        }
        let (arn, key) = key_of(reference, &text)?;
        let absent = || Refusal::new(Reason::ResourceNotFound, format!("{} `{arn}` does not exist", reference.kind));
        let what = format!("The {}'s ARN", reference.kind);
        if let Err(elsewhere) = self.scope.check_local(&member(reference.field), &what, &arn) {
            return Err(Refusal { message: errors::fault(elsewhere).message, ..absent() });
        }
        let account = arn.account().ok_or_else(absent)?;
        if account == self.scope.account() {
            if let Some(stored) = self.view.connection(account, &key.name).filter(|_| key.kind == "connection") {
                check_destination(self.view, &put.kind, &put.name, stored).map_err(errors::fault)?;
            }
            put.references.push(key);
            return Ok(());
        }
        // Only naming it again may lead to a later resource of the same name.
        let old = self.old.filter(|_| !self.request.is_set(reference.field));
        let kept = old.and_then(|old| old.reference(reference.kind));
        let uid = kept.or_else(|| Some(self.view.resource(&key.kind, account, &key.name)?.uid));
        let uid = uid.filter(|_| reference.allows_other_accounts).ok_or_else(absent)?;
        put.foreign_references.push(control::Reference { key: Some(key), uid: uid.0, account: Some(account.number()) });
        Ok(())
    }
}

/// Whether a stored resource refers to the resource with this ARN and key.
pub(super) fn refers_to(view: &View, resource: &Resource, (arn, key): &(Arn, ResourceKey)) -> bool {
    let account = view.account_here(arn).map(|account| account.number());
    let is_it = |to: &control::Reference| {
        to.key.as_ref() == Some(key) && account == Some(to.account.unwrap_or(resource.account.number()))
    };
    resource.references.iter().any(is_it)
}

/// Whether the API destination or service destination of this name can use a login. One for AWS has a `claim`.
pub fn fits(view: &View, kind: &str, name: &str, login: AuthKind, claim: Option<&AwsClaim>) -> bool {
    let is_http = kind == destination::KIND;
    match login {
        // A pipe's name does not tell its source, so the pipe checks the rest.
        AuthKind::Nkey if kind == PIPE.kind => true,
        // A connection that names its services is meant only for those.
        AuthKind::Aws => {
            (name.starts_with("kafka/") || kind == PIPE.kind)
                && view.has(Feature::KafkaLogins)
                && claim.is_some_and(|it| it.services.is_empty())
        }
        AuthKind::Nkey => name.starts_with("nats/"),
        AuthKind::ApiKey => is_http || name.starts_with("grpc/"),
        AuthKind::Signing => is_http,
        AuthKind::Basic | AuthKind::Oauth | AuthKind::RoleToken | AuthKind::Token | AuthKind::None => true,
    }
}

/// Names a login that does not fit the destination of this name.
#[must_use]
pub fn describe_unfit(name: &str, login: AuthKind) -> String {
    let is_limited = login == AuthKind::Aws && name.starts_with("kafka/");
    let condition = if is_limited { " that names services, or any below feature level 3" } else { "" };
    format!("a login of type {}{condition}", login.word())
}

/// Fails if a destination that is about to be stored cannot use the connection's login. A deauthorized connection
/// passes, because its next login is checked instead.
pub(crate) fn check_destination(view: &View, kind: &str, name: &str, stored: &Connection) -> Result<(), Fault> {
    let unfit = credentials::kind(stored)
        .filter(|login| stored.authorized && !fits(view, kind, name, *login, stored.claim.as_ref()));
    let Some(login) = unfit else { return Ok(()) };
    let reason = format!("destination `{name}` cannot use {}; choose another connection", describe_unfit(name, login));
    Err(Fault::invalid("ConnectionArn", reason, stored.name.as_str()))
}
