//! The set of requests that a question covers: which parts are unknown, and what form they can have.
//!
//! A new condition key outside its action's service must be added here too.

use bascule_model::arn::Scope;

use crate::Request;
use crate::analysis::example::{CallerType, Example};
use crate::analysis::patterns::{Pattern, form};
use crate::analysis::variable::{Part, Variable};
use crate::catalog::{ACTIONS, ActionGroup, ResourceType};
use crate::issuers;
use crate::key::ConditionKey;

/// The actions with which rules invoke their targets.
pub const DELIVERY_ACTIONS: [&str; 5] =
    ["events:PutEvents", "sqs:SendMessage", "events:InvokeApiDestination", "logs:PutLogEvents", "bascule:InvokeTarget"];

/// The action with which a rule without a role reaches AWS.
pub const USE_CONNECTION: &str = "bascule:UseConnection";

const ANY_ACCOUNT: &str = "############";

/// The region of a sender in an example, if the policy names none.
pub(super) const OTHER_REGION: &str = "other-region-1";

/// All requests for one action by one type of caller, now or later.
#[derive(Debug, Clone)]
pub struct Space {
    /// The known parts of the request.
    pub(super) base: Example,
    pub(super) scope: Scope,
    /// Whether the caller and the resource's tags are unknown, as when a policy is analyzed on its own.
    pub(super) is_generic: bool,
    pub(super) has_unknown_owner: bool,
    /// The forms of the resource's ARN; empty if it is known.
    pub(super) resources: Vec<Pattern>,
    pub(super) has_session_tags: bool,
    pub(super) has_boundary: bool,
}

impl Space {
    /// Covers the requests with this caller, action and resource. Context keys that `request` has keep their values.
    /// Deliveries come from the rules of `scope`.
    #[must_use]
    pub fn around(request: &Request<'_>, scope: &Scope) -> Self {
        Self {
            base: Example::of(request),
            scope: scope.clone(),
            is_generic: false,
            has_unknown_owner: false,
            resources: Vec::new(),
            has_session_tags: false,
            has_boundary: false,
        }
    }

    /// Sets whether sessions can override the tags of their role.
    #[must_use]
    pub fn with_session_tags(self, has_session_tags: bool) -> Self {
        Self { has_session_tags, ..self }
    }

    /// Returns what a key reads, or `None` if it is the same in all requests.
    pub(super) fn variable(&self, key: &ConditionKey) -> Option<(Variable, Part)> {
        Variable::of(key, self.is_regional()).filter(|(variable, _)| self.is_unknown(variable))
    }

    pub(super) fn is_regional(&self) -> bool {
        self.base.caller == CallerType::Regional
    }

    pub(super) fn is_unknown(&self, variable: &Variable) -> bool {
        let is_session = self.base.caller == CallerType::Session;
        let any_principal = self.is_generic && (is_session || self.base.caller == CallerType::User);
        let delivers = self.base.caller == CallerType::Service
            || is_session && (self.is_delivery() || self.base.action == USE_CONNECTION);
        match variable {
            Variable::Principal | Variable::Organization | Variable::Source if self.is_regional() => self.is_generic,
            Variable::Principal | Variable::Organization => any_principal,
            Variable::UserId => any_principal || is_session,
            Variable::PrincipalTag(_) => any_principal || self.has_session_tags,
            Variable::Resource => !self.resources.is_empty(),
            Variable::ResourceTag(_) => self.is_generic,
            Variable::Owner | Variable::OwnerOrganization => self.has_unknown_owner,
            Variable::Source | Variable::SourceOrganization => delivers,
            Variable::Time => true,
            Variable::IssueTime => is_session || self.base.caller == CallerType::User,
            Variable::RequestTag(_) | Variable::TagKeys => !self.is_delivery(),
            Variable::Context(name) => self.can_have(&name.0.to_ascii_lowercase()),
        }
    }

    fn is_delivery(&self) -> bool {
        DELIVERY_ACTIONS.iter().any(|action| action.eq_ignore_ascii_case(&self.base.action))
    }

    /// Whether requests can add this context key, given in lower case.
    fn can_have(&self, key: &str) -> bool {
        if self.base.context.iter().any(|(known, _)| known.eq_ignore_ascii_case(key)) {
            return false;
        }
        let service = self.base.action.split(':').next().unwrap_or_default();
        match key.rsplit_once(':').unwrap_or_default() {
            ("aws", "sourceip") => self.base.caller != CallerType::Service,
            ("aws", "sourceidentity") => self.base.caller == CallerType::Session,
            ("kms", _) if self.base.action == "bascule:DestroyKey" => true,
            ("aws", "requestedregion") | ("bascule", _) => true,
            ("events", "targetarn") if self.base.action.eq_ignore_ascii_case(USE_CONNECTION) => true,
            (_, "sub" | "aud") => self.claim(key).is_some(),
            (prefix, _) => prefix.eq_ignore_ascii_case(service) || self.claim(key).is_some(),
        }
    }

    /// Returns the claim of the caller's token that a key reads.
    fn claim(&self, key: &str) -> Option<String> {
        let has_token = self.base.caller == CallerType::Federated;
        issuers::claim_of(issuers::name_of(&self.base.principal), key).filter(|_| has_token)
    }

    pub(super) fn can_be_missing(&self, variable: &Variable) -> bool {
        match variable {
            Variable::Organization => self.is_regional(),
            Variable::IssueTime => self.base.caller == CallerType::User,
            Variable::Source | Variable::SourceOrganization => self.base.caller != CallerType::Service,
            Variable::PrincipalTag(_) | Variable::ResourceTag(_) | Variable::RequestTag(_) | Variable::TagKeys => true,
            Variable::Context(_) => !variable.is_key("aws:RequestedRegion"),
            _ => false,
        }
    }

    pub(super) fn can_have_several(&self, variable: &Variable) -> bool {
        match variable {
            Variable::Context(name) => {
                let key = name.0.to_ascii_lowercase();
                let is_from_pattern = key == "events:source" || key.starts_with("events:detail");
                let can_be_list = self.claim(&key).is_some_and(|claim| claim != "sub" && claim != "aud");
                key == "events:targetarn"
                    || key == "kms:resourcealiases"
                    || key == "bascule:certificateidentity"
                    || can_be_list
                    || is_from_pattern && self.base.action.eq_ignore_ascii_case("events:PutRule")
            }
            other => *other == Variable::TagKeys,
        }
    }

    /// Returns the forms of a variable's text, with the best for examples first. `None` means any text.
    pub(super) fn forms(&self, variable: &Variable) -> Option<Vec<Pattern>> {
        let (partition, region, account) = (self.scope.partition(), self.scope.region(), self.scope.account());
        let texts = match variable {
            Variable::Resource => return Some(self.resources.clone()),
            Variable::Principal if self.is_regional() => Vec::from(
                [OTHER_REGION, "%"].map(|region| format!("arn:{partition}:iam:{region}:{ANY_ACCOUNT}:role/%~")),
            ),
            Variable::Organization if self.is_regional() => {
                vec!["%:o-##########/r-root/".to_owned(), "%:o-%/*".to_owned()]
            }
            Variable::Source if self.is_regional() => vec![format!("arn:{partition}:events:%:{ANY_ACCOUNT}:rule/%~")],
            Variable::Principal => {
                let kind = if self.base.caller == CallerType::User { "user" } else { "role" };
                let any = format!("arn:{partition}:iam::{ANY_ACCOUNT}:{kind}");
                vec![format!("arn:{partition}:iam::{account}:{kind}/%"), format!("{any}/%"), format!("{any}/*/%")]
            }
            Variable::SourceOrganization if !self.is_generic && self.base.owner == account => {
                vec![self.base.owner_organization.clone()]
            }
            Variable::Organization | Variable::OwnerOrganization | Variable::SourceOrganization => {
                vec!["o-##########/r-root/".to_owned(), "o-%/*".to_owned()]
            }
            Variable::Source if self.base.principal == super::attachment::SCHEDULER_SERVICE => {
                vec![format!("arn:{partition}:scheduler:{region}:{ANY_ACCOUNT}:schedule-group/%")]
            }
            Variable::Source if self.base.principal == super::attachment::PIPES_SERVICE => {
                vec![format!("arn:{partition}:pipes:{region}:{ANY_ACCOUNT}:pipe/%")]
            }
            Variable::Source if self.is_generic => {
                [region, "%"].map(|region| format!("arn:{partition}:events:{region}:{ANY_ACCOUNT}:rule/%~")).into()
            }
            Variable::Source => vec![format!("arn:{partition}:events:{region}:{account}:rule/%~")],
            Variable::Owner => vec![account.to_string(), ANY_ACCOUNT.to_owned()],
            Variable::UserId if self.is_generic => vec!["?*".to_owned()],
            Variable::UserId => vec![
                self.base.user_id.clone(),
                format!("{}:%", self.base.user_id.split(':').next().unwrap_or_default()),
            ],
            _ => return None,
        };
        Some(texts.iter().map(|text| form(text)).collect())
    }
}

/// Returns the forms of the ARNs of these resource types: first in `scope`, then anywhere.
pub(super) fn resource_forms(types: &[&ResourceType], scope: &Scope) -> Vec<Pattern> {
    let account = scope.account().to_string();
    let places = [
        (scope.partition(), scope.region(), account.as_str(), account.as_str()),
        (scope.partition(), scope.region(), ANY_ACCOUNT, "%"),
        ("%", "%", ANY_ACCOUNT, "%"),
    ];
    let mut forms = Vec::new();
    for (partition, region, account, owner) in places {
        for resource in types {
            let head = resource.head.replace("REGION", region).replace("ACCOUNT", account).replace("OWNER", owner);
            for tail in resource.forms {
                // Only IAM paths and free text can contain colons.
                let path = if head.starts_with("iam") { "?*" } else { "%~" };
                let tail = tail.replace("NAME", "%").replace("QUEUE", "%").replace("ID", "%~");
                forms.push(form(&format!(
                    "arn:{partition}:{head}:{}",
                    tail.replace("PATH", path).replace("TEXT", "?*")
                )));
            }
        }
    }
    forms
}

/// Returns the catalog's entries for an action.
pub(super) fn groups_of(action: &str) -> impl Iterator<Item = &'static ActionGroup> {
    let (service, name) = action.split_once(':').unwrap_or_default();
    ACTIONS.iter().filter(move |group| group.service == service && group.names.contains(&name))
}
