//! Finds an account's policies that are public, or have a `Deny` without effect. It runs on a thread that may block.

use std::collections::BTreeMap;

use serde_json::json;

use bascule_authz::analysis::AccountAnalysis;
use bascule_authz::analysis::subjects::Subject;
use bascule_model::id;
use bascule_policy::analysis::{self, Budget, Document};

use crate::finding::{Finding, Severity};

const PUBLIC_ACCESS: &str = "PublicAccess";
/// `bascule analyze statements` lists the rest.
const EVIDENCE_LIMIT_STATEMENTS: usize = 5;

/// The results for an account's present policies, by the hash of ARN and policy. `None` if nothing was found.
#[derive(Default)]
pub(crate) struct Analyzed(BTreeMap<[u8; 16], Option<Finding>>);

impl Analyzed {
    /// Analyzes the policies that are new. Returns all findings, or `None` if the time ran out.
    pub(crate) fn update(
        &mut self,
        account: &AccountAnalysis,
        has_time: &dyn Fn() -> bool,
    ) -> Option<Vec<([u8; 16], Finding)>> {
        let (mut before, mut is_complete) = (std::mem::take(&mut self.0), true);
        let mut add = |key: [u8; 16], analyze: &dyn Fn() -> Option<Finding>| {
            let known = before.remove(&key);
            let found = known.or_else(|| has_time().then(analyze));
            is_complete &= found.is_some();
            self.0.extend(found.map(|found| (key, found)));
        };
        let log_policies = account.log_policies();
        for subject in account.subjects_with(&log_policies) {
            let mistaken = account.mistaken_names(&subject);
            let mut texts = vec![subject.arn.as_bytes(), subject.document.as_bytes()];
            if subject.resource().is_some() && !subject.document.is_empty() {
                add(id::hash("public", &texts), &|| public_access(account, &subject));
            }
            texts.extend(subject.grants.iter().flat_map(|grants| grants.inline.values()).map(|text| text.as_bytes()));
            if texts[1..].iter().any(|text| !text.is_empty()) {
                texts.push(mistaken.as_bytes());
                add(id::hash("deny", &texts), &|| ineffective_deny(account, &subject));
            }
        }
        let mut all: Vec<_> = self.0.iter().filter_map(|(key, finding)| Some((*key, finding.clone()?))).collect();
        // Only the first are reported if there are very many.
        all.sort_by_key(|(_, finding)| finding.kind != PUBLIC_ACCESS);
        is_complete.then_some(all)
    }
}

fn ineffective_deny(account: &AccountAnalysis, subject: &Subject<'_>) -> Option<Finding> {
    let found = account.ineffective_denies(subject, &mut Budget::default());
    let shown = found.iter().take(EVIDENCE_LIMIT_STATEMENTS);
    // The analysis quotes the policy, which the readers of findings may not be allowed to see.
    let message = "`bascule analyze statements` has the details";
    let shown: Vec<_> =
        shown.map(|it| json!({"code": it.code.name(), "place": it.place, "message": message})).collect();
    (!found.is_empty()).then(|| Finding {
        kind: "IneffectiveDeny".to_owned(),
        severity: Severity::Medium,
        title: format!("A Deny in a policy of {} cannot take effect as written", subject.arn),
        resource: subject.arn.clone(),
        evidence: json!({"count": found.len(), "statements": shown}),
        ..Finding::default()
    })
}

fn public_access(account: &AccountAnalysis, subject: &Subject<'_>) -> Option<Finding> {
    // A policy that cannot be read admits no caller.
    let (arn, document) = (subject.arn.as_str(), Document::parse(subject.kind, subject.document).ok()?);
    let found = analysis::public_access(&document, &account.attachment(Some(arn)), &mut Budget::default())?;
    let mut evidence = json!({"message": found.message, "undecided": found.undecided});
    if let Some(example) = found.examples.first() {
        // A condition's value can be a secret, such as an external id.
        let keys: Vec<&str> = example.keys.iter().map(|(key, _)| key.as_str()).collect();
        evidence["example"] = format!("a caller performs {}", example.action).into();
        evidence["conditionKeys"] = keys.into();
    }
    Some(Finding {
        kind: PUBLIC_ACCESS.to_owned(),
        severity: if found.undecided { Severity::Medium } else { Severity::High },
        title: format!("The policy of {arn} {} public", if found.undecided { "may be" } else { "is" }),
        resource: arn.to_owned(),
        evidence,
        ..Finding::default()
    })
}
