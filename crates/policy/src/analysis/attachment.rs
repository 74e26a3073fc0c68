//! A policy with what it is attached to, and the kinds of request for which it is evaluated.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::arn::Scope;
use bascule_model::name::{AccountId, BusName};
use bascule_model::time::Millis;

use crate::analysis::answer::{Budget, Undecided};
use crate::analysis::example::{CallerType, Example, arn_field};
use crate::analysis::goal;
use crate::analysis::patterns::{form, literal};
use crate::analysis::space::{DELIVERY_ACTIONS, OTHER_REGION, Space, USE_CONNECTION, groups_of, resource_forms};
use crate::catalog::{ACTIONS, ActionGroup, ResourceType};
use crate::index::RequestHashes;
use crate::json::{self, JsonNode};
use crate::members::member;
use crate::meter::MeteredRequest;
use crate::policy::PolicyResult;
use crate::principal::PrincipalPattern;
use crate::{DocumentKind, InvalidPolicy, Policy};

/// The only action of a sender in another region.
pub(super) const PUT_EVENTS: &str = "events:PutEvents";
const ASSUME_ROLE: &str = "sts:AssumeRole";
const WEB_IDENTITY: &str = "sts:AssumeRoleWithWebIdentity";
pub(super) const SCHEDULER_SERVICE: &str = "scheduler.amazonaws.com";
pub(super) const PIPES_SERVICE: &str = "pipes.amazonaws.com";
/// What the services besides `events.amazonaws.com` do: run schedules and pipes, move dead letters, and put alarms and
/// audit records.
const OTHER_SERVICES: [(&str, &str); 5] = [
    (ASSUME_ROLE, SCHEDULER_SERVICE),
    (ASSUME_ROLE, PIPES_SERVICE),
    ("sqs:SendMessage", "sqs.amazonaws.com"),
    (PUT_EVENTS, "cloudwatch.amazonaws.com"),
    (PUT_EVENTS, "cloudtrail.amazonaws.com"),
];
/// Actions whose callers or condition keys differ from the rest of their group.
const SPECIAL_ACTIONS: [&str; 6] =
    [ASSUME_ROLE, WEB_IDENTITY, USE_CONNECTION, "events:PutRule", KEY_USE[0], KEY_USE[1]];
/// The actions that only a service makes, for its caller.
const KEY_USE: [&str; 2] = ["kms:Decrypt", "kms:GenerateDataKey"];
const VIA_SERVICE: &str = "aws:ViaAWSService";

/// A policy with its text.
#[derive(Debug, Clone)]
pub struct Document {
    pub(super) text: String,
    pub(super) policy: Policy,
    has_list: bool,
}

impl Document {
    /// Parses a policy. Size quotas are not checked.
    ///
    /// # Errors
    /// Fails if the policy is invalid.
    pub fn parse(kind: DocumentKind, text: &str) -> Result<Self, InvalidPolicy> {
        let policy = Policy::parse_within(kind, "", text, crate::limits::ANALYSIS_LIMIT_CHARS)?;
        let has_list = matches!(json::read(text)?, JsonNode::Object(root) if matches!(member(&root, "Statement"), Some(JsonNode::List(_))));
        Ok(Self { text: text.to_owned(), policy, has_list })
    }

    /// Returns the partition, region and account of the first `Resource` that spells them out.
    #[must_use]
    pub fn resource_scope(&self) -> Option<Scope> {
        let lists = self.policy.statements().iter().filter_map(|statement| statement.resources.as_ref());
        let mut starts = lists.flat_map(|list| list.items.iter()).filter_map(|template| template.texts().next());
        starts.find_map(|arn| {
            Scope::new(arn_field(arn, 1), arn_field(arn, 3), AccountId::parse(arn_field(arn, 4)).ok()?).ok()
        })
    }

    pub(super) fn place(&self, statement: usize) -> String {
        if self.has_list { format!("Statement[{statement}]") } else { "Statement".to_owned() }
    }

    pub(super) fn evaluate(&self, request: &MeteredRequest<'_, '_>) -> PolicyResult {
        self.policy.evaluate(request, &RequestHashes::of(request))
    }

    /// Returns the place of the statement that allows the example.
    pub(super) fn place_of_allow(&self, example: &Example) -> String {
        let result = example.with_request(|request| self.evaluate(&MeteredRequest::of(request, false)));
        result.allow.map(|(index, _)| self.place(index)).unwrap_or_default()
    }
}

/// Where a policy is used.
#[derive(Debug, Clone)]
pub struct Attachment {
    /// The partition, region and account that the policy belongs to.
    pub scope: Scope,
    /// That account's path in its organization, or empty if it is not known.
    pub organization_path: String,
    /// The accounts of the organization. With `None`, every account that the policy names counts as one.
    pub members: Option<Vec<AccountId>>,
    /// The resource that has the policy. With `None`, it can be any.
    pub resource: Option<String>,
    /// Requests before this time are ignored.
    pub now: Millis,
}

/// Actions that the policies treat alike, and the requests for the first of them by each type of caller.
pub(super) struct Case {
    pub actions: Vec<String>,
    pub spaces: Vec<Space>,
}

impl Attachment {
    /// Divides all requests for which a statement of `policies` covers the action, optionally `only` one.
    pub(super) fn cases(
        &self,
        kind: DocumentKind,
        policies: &[&Policy],
        only: Option<&str>,
        budget: &mut Budget,
    ) -> Result<Vec<Case>, Undecided> {
        let mut cases: Vec<Case> = Vec::new();
        for group in ACTIONS.iter() {
            let spaces = self.spaces(kind, group);
            let Some(mut probe) = spaces.first().cloned() else { continue };
            let mut known = BTreeMap::new();
            let actions = group.names.iter().map(|name| format!("{}:{name}", group.service));
            for action in actions.filter(|action| only.is_none_or(|only| only == action)) {
                probe.base.action.clone_from(&action);
                let covers: Vec<bool> = goal::metered(&probe, &probe.base, budget, |request| {
                    let statements = policies.iter().flat_map(|policy| policy.statements());
                    statements.map(|one| one.matches_action(request) >= goal::least_result(one)).collect()
                })?;
                if !covers.contains(&true) {
                    continue;
                }
                let special = SPECIAL_ACTIONS.iter().chain(&DELIVERY_ACTIONS).position(|special| *special == action);
                let index = *known.entry((covers, special)).or_insert(cases.len());
                if index == cases.len() {
                    let spaces = spaces.iter().flat_map(|space| by_caller(space, &action, kind, policies)).collect();
                    cases.push(Case { actions: Vec::new(), spaces });
                }
                cases[index].actions.push(action);
            }
        }
        Ok(cases)
    }

    /// Returns the requests for a group of actions to which the policy applies, without action and caller.
    fn spaces(&self, kind: DocumentKind, group: &ActionGroup) -> Vec<Space> {
        let has_owner = matches!(kind, DocumentKind::Resource | DocumentKind::Trust);
        if has_owner && (group.on.is_empty() || (kind == DocumentKind::Trust) != (group.service == "sts")) {
            return Vec::new();
        }
        let context = [("aws:SecureTransport", "true"), (VIA_SERVICE, "false")];
        let base = Example {
            resource: self.resource.clone().unwrap_or_else(|| "*".to_owned()),
            now: self.now,
            issued: self.now,
            owner: self.scope.account(),
            owner_organization: self.organization_path.clone(),
            context: context.map(|(key, value)| (key.to_owned(), vec![value.to_owned()])).into(),
            ..Example::default()
        };
        let space = |resources| Space {
            base: base.clone(),
            scope: self.scope.clone(),
            is_generic: true,
            has_unknown_owner: !has_owner,
            resources,
            has_session_tags: false,
            has_boundary: false,
        };
        let Some(arn) = &self.resource else { return vec![space(resource_forms(group.on, &self.scope))] };
        let applies = |arn: &str| group.on.iter().any(|resource| is_of_type(arn, resource));
        // The policy of a bus also applies to its rules, and that of a registry to its schemas.
        let rules = arn.split_once(":event-bus/").map(|(head, bus)| {
            if bus == BusName::DEFAULT { format!("{head}:rule/") } else { format!("{head}:rule/{bus}/") }
        });
        let schemas = arn.split_once(":registry/").map(|(head, registry)| format!("{head}:schema/{registry}/"));
        let children = rules.map(|prefix| (prefix, "%")).or(schemas.map(|prefix| (prefix, "%~")));
        let children = children.filter(|(prefix, _)| applies(prefix));
        let children = children.map(|(prefix, name)| space(vec![[literal(&prefix), form(name)].concat()]));
        applies(arn).then(|| space(Vec::new())).into_iter().chain(children).collect()
    }
}

/// Whether requests for `action` can have this resource, which is `*` for an action without one.
#[must_use]
pub fn applies_to(action: &str, arn: &str) -> bool {
    groups_of(action)
        .any(|group| group.on.is_empty() && arn == "*" || group.on.iter().any(|resource| is_of_type(arn, resource)))
}

fn is_of_type(arn: &str, resource: &ResourceType) -> bool {
    let has_prefix =
        |form: &&str| arn_field(arn, 5).starts_with(form.split(char::is_uppercase).next().unwrap_or_default());
    resource.head.split(':').next() == Some(arn_field(arn, 2)) && resource.forms.iter().any(has_prefix)
}

/// Returns one space for each type of caller that can make the request.
fn by_caller(space: &Space, action: &str, kind: DocumentKind, policies: &[&Policy]) -> Vec<Space> {
    let with = |caller, principal: &str| {
        let session = if caller == CallerType::Session { "session" } else { "" }.to_owned();
        let mut base = Example {
            caller,
            principal: principal.to_owned(),
            session,
            action: action.to_owned(),
            ..space.base.clone()
        };
        if let Some((_, values)) = base.context.iter_mut().find(|(key, _)| key == VIA_SERVICE) {
            *values = vec![KEY_USE.contains(&action).to_string()];
        }
        Space { base, ..space.clone() }
    };
    let mut lists = policies.iter().flat_map(|policy| policy.statements()).filter_map(|one| one.principals.as_ref());
    if action == WEB_IDENTITY && kind == DocumentKind::Trust {
        let providers = lists.flat_map(|list| list.items.iter()).filter_map(|principal| match principal {
            PrincipalPattern::Federated(arn) => Some(&**arn),
            _ => None,
        });
        return providers.collect::<BTreeSet<_>>().into_iter().map(|arn| with(CallerType::Federated, arn)).collect();
    }
    let head = format!("arn:{}:iam::{}", space.scope.partition(), space.scope.account());
    let mut spaces =
        vec![with(CallerType::User, &format!("{head}:user/x")), with(CallerType::Session, &format!("{head}:role/x"))];
    // `NotPrincipal` never exempts a caller with a permissions boundary.
    if lists.any(|list| list.negated) {
        let bounded: Vec<Space> = spaces.iter().map(|space| Space { has_boundary: true, ..space.clone() }).collect();
        spaces.extend(bounded);
    }
    if kind.names_principals()
        && ([ASSUME_ROLE, USE_CONNECTION].contains(&action) || DELIVERY_ACTIONS.contains(&action))
    {
        spaces.insert(1, with(CallerType::Service, "events.amazonaws.com"));
    }
    // Other services are callers only in a policy that names them.
    for (_, service) in OTHER_SERVICES.iter().filter(|(of, _)| *of == action) {
        let is_named = |it: &PrincipalPattern| matches!(it, PrincipalPattern::Service(name) if &**name == *service);
        let named = policies.iter().flat_map(|policy| policy.statements()).filter_map(|one| one.principals.as_ref());
        if named.flat_map(|list| list.items.iter()).any(is_named) {
            spaces.push(with(CallerType::Service, service));
        }
    }
    let is_about_regions = || kind == DocumentKind::Resource && policies.iter().any(|policy| policy.mentions_region());
    if action == PUT_EVENTS && (kind == DocumentKind::Rcp || is_about_regions()) {
        let (partition, account) = (space.scope.partition(), space.scope.account());
        spaces.push(with(CallerType::Regional, &format!("arn:{partition}:iam:{OTHER_REGION}:{account}:role/x")));
    }
    spaces
}
