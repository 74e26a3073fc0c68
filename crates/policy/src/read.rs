//! Parses a policy document into statements and enforces the rules for each policy kind.
//!
//! Sources: `reference_policies_grammar`, `orgs_manage_policies_scps_syntax`, `orgs_manage_policies_rcps_syntax`.

use std::borrow::Cow;

use crate::action;
use crate::arn;
use crate::error::Invalid;
use crate::json::{self, Node};
use crate::kind::{Kind, Version};
use crate::limits::{DOCUMENT_LIMIT_BYTES, SID_LIMIT_CHARS, STATEMENTS_LIMIT_COUNT};
use crate::members::{Members, items, member, object, once, string};
use crate::operands;
use crate::path::Path;
use crate::principal::{self, PrincipalPattern};
use crate::statement::{Effect, Listed, Statement};
use crate::template::Template;

const ELEMENTS: &str = "`Version`, `Id`, `Statement`";
const STATEMENT_ELEMENTS: &str =
    "`Sid`, `Effect`, `Principal`, `NotPrincipal`, `Action`, `NotAction`, `Resource`, `NotResource`, `Condition`";
const PRINCIPAL_TYPES: &str = "`AWS`, `Service`";

/// Parses and validates the statements of `text`.
pub fn document(kind: Kind, text: &str, limit_chars: usize) -> Result<Vec<Statement>, Invalid> {
    let large = |found, unit, limit| Err(Invalid::Large { kind, found, unit, limit });
    if text.len() > DOCUMENT_LIMIT_BYTES {
        return large(text.len(), "bytes", DOCUMENT_LIMIT_BYTES);
    }
    let root = json::read(text)?;
    let chars = match kind {
        Kind::Scp | Kind::Rcp => text.chars().count(),
        _ => json::characters_without_space(text),
    };
    if chars > limit_chars {
        return large(chars, "characters", limit_chars);
    }
    let path = Path::Root;
    let members = object(&root, &path)?;
    once(members, &path)?;
    if let Some((name, _)) = members.iter().find(|(name, _)| !matches!(&**name, "Version" | "Id" | "Statement")) {
        return Err(path.does_not_know(name, ELEMENTS));
    }
    let version = version(kind, members)?;
    if let Some(id) = member(members, "Id") {
        if !matches!(kind, Kind::Resource | Kind::Trust) {
            return Err(path.has_no_place_for("Id", format!("{kind} policies")));
        }
        string(id, &path.field("Id"))?;
    }
    let path = path.field("Statement");
    let reading = Reading { kind, version };
    let statements = match member(members, "Statement").ok_or(Path::Root.misses("Statement"))? {
        Node::List(items) if items.len() > STATEMENTS_LIMIT_COUNT => {
            return large(items.len(), "statements", STATEMENTS_LIMIT_COUNT);
        }
        Node::List(items) if items.is_empty() => return Err(path.refuses("[]", "it must have a statement")),
        Node::List(items) => {
            items.iter().enumerate().map(|(at, item)| reading.statement(item, &path.item(at))).collect()
        }
        single => reading.statement(single, &path).map(|statement| vec![statement]),
    }?;
    sids_differ(&statements, &path)?;
    Ok(statements)
}

/// Whether a document names a resource by an ARN that lacks parts.
pub fn has_short_arn(text: &str) -> bool {
    let Ok(Node::Object(members)) = json::read(text) else { return false };
    let is_short = |node: &Node| matches!(node, Node::Text(text) if matches!(arn::completed(text), Cow::Owned(_)));
    let of_statement = |node: &Node| {
        let Node::Object(members) = node else { return false };
        ["Resource", "NotResource"].iter().filter_map(|name| member(members, name)).any(|node| match node {
            Node::List(items) => items.iter().any(is_short),
            one => is_short(one),
        })
    };
    match member(&members, "Statement") {
        Some(Node::List(items)) => items.iter().any(of_statement),
        Some(one) => of_statement(one),
        None => false,
    }
}

fn version(kind: Kind, members: &Members) -> Result<Version, Invalid> {
    let path = Path::Root;
    let found = match member(members, "Version") {
        Some(node) => Some(string(node, &path.field("Version"))?),
        None => None,
    };
    match found {
        Some("2012-10-17") => Ok(Version::V2012),
        None if matches!(kind, Kind::Scp | Kind::Rcp) => Err(path.misses("Version")),
        None => Ok(Version::V2008),
        Some("2008-10-17") if !matches!(kind, Kind::Scp | Kind::Rcp) => Ok(Version::V2008),
        Some(other) if matches!(kind, Kind::Scp | Kind::Rcp) => {
            Err(path.field("Version").refuses(other, "it must be `2012-10-17`"))
        }
        Some(other) => Err(path.field("Version").refuses(other, "it must be `2012-10-17` or `2008-10-17`")),
    }
}

fn sids_differ(statements: &[Statement], path: &Path<'_>) -> Result<(), Invalid> {
    let mut sids: Vec<&str> = statements.iter().filter_map(Statement::sid).collect();
    sids.sort_unstable();
    match sids.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(path.repeats(pair[0])),
        None => Ok(()),
    }
}

#[derive(Clone, Copy)]
struct Reading {
    kind: Kind,
    version: Version,
}

impl Reading {
    fn statement(self, node: &Node, path: &Path<'_>) -> Result<Statement, Invalid> {
        let members = object(node, path)?;
        once(members, path)?;
        for (name, _) in members {
            let known = ["Sid", "Effect", "Condition"].contains(&&**name);
            if !known && !["Principal", "Action", "Resource"].contains(&name.strip_prefix("Not").unwrap_or(name)) {
                return Err(path.does_not_know(name, STATEMENT_ELEMENTS));
            }
        }
        let sid = match member(members, "Sid") {
            Some(node) => self.sid(node, &path.field("Sid"))?,
            None => None,
        };
        let effect = effect(member(members, "Effect").ok_or_else(|| path.misses("Effect"))?, &path.field("Effect"))?;
        let conditions = match member(members, "Condition") {
            Some(node) => operands::conditions(node, self.version, &path.field("Condition"))?,
            None => Box::default(),
        };
        let principals = self.principals(members, effect, path)?;
        let resources = self.resources(members, path)?;
        let statement =
            Statement { sid, effect, principals, actions: self.actions(members, path)?, resources, conditions };
        if self.kind == Kind::Rcp {
            rcp_allows_all_or_nothing(&statement, path)?;
        }
        Ok(statement)
    }

    /// Validates a `Sid`: letters and digits, or printable ASCII in policies that name principals
    /// (`reference_policies_elements_sid`). An empty `Sid` counts as absent.
    fn sid(self, node: &Node, path: &Path<'_>) -> Result<Option<Box<str>>, Invalid> {
        let sid = string(node, path)?;
        let own = !self.kind.names_principals();
        let fine =
            |letter: char| letter.is_ascii_alphanumeric() || !own && (letter == ' ' || letter.is_ascii_graphic());
        if sid.chars().count() > SID_LIMIT_CHARS {
            return Err(path.refuses(sid, format!("it must have at most {SID_LIMIT_CHARS} characters")));
        }
        if !sid.chars().all(fine) {
            let letters = if own { "letters and digits" } else { "printable ASCII characters" };
            return Err(path.refuses(sid, format!("it may contain only {letters}")));
        }
        Ok(Some(sid.into()).filter(|_| !sid.is_empty()))
    }

    fn actions(self, members: &Members, path: &Path<'_>) -> Result<Listed<Template>, Invalid> {
        let (negated, name, node) = pair(members, "Action", "NotAction", path)?.ok_or_else(|| path.misses("Action"))?;
        if negated && self.kind == Kind::Rcp {
            return Err(path.has_no_place_for("NotAction", "resource control policies"));
        }
        let items = items(node, &path.field(name), |node, path| {
            let text = string(node, path)?;
            let action = action::read(text).map_err(|reason| path.refuses(text, reason))?;
            if self.kind == Kind::Trust && !text.to_ascii_lowercase().starts_with("sts:") {
                return Err(path.refuses(text, "a role trust policy may contain only `sts` actions"));
            }
            Ok(action)
        })?;
        Ok(Listed { negated, items })
    }

    fn resources(self, members: &Members, path: &Path<'_>) -> Result<Option<Listed<Template>>, Invalid> {
        let found = pair(members, "Resource", "NotResource", path)?;
        let Some((negated, name, node)) = found else {
            return if self.kind == Kind::Trust { Ok(None) } else { Err(path.misses("Resource")) };
        };
        if self.kind == Kind::Trust {
            let element = if negated { "NotResource" } else { "Resource" };
            return Err(path.has_no_place_for(element, "role trust policies, which always apply to their own role"));
        }
        let items = items(node, &path.field(name), |node, path| {
            let text = string(node, path)?;
            let whole = if self.kind.completes_arns() { arn::completed(text) } else { text.into() };
            arn::read_resource(&whole, self.version).map_err(|reason| path.refuses(text, reason))
        })?;
        Ok(Some(Listed { negated, items }))
    }

    fn principals(
        self,
        members: &Members,
        effect: Effect,
        path: &Path<'_>,
    ) -> Result<Option<Listed<PrincipalPattern>>, Invalid> {
        let found = pair(members, "Principal", "NotPrincipal", path)?;
        let Some((negated, name, node)) = found else {
            return if self.kind.names_principals() { Err(path.misses("Principal")) } else { Ok(None) };
        };
        let element = if negated { "NotPrincipal" } else { "Principal" };
        if !self.kind.names_principals() || negated && self.kind == Kind::Trust {
            return Err(path.has_no_place_for(element, format!("{} policies", self.kind)));
        }
        if negated && effect == Effect::Allow {
            return Err(
                path.has_no_place_for(element, "an `Allow` statement, where it would grant access to everyone else")
            );
        }
        let items = principal_map(node, &path.field(name))?;
        if self.kind == Kind::Rcp && (negated || *items != [PrincipalPattern::Any]) {
            return Err(path.field(name).refuses(element, "a resource control policy must use `\"Principal\": \"*\"`"));
        }
        Ok(Some(Listed { negated, items }))
    }
}

/// Returns whichever of an element and its `Not` form is present, and rejects having both.
fn pair<'n>(
    members: &'n Members,
    plain: &'static str,
    negated: &'static str,
    path: &Path<'_>,
) -> Result<Option<(bool, &'static str, &'n Node)>, Invalid> {
    match (member(members, plain), member(members, negated)) {
        (Some(_), Some(_)) => Err(path.has_no_place_for(negated, format!("a statement that has `{plain}`"))),
        (Some(node), None) => Ok(Some((false, plain, node))),
        (None, Some(node)) => Ok(Some((true, negated, node))),
        (None, None) => Ok(None),
    }
}

fn effect(node: &Node, path: &Path<'_>) -> Result<Effect, Invalid> {
    match string(node, path)? {
        "Allow" => Ok(Effect::Allow),
        "Deny" => Ok(Effect::Deny),
        other => Err(path.does_not_know(other, "`Allow`, `Deny`")),
    }
}

fn principal_map(node: &Node, path: &Path<'_>) -> Result<Box<[PrincipalPattern]>, Invalid> {
    if let Node::Text(text) = node {
        return match &**text {
            "*" => Ok(Box::new([PrincipalPattern::Any])),
            other => Err(path.refuses(other, "it must be `*` or an object")),
        };
    }
    let members = object(node, path)?;
    once(members, path)?;
    if members.is_empty() {
        return Err(path.refuses("{}", "it must name a principal"));
    }
    let mut all = Vec::new();
    for (kind, node) in members {
        let read = match &**kind {
            "AWS" => principal::read_principal,
            "Service" => principal::read_service,
            other => return Err(path.does_not_know(other, PRINCIPAL_TYPES)),
        };
        let patterns = items(node, &path.field(kind), |node, path| {
            let text = string(node, path)?;
            read(text).map_err(|reason| path.refuses(text, reason))
        })?;
        all.extend(patterns);
    }
    Ok(all.into())
}

/// In a resource control policy, the only valid `Allow` is the allow-all of `RCPFullAWSAccess`.
fn rcp_allows_all_or_nothing(statement: &Statement, path: &Path<'_>) -> Result<(), Invalid> {
    let everything = |listed: &Listed<Template>| !listed.negated && listed.items.iter().any(Template::is_everything);
    let all = everything(&statement.actions)
        && statement.resources.as_ref().is_some_and(everything)
        && statement.conditions.is_empty();
    if statement.effect == Effect::Allow && !all {
        let reason = "a resource control policy may use `Allow` only for all actions and resources, without conditions";
        return Err(path.field("Effect").refuses("Allow", reason));
    }
    Ok(())
}
