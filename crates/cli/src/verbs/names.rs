//! Turns the names that `list` commands print into ARNs and ids.
//!
//! In: what the user wrote, and what the argument accepts.
//! Out: the ARN or id for the request.
//! Never: picks one of several things with the same name, or looks up an ARN or a name that release 0.4.0 took
//! before the cluster has said that it does not exist.
//!
//! A flag takes part by having a value name from [`accepted::ALL`], such as `ROLE|ARN`. Its command then gets the ARN.

use bascule_api::fields::Fields;
use bascule_api::iam::v1::GetCallerIdentityRequest;
use bascule_api::reasons::Reason;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::client::account::arn_in_own_account;
use bascule_cli_io::error::Error;
use bascule_model::arn::Scope;
use bascule_model::name::AccountId;

use crate::verbs::names::accepted::{Accepted, Miss};
use crate::verbs::names::assumed::Assumed;
use crate::verbs::names::kinds::{Form, Kind};

pub mod accepted;
pub mod arguments;
pub mod assumed;
mod kinds;
#[cfg(test)]
mod tests;

/// The service whose ARNs have no region.
const IAM: &str = "iam";

/// The ARN of a resource in `scope`.
pub fn arn(scope: &Scope, service: &str, resource: &str) -> String {
    let region = if service == IAM { "" } else { scope.region() };
    format!("arn:{}:{service}:{region}:{}:{resource}", scope.partition(), scope.account())
}

/// The ARN of a rule, given its name or ARN, and the ARN of its bus.
pub fn rule_arn(bus_arn: &str, rule: &str) -> String {
    match bus_arn.split_once(":event-bus/").filter(|_| !rule.starts_with("arn:")) {
        Some((scope, "default")) => format!("{scope}:rule/{rule}"),
        Some((scope, bus)) => format!("{scope}:rule/{bus}/{rule}"),
        None => rule.to_owned(),
    }
}

/// Asks for the caller's partition, region and account. That needs no permission.
///
/// # Errors
/// Fails if the call fails, or the cluster does not tell its region.
pub async fn own_scope(client: &ApiClient) -> Result<Scope, Error> {
    let caller = client.read(GetCallerIdentityRequest {}).await?;
    let partition = caller.arn.split(':').nth(1).unwrap_or_default();
    let scope = AccountId::parse(&caller.account).and_then(|account| Scope::new(partition, &caller.region, account));
    scope.map_err(|_| {
        let (reason, message) = match caller.problem.is_empty() {
            true => {
                (Reason::FeatureNotReady, "this node's release cannot turn a name into an ARN: give the ARN".to_owned())
            }
            false => (Reason::AccessDenied, caller.problem.clone()),
        };
        Error::EntryFailed { code: reason.name().to_owned(), cause: None, message }
    })
}

/// Something that has the name which was asked for.
struct Found {
    kind: &'static Kind,
    /// Its ARN or id.
    value: String,
}

/// Resolves the names of one command.
pub struct Resolver<'a> {
    client: &'a ApiClient,
    scope: Option<Scope>,
    /// The names that were taken without a lookup, but may mean something else.
    assumed: Vec<Assumed>,
}

impl<'a> Resolver<'a> {
    /// A resolver that asks through `client`.
    pub const fn new(client: &'a ApiClient) -> Self {
        Self { client, scope: None, assumed: Vec::new() }
    }

    /// Returns the ARN or id that `text` stands for. `flag` is for errors.
    ///
    /// # Errors
    /// Fails if the name is unknown or ambiguous, or if it cannot be looked up.
    pub async fn resolve(&mut self, flag: &str, accepted: &'static Accepted, text: &str) -> Result<String, Error> {
        if !accepted.is_name(text) {
            return Ok(text.to_owned());
        }
        match accepted.kind_in(text) {
            Some((kind, name)) => match kind.form_of(name) {
                Some(form) => self.build(flag, form, name).await,
                None => {
                    let found = self.find(&[kind], name).await.map_err(|error| not_listed(flag, name, error))?;
                    only(flag, name, found)?.map(|it| it.value).ok_or_else(|| unknown(flag, name, kind.noun, &[kind]))
                }
            },
            None => {
                let assumption = accepted.assumption.as_ref().filter(|it| (it.applies_to)(text));
                let value = self.resolve_bare(flag, accepted, text, assumption.is_some()).await?;
                self.assumed.extend(assumption.map(|it| Assumed::new(it, text, &value)));
                Ok(value)
            }
        }
    }

    async fn resolve_bare(
        &mut self,
        flag: &str,
        accepted: &Accepted,
        name: &str,
        is_assumed: bool,
    ) -> Result<String, Error> {
        // A name with its path or parent says all that a list would.
        let is_complete = name.contains('/') && (accepted.guess)(name, Miss::Absent).is_some();
        let tiers = if accepted.is_looked_up && !is_complete && !is_assumed { accepted.tiers } else { &[] };
        let mut denial = None;
        for kinds in tiers {
            let found = match self.find(kinds, name).await {
                Ok(found) => found,
                // Later tiers are not tried, since the name may belong to this one.
                Err(error) if error.reason() == Some(Reason::AccessDenied) => {
                    denial = Some(error);
                    break;
                }
                Err(error) => return Err(error),
            };
            if let Some(Found { value, .. }) = only(flag, name, found)? {
                return Ok(value);
            }
        }
        let miss = if denial.is_some() { Miss::Denied } else { Miss::Absent };
        let Some(guess) = (accepted.guess)(name, miss) else {
            return Err(match denial {
                Some(error) => not_listed(flag, name, error),
                None => unknown(flag, name, accepted.noun, &accepted.tiers.concat()),
            });
        };
        match accepted.kind_in(&guess).and_then(|(kind, name)| Some((kind.form?, name))) {
            Some((form, name)) => self.build(flag, form, name).await,
            None => Ok(guess),
        }
    }

    /// Builds the ARN of something in the caller's account, which need not exist.
    async fn build(&mut self, flag: &str, form: Form, name: &str) -> Result<String, Error> {
        let name = match name.strip_prefix("default/").filter(|_| form == kinds::RULE_FORM) {
            // The ARN of a rule on the default bus does not name the bus, so a wildcard would match other buses too.
            Some(rule) if rule.contains(['*', '?']) => {
                let hint = "name one rule of the default bus, or leave out `default/` to mean any bus".to_owned();
                let problem = format!("`{name}` would also match rules on other buses");
                return Err(Error::Name { flag: flag.to_owned(), problem, hint });
            }
            Some(rule) => rule,
            None => name,
        };
        let resource = format!("{}{name}", form.before_name);
        if form.service == IAM && self.scope.is_none() {
            // This also works with nodes that do not tell their region.
            return arn_in_own_account(self.client, &resource).await;
        }
        let scope = match self.scope.take() {
            Some(scope) => scope,
            None => own_scope(self.client).await?,
        };
        Ok(arn(self.scope.insert(scope), form.service, &resource))
    }

    /// Lists one kind after the other, so that a caller with few rights causes one denial and not many.
    async fn find(&self, kinds: &[&'static Kind], name: &str) -> Result<Vec<Found>, Error> {
        let mut found = Vec::new();
        for &kind in kinds {
            let mut requests = vec![kind.request(name)];
            if let Some((parent, field)) = kind.parent {
                let within = |it: &Fields| {
                    let mut request = kind.request(name);
                    request.set_text(field, it.text(parent.name_field));
                    request
                };
                requests = self.list(parent, &parent.request("")).await?.iter().map(within).collect();
            }
            for request in &requests {
                let all = self.list(kind, request).await?;
                let named = all.iter().filter(|it| it.text(kind.name_field) == name);
                found.extend(named.map(|it| Found { kind, value: it.text(kind.value_field) }));
            }
        }
        Ok(found)
    }

    async fn list(&self, kind: &Kind, request: &Fields) -> Result<Vec<Fields>, Error> {
        // The name is impossible for this kind, the cluster does not have the kind yet, or its parent was just deleted.
        let none =
            [Reason::ValidationFailed, Reason::OperationUnknown, Reason::FeatureNotReady, Reason::ResourceNotFound];
        match kind.list.list(self.client, request, false).await {
            Err(error) if error.reason().is_some_and(|reason| none.contains(&reason)) => Ok(Vec::new()),
            other => other,
        }
    }
}

/// Returns what was found, unless it is more than one thing.
fn only(flag: &str, name: &str, mut found: Vec<Found>) -> Result<Option<Found>, Error> {
    if found.len() < 2 {
        return Ok(found.pop());
    }
    let candidates: Vec<String> = found.iter().map(|it| format!("`{}`", it.kind.spelling(name, &it.value))).collect();
    let hint = format!("write one of {}", candidates.join(", "));
    Err(Error::Name { flag: flag.to_owned(), problem: format!("the name `{name}` is ambiguous"), hint })
}

fn unknown(flag: &str, name: &str, noun: &str, kinds: &[&Kind]) -> Error {
    let mut lists: Vec<String> = kinds.iter().map(|kind| format!("`bascule {} list`", kind.command)).collect();
    lists.dedup();
    let hint = match lists.len() {
        1..=3 => format!("give an ARN or id, or a name from {}", lists.join(" or ")),
        _ => "give an ARN, or a name that a `list` command prints".to_owned(),
    };
    Error::Name { flag: flag.to_owned(), problem: format!("no {noun} is named `{name:.200}`"), hint }
}

fn not_listed(flag: &str, name: &str, error: Error) -> Error {
    match error.reason() {
        Some(Reason::AccessDenied) => {
            Error::NameNotLookedUp { flag: flag.to_owned(), name: name.to_owned(), source: Box::new(error) }
        }
        _ => error,
    }
}
