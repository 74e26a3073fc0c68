//! Parses a policy document into statements and enforces the rules for each policy kind.
//!
//! Sources: `reference_policies_grammar`, `orgs_manage_policies_scps_syntax`, `orgs_manage_policies_rcps_syntax`.

use std::borrow::Cow;

use crate::action;
use crate::arn;
use crate::aws_arn;
use crate::error::InvalidPolicy;
use crate::json::{self, JsonNode};
use crate::kind::{DocumentKind, LanguageVersion};
use crate::limits::{DOCUMENT_LIMIT_BYTES, SID_LIMIT_CHARS, STATEMENTS_LIMIT_COUNT};
use crate::members::{ObjectMembers, items, member, object, reject_duplicates, string};
use crate::operands;
use crate::path::DocumentPath;
use crate::principal::{self, PrincipalPattern};
use crate::statement::{Effect, NegatableList, Statement};
use crate::template::{PolicyTemplate, Wildcards};

const ELEMENTS: &str = "`Version`, `Id`, `Statement`";
const STATEMENT_ELEMENTS: &str =
    "`Sid`, `Effect`, `Principal`, `NotPrincipal`, `Action`, `NotAction`, `Resource`, `NotResource`, `Condition`";
const PRINCIPAL_TYPES: &str = "`AWS`, `Service`";

/// Parses and validates the statements of `text`.
pub fn document(kind: DocumentKind, text: &str, limit_chars: usize) -> Result<Vec<Statement>, InvalidPolicy> {
    let large = |found, unit, limit| Err(InvalidPolicy::TooLarge { kind, found, unit, limit });
    if text.len() > DOCUMENT_LIMIT_BYTES {
        return large(text.len(), "bytes", DOCUMENT_LIMIT_BYTES);
    }
    let root = json::read(text)?;
    let chars = match kind {
        DocumentKind::Scp | DocumentKind::Rcp => text.chars().count(),
        _ => json::characters_without_space(text),
    };
    if chars > limit_chars {
        return large(chars, "characters", limit_chars);
    }
    let path = DocumentPath::Root;
    let members = object(&root, &path)?;
    reject_duplicates(members, &path)?;
    if let Some((name, _)) = members.iter().find(|(name, _)| !matches!(&**name, "Version" | "Id" | "Statement")) {
        return Err(path.unknown(name, ELEMENTS));
    }
    let version = version(kind, members)?;
    if let Some(id) = member(members, "Id") {
        if !matches!(kind, DocumentKind::Resource | DocumentKind::Trust) {
            return Err(path.not_allowed("Id", format!("{kind} policies")));
        }
        string(id, &path.field("Id"))?;
    }
    let path = path.field("Statement");
    let reading = StatementParser { kind, version };
    let statements = match member(members, "Statement").ok_or(DocumentPath::Root.missing("Statement"))? {
        JsonNode::List(items) if items.len() > STATEMENTS_LIMIT_COUNT => {
            return large(items.len(), "statements", STATEMENTS_LIMIT_COUNT);
        }
        JsonNode::List(items) if items.is_empty() => return Err(path.invalid_value("[]", "it must have a statement")),
        JsonNode::List(items) => {
            items.iter().enumerate().map(|(at, item)| reading.statement(item, &path.item(at))).collect()
        }
        single => reading.statement(single, &path).map(|statement| vec![statement]),
    }?;
    check_unique_sids(&statements, &path)?;
    Ok(statements)
}

/// Whether the document has a resource ARN with fewer than six parts.
pub fn has_short_arn(text: &str) -> bool {
    let Ok(JsonNode::Object(members)) = json::read(text) else { return false };
    let is_short =
        |node: &JsonNode| matches!(node, JsonNode::Text(text) if matches!(arn::completed(text), Cow::Owned(_)));
    let of_statement = |node: &JsonNode| {
        let JsonNode::Object(members) = node else { return false };
        ["Resource", "NotResource"].iter().filter_map(|name| member(members, name)).any(|node| match node {
            JsonNode::List(items) => items.iter().any(is_short),
            one => is_short(one),
        })
    };
    match member(&members, "Statement") {
        Some(JsonNode::List(items)) => items.iter().any(of_statement),
        Some(one) => of_statement(one),
        None => false,
    }
}

fn version(kind: DocumentKind, members: &ObjectMembers) -> Result<LanguageVersion, InvalidPolicy> {
    let path = DocumentPath::Root;
    let found = match member(members, "Version") {
        Some(node) => Some(string(node, &path.field("Version"))?),
        None => None,
    };
    match found {
        Some("2012-10-17") => Ok(LanguageVersion::V2012),
        None if matches!(kind, DocumentKind::Scp | DocumentKind::Rcp) => Err(path.missing("Version")),
        None => Ok(LanguageVersion::V2008),
        Some("2008-10-17") if !matches!(kind, DocumentKind::Scp | DocumentKind::Rcp) => Ok(LanguageVersion::V2008),
        Some(other) if matches!(kind, DocumentKind::Scp | DocumentKind::Rcp) => {
            Err(path.field("Version").invalid_value(other, "it must be `2012-10-17`"))
        }
        Some(other) => Err(path.field("Version").invalid_value(other, "it must be `2012-10-17` or `2008-10-17`")),
    }
}

fn check_unique_sids(statements: &[Statement], path: &DocumentPath<'_>) -> Result<(), InvalidPolicy> {
    let mut sids: Vec<&str> = statements.iter().filter_map(Statement::sid).collect();
    sids.sort_unstable();
    match sids.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(path.duplicate(pair[0])),
        None => Ok(()),
    }
}

#[derive(Clone, Copy)]
struct StatementParser {
    kind: DocumentKind,
    version: LanguageVersion,
}

impl StatementParser {
    fn statement(self, node: &JsonNode, path: &DocumentPath<'_>) -> Result<Statement, InvalidPolicy> {
        let members = object(node, path)?;
        reject_duplicates(members, path)?;
        for (name, _) in members {
            let known = ["Sid", "Effect", "Condition"].contains(&&**name);
            if !known && !["Principal", "Action", "Resource"].contains(&name.strip_prefix("Not").unwrap_or(name)) {
                return Err(path.unknown(name, STATEMENT_ELEMENTS));
            }
        }
        let sid = match member(members, "Sid") {
            Some(node) => self.sid(node, &path.field("Sid"))?,
            None => None,
        };
        let effect = effect(member(members, "Effect").ok_or_else(|| path.missing("Effect"))?, &path.field("Effect"))?;
        let conditions = match member(members, "Condition") {
            Some(node) => operands::conditions(node, self.version, &path.field("Condition"))?,
            None => Box::default(),
        };
        let principals = self.principals(members, effect, path)?;
        let resources = self.resources(members, path)?;
        let mut statement =
            Statement { sid, effect, principals, actions: self.actions(members, path)?, resources, conditions };
        if self.kind == DocumentKind::Rcp {
            rcp_allows_all_or_nothing(&statement, path)?;
        }
        if self.kind == DocumentKind::Resource && effect == Effect::Allow {
            statement.keep_wildcard_local();
        }
        Ok(statement)
    }

    /// Validates a `Sid`: letters and digits, or printable ASCII in policies that name principals
    /// (`reference_policies_elements_sid`). An empty `Sid` counts as absent.
    fn sid(self, node: &JsonNode, path: &DocumentPath<'_>) -> Result<Option<Box<str>>, InvalidPolicy> {
        let sid = string(node, path)?;
        let own = !self.kind.names_principals();
        let fine =
            |letter: char| letter.is_ascii_alphanumeric() || !own && (letter == ' ' || letter.is_ascii_graphic());
        if sid.chars().count() > SID_LIMIT_CHARS {
            return Err(path.invalid_value(sid, format!("it must have at most {SID_LIMIT_CHARS} characters")));
        }
        if !sid.chars().all(fine) {
            let letters = if own { "letters and digits" } else { "printable ASCII characters" };
            return Err(path.invalid_value(sid, format!("it may contain only {letters}")));
        }
        Ok((!sid.is_empty()).then_some(sid.into()))
    }

    fn actions(
        self,
        members: &ObjectMembers,
        path: &DocumentPath<'_>,
    ) -> Result<NegatableList<PolicyTemplate>, InvalidPolicy> {
        let (negated, name, node) =
            pair(members, "Action", "NotAction", path)?.ok_or_else(|| path.missing("Action"))?;
        if negated && self.kind == DocumentKind::Rcp {
            return Err(path.not_allowed("NotAction", "resource control policies"));
        }
        let items = items(node, &path.field(name), |node, path| {
            let text = string(node, path)?;
            let action = action::read(text).map_err(|reason| path.invalid_value(text, reason))?;
            if self.kind == DocumentKind::Trust && !text.to_ascii_lowercase().starts_with("sts:") {
                return Err(path.invalid_value(text, "a role trust policy may contain only `sts` actions"));
            }
            Ok(action)
        })?;
        Ok(NegatableList { negated, items })
    }

    fn resources(
        self,
        members: &ObjectMembers,
        path: &DocumentPath<'_>,
    ) -> Result<Option<NegatableList<PolicyTemplate>>, InvalidPolicy> {
        let found = pair(members, "Resource", "NotResource", path)?;
        let Some((negated, name, node)) = found else {
            return if self.kind == DocumentKind::Trust { Ok(None) } else { Err(path.missing("Resource")) };
        };
        if self.kind == DocumentKind::Trust {
            let element = if negated { "NotResource" } else { "Resource" };
            return Err(path.not_allowed(element, "role trust policies, which always apply to their own role"));
        }
        let items = items(node, &path.field(name), |node, path| {
            let text = string(node, path)?;
            let whole = if self.kind.completes_arns() { arn::completed(text) } else { text.into() };
            arn::read_resource(&whole, self.version).map_err(|reason| path.invalid_value(text, reason))
        })?;
        let translations = aws_arn::translations(node, aws_arn::of_resource, self.version, Wildcards::Active);
        Ok(Some(NegatableList { negated, items: items.into_iter().chain(translations).collect() }))
    }

    fn principals(
        self,
        members: &ObjectMembers,
        effect: Effect,
        path: &DocumentPath<'_>,
    ) -> Result<Option<NegatableList<PrincipalPattern>>, InvalidPolicy> {
        let found = pair(members, "Principal", "NotPrincipal", path)?;
        let Some((negated, name, node)) = found else {
            return if self.kind.names_principals() { Err(path.missing("Principal")) } else { Ok(None) };
        };
        let element = if negated { "NotPrincipal" } else { "Principal" };
        if !self.kind.names_principals() || negated && self.kind == DocumentKind::Trust {
            return Err(path.not_allowed(element, format!("{} policies", self.kind)));
        }
        if negated && effect == Effect::Allow {
            return Err(path.not_allowed(element, "an `Allow` statement, where it would grant access to everyone else"));
        }
        let items = principal_map(node, &path.field(name), self.kind)?;
        if effect == Effect::Deny && !negated && items.contains(&PrincipalPattern::Deleted) {
            return Err(path.field(name).invalid_value(element, "a unique id would deny nobody; name the ARN"));
        }
        if self.kind == DocumentKind::Rcp && (negated || *items != [PrincipalPattern::Any]) {
            return Err(path
                .field(name)
                .invalid_value(element, "a resource control policy must use `\"Principal\": \"*\"`"));
        }
        Ok(Some(NegatableList { negated, items }))
    }
}

/// Returns an element or its `Not` form, whichever is present. Fails if both are.
fn pair<'n>(
    members: &'n ObjectMembers,
    plain: &'static str,
    negated: &'static str,
    path: &DocumentPath<'_>,
) -> Result<Option<(bool, &'static str, &'n JsonNode)>, InvalidPolicy> {
    match (member(members, plain), member(members, negated)) {
        (Some(_), Some(_)) => Err(path.not_allowed(negated, format!("a statement that has `{plain}`"))),
        (Some(node), None) => Ok(Some((false, plain, node))),
        (None, Some(node)) => Ok(Some((true, negated, node))),
        (None, None) => Ok(None),
    }
}

fn effect(node: &JsonNode, path: &DocumentPath<'_>) -> Result<Effect, InvalidPolicy> {
    match string(node, path)? {
        "Allow" => Ok(Effect::Allow),
        "Deny" => Ok(Effect::Deny),
        other => Err(path.unknown(other, "`Allow`, `Deny`")),
    }
}

fn principal_map(
    node: &JsonNode,
    path: &DocumentPath<'_>,
    document: DocumentKind,
) -> Result<Box<[PrincipalPattern]>, InvalidPolicy> {
    if let JsonNode::Text(text) = node {
        return match &**text {
            "*" => Ok(Box::new([PrincipalPattern::Any])),
            other => Err(path.invalid_value(other, "it must be `*` or an object")),
        };
    }
    let members = object(node, path)?;
    reject_duplicates(members, path)?;
    if members.is_empty() {
        return Err(path.invalid_value("{}", "it must name a principal"));
    }
    let mut all = Vec::new();
    for (kind, node) in members {
        let read = match &**kind {
            "AWS" => principal::read_principal,
            "Service" => principal::read_service,
            "Federated" if document == DocumentKind::Trust => principal::read_federated,
            other if document == DocumentKind::Trust => {
                return Err(path.unknown(other, "`AWS`, `Federated`, `Service`"));
            }
            other => return Err(path.unknown(other, PRINCIPAL_TYPES)),
        };
        let patterns = items(node, &path.field(kind), |node, path| {
            let text = string(node, path)?;
            let pattern = read(text).map_err(|reason| path.invalid_value(text, reason))?;
            if document == DocumentKind::Trust && matches!(pattern, PrincipalPattern::Regional { .. }) {
                return Err(path.invalid_value(text, "a principal of another region cannot assume a role"));
            }
            Ok(pattern)
        })?;
        all.extend(patterns);
    }
    Ok(all.into())
}

/// In a resource control policy, the only valid `Allow` is the allow-all of `RCPFullAWSAccess`.
fn rcp_allows_all_or_nothing(statement: &Statement, path: &DocumentPath<'_>) -> Result<(), InvalidPolicy> {
    let everything = |listed: &NegatableList<PolicyTemplate>| {
        !listed.negated && listed.items.iter().any(PolicyTemplate::is_everything)
    };
    let all = everything(&statement.actions)
        && statement.resources.as_ref().is_some_and(everything)
        && statement.conditions.is_empty();
    if statement.effect == Effect::Allow && !all {
        let reason = "a resource control policy may use `Allow` only for all actions and resources, without conditions";
        return Err(path.field("Effect").invalid_value("Allow", reason));
    }
    Ok(())
}
