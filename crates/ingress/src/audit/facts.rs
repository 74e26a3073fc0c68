//! What is known about a call so far: its caller, parameters and authorization decisions.

use std::borrow::Cow;

use bascule_audit::record::{Decision, Identity, Record};
use bascule_authz::Caller;
use bascule_model::name::AccountId;
use bascule_model::secret_scan;
use bascule_model::time::Millis;
use bascule_permissions::operation::Operation;
use bascule_policy::decision::{Decision as Evaluated, Denial, StatementRef};

use crate::audit::further_checks::{FurtherChecks, Needs};
use crate::audit::parameters::PARAMETERS_LIMIT_BYTES;

/// With the limit on parameters, these keep a record's JSON below 64 KiB.
const TEXT_LIMIT_BYTES: usize = 640;
const ALL_TEXT_LIMIT_BYTES: usize = 6 * 1_024;
const DECISIONS_LIMIT_COUNT: usize = 32;

/// Makes a client's text safe to record: without recognizable secrets, bounded, and with nothing that JSON must escape.
#[must_use]
pub fn clean(text: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| (0x20..0x7f).contains(&byte) && byte != b'"' && byte != b'\\';
    let text = secret_scan::redact(&text[..text.floor_char_boundary(8 * TEXT_LIMIT_BYTES)]);
    if text.len() <= TEXT_LIMIT_BYTES && text.bytes().all(is_plain) {
        return text;
    }
    text.chars().take(TEXT_LIMIT_BYTES).map(|it| if u8::try_from(it).is_ok_and(is_plain) { it } else { '?' }).collect()
}

/// Whether the text has the form of an access key id, and so is not a secret that was given in its place.
pub(super) fn is_access_key_id(text: &str) -> bool {
    text.len() == 20 && text.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
}

/// A range of [`Facts::text`].
#[derive(Clone, Copy, Default)]
struct Span(u32, u32);

#[derive(Clone, Copy, Default)]
struct Who {
    kind: &'static str,
    account: Option<u64>,
    issued: Millis,
    id: Span,
    arn: Span,
    name: Span,
    access_key_id: Span,
    origin: Span,
    role: Span,
    source_identity: Span,
}

struct Checked {
    allowed: bool,
    statement: u64,
    texts: [Span; 6],
}

/// The content of a call's record.
#[derive(Default)]
pub struct Facts {
    /// All short strings share this buffer, which saves a put a dozen allocations.
    text: String,
    who: Who,
    checked: Vec<Checked>,
    further: FurtherChecks,
    pub(crate) account: Option<AccountId>,
    pub control_index: u64,
    /// A JSON object, or empty.
    pub parameters: String,
    /// A JSON object, or empty.
    pub response: String,
}

impl Facts {
    fn add(&mut self, text: &str) -> Span {
        if self.text.is_empty() {
            self.text.reserve(384);
        }
        let start = self.text.len();
        self.text.push_str(&text[..text.floor_char_boundary(TEXT_LIMIT_BYTES)]);
        Span(start as u32, self.text.len() as u32)
    }

    fn get(&self, Span(start, end): Span) -> &str {
        self.text.get(start as usize..end as usize).unwrap_or_default()
    }

    pub(crate) fn caller_account(&self) -> Option<AccountId> {
        self.who.account.and_then(AccountId::from_number)
    }

    /// Starts the facts of another call by the same caller.
    pub(super) fn of_same_caller(&self) -> Self {
        Self { text: self.text.clone(), who: self.who, account: self.account, ..Self::default() }
    }

    pub(super) fn set_access_key(&mut self, id: &str) {
        if is_access_key_id(id) {
            self.who.access_key_id = self.add(id);
        }
    }

    /// Sets the user or web identity behind a signature.
    pub(crate) fn set_origin(&mut self, origin: &str) {
        self.who.origin = self.add(&clean(origin));
    }

    pub(crate) fn set_web_identity(&mut self, origin: &str, subject: &str) {
        self.set_origin(origin);
        self.who = Who { kind: "WebIdentityUser", id: self.who.origin, name: self.add(&clean(subject)), ..self.who };
    }

    /// Sets a webhook source as the caller. It needs no `Allow` to put on its one bus.
    pub fn set_webhook_source(&mut self, arn: &str, account: AccountId, bus_arn: &str) {
        let (arn, account) = (self.add(arn), Some(account.number()));
        self.who = Who { kind: "WebhookSource", account, id: arn, arn, origin: arn, ..Who::default() };
        let texts = [Operation::PutEvents.action(), bus_arn, "", "", "", ""].map(|it| self.add(it));
        self.checked.push(Checked { allowed: true, statement: 0, texts });
    }

    /// Removes the grant of a webhook source that turns out to be denied.
    pub fn drop_grants(&mut self) {
        self.checked.retain(|checked| !checked.allowed);
    }

    /// Names the user or role session that has logged in to the console, unless a web identity is already named.
    pub fn set_login(&mut self, arn: &str, account: Option<AccountId>) {
        self.account = account;
        if self.who.kind.is_empty() {
            let kind = if arn.contains(":assumed-role/") { "AssumedRole" } else { "IAMUser" };
            let [arn, name] = [arn, arn.rsplit('/').next().unwrap_or_default()].map(|it| self.add(it));
            self.who = Who { kind, account: account.map(AccountId::number), arn, name, ..self.who };
        }
    }

    /// Sets the caller, unless it is already set. A session is recorded even if it was revoked.
    pub(crate) fn set_caller(&mut self, caller: Option<&Caller>, session: Option<Identity<'_>>) {
        if !self.who.kind.is_empty() {
            return;
        }
        if let Some(caller) = caller {
            let [id, arn, name] =
                [caller.id(), caller.arn(), caller.user_name().unwrap_or_default()].map(|it| self.add(it));
            self.who =
                Who { kind: "IAMUser", account: caller.account().map(AccountId::number), id, arn, name, ..self.who };
        }
        if let Some(session) = session {
            let [role, name, source_identity] =
                [session.role_arn, session.user_name, session.source_identity].map(|it| self.add(it));
            let account = session.role_arn.split(':').nth(4).and_then(|account| account.parse().ok());
            self.who = Who {
                kind: "AssumedRole",
                account,
                issued: session.session_issued,
                role,
                name,
                source_identity,
                ..self.who
            };
        }
    }

    /// Adds a decision. `evaluated` is `None` if the request was denied before any policy was evaluated.
    pub(crate) fn add_decision(
        &mut self,
        action: &str,
        arn: &str,
        owner: AccountId,
        evaluated: Option<&Evaluated<'_>>,
    ) {
        let is_foreign = self.who.account.is_some_and(|own| own != owner.number());
        let (resource, allowed) = (clean(arn), evaluated.is_some_and(Evaluated::is_allowed));
        let cause = evaluated.map(|evaluated| cause(evaluated, is_foreign)).unwrap_or_default();
        self.push_decision(Decision { action, resource: &resource, allowed, ..cause });
    }

    /// Makes the record list its further checks.
    pub(crate) const fn list_further_checks(&mut self) {
        self.further.turn_on();
    }

    /// Adds a permission that was not denied. The key of another account is not named.
    pub(crate) fn add_further_check(&mut self, action: &str, arn: &str, owner: AccountId, needs: Needs) {
        if action.starts_with("kms:") && self.who.account != Some(owner.number()) {
            self.further.add(action, "", Needs::Unknown);
        } else {
            self.further.add(action, &clean(arn), needs);
        }
    }

    /// Adds what an operation of this AWS request was about: its parameters under its name, its main permission, and
    /// any denial.
    pub(super) fn add_part(&mut self, operation: &str, part: &Self) {
        let (key, earlier) = (format!("\"{operation}\":"), self.parameters.strip_suffix('}').unwrap_or_default());
        let length = earlier.len() + key.len() + part.parameters.len() + 2;
        if part.parameters.is_empty() || earlier.contains(&key) || length > PARAMETERS_LIMIT_BYTES {
            return;
        }
        let separator = if earlier.is_empty() { '{' } else { ',' };
        self.parameters = format!("{earlier}{separator}{key}{}}}", part.parameters);
        self.further.add_part(&part.further);
        for (at, decision) in part.decisions().enumerate() {
            if at == 0 || !decision.allowed {
                self.push_decision(decision);
            } else {
                self.further.add(decision.action, decision.resource, Needs::Unknown);
            }
        }
    }

    fn push_decision(&mut self, new: Decision<'_>) {
        let Decision { action, allowed, .. } = new;
        // Beyond the limits, only the first grant and the first denial of each action are kept.
        let is_full = self.checked.len() >= DECISIONS_LIMIT_COUNT || self.text.len() >= ALL_TEXT_LIMIT_BYTES;
        if self.decisions().any(|old| old == new) {
            return;
        }
        if is_full && self.decisions().any(|old| (old.action, old.allowed) == (action, allowed)) {
            return self.further.add(action, "", Needs::Unknown);
        }
        let texts =
            [action, new.resource, new.policy_type, new.policy, new.policy_version, new.sid].map(|it| self.add(it));
        self.checked.push(Checked { allowed, statement: new.statement, texts });
    }

    fn decisions(&self) -> impl Iterator<Item = Decision<'_>> {
        self.checked.iter().map(|&Checked { allowed, statement, texts }| {
            let [action, resource, policy_type, policy, policy_version, sid] = texts.map(|span| self.get(span));
            Decision { action, resource, allowed, policy_type, policy, policy_version, statement, sid }
        })
    }

    /// Returns these facts as a partial record. `certificate` is the identity in the client certificate.
    pub(super) fn record<'a>(&'a self, certificate: &'a str) -> Record<'a> {
        let (who, origin) = (&self.who, self.get(self.who.origin));
        Record {
            identity: Identity {
                kind: who.kind,
                principal_id: self.get(who.id),
                arn: self.get(who.arn),
                account: who.account,
                user_name: self.get(who.name),
                access_key_id: self.get(who.access_key_id),
                origin: if origin.is_empty() { certificate } else { origin },
                role_arn: self.get(who.role),
                session_issued: who.issued,
                source_identity: self.get(who.source_identity),
            },
            account: self.account.map(AccountId::number).or(who.account),
            parameters: &self.parameters,
            response: &self.response,
            decisions: self.decisions().collect(),
            further_checks: self
                .further
                .text(self.decisions().next().is_some_and(|it| it.action == Operation::PutEvents.action())),
            control_index: self.control_index,
            ..Record::default()
        }
    }
}

/// Names what decided. Both accounts can read the record of a call between accounts, so it names only the position of
/// the resource policy's grant.
fn cause<'a>(evaluated: &Evaluated<'a>, is_foreign: bool) -> Decision<'a> {
    let named = |by: StatementRef<'a>| Decision {
        policy_type: by.layer.label(),
        policy: by.policy.name(),
        policy_version: by.policy.version(),
        statement: by.statement as u64 + 1,
        sid: by.sid().filter(|_| !is_foreign).unwrap_or_default(),
        ..Decision::default()
    };
    match *evaluated {
        Evaluated::Allowed(grant) => {
            grant.identity.filter(|_| !is_foreign).or(grant.resource).map(named).unwrap_or_default()
        }
        Evaluated::Denied(_) if is_foreign => Decision::default(),
        Evaluated::Denied(Denial::Explicit(by) | Denial::Indeterminate(by)) => named(by),
        Evaluated::Denied(Denial::Unusable { layer, policy }) => {
            Decision { policy_type: layer.label(), policy: policy.name(), ..Decision::default() }
        }
        Evaluated::Denied(Denial::Implicit { layer, .. }) => {
            Decision { policy_type: layer.label(), ..Decision::default() }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_decisions_are_bounded_but_every_action_is_kept() {
        let (mut facts, owner) = (Facts::default(), AccountId::from_number(1).unwrap());
        for number in 0..1_000 {
            facts.add_decision("a:First", &format!("arn:a:b:c:{number}{}", "\"\u{1}é".repeat(900)), owner, None);
        }
        facts.add_decision("a:Last", "*", owner, None);
        let (record, mut json) = (facts.record(""), Vec::new());
        record.write_json(&mut json);
        assert!(json.len() < 24 * 1_024, "{}", json.len());
        assert_eq!(record.decisions.last().unwrap().action, "a:Last");
    }
}
