//! Reads calls from audit records, and counts and groups what a draft policy would change about them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use bascule_api::iam::v1::{PolicyTrialExample, PolicyTrialGroup, PolicyTrialResult, TryPolicyResponse};
use bascule_api::reasons::Reason;
use bascule_api::time::timestamp;
use bascule_authz::Requirement;
use bascule_authz::analysis::trial::{Change, PolicyTrial, RecordedCall, RecordedPermission};
use bascule_ingress::audit::Needs;
use bascule_ingress::audit_logs::MergedRecord;
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;

const GROUPS_LIMIT_COUNT: usize = 500;
const EXAMPLES_LIMIT_COUNT: usize = 3;
const REASON_LIMIT_CHARS: usize = 1_000;

/// The results of one page.
#[derive(Default)]
pub(super) struct Tally {
    response: TryPolicyResponse,
    /// By change, then by principal, action and resource.
    groups: BTreeMap<(Change, [String; 3]), PolicyTrialGroup>,
    /// A call can have several records with the same id and decisions.
    seen: BTreeSet<(String, String)>,
    has_more_groups: bool,
}

impl Tally {
    pub(super) fn add(&mut self, trial: &PolicyTrial, stored: &MergedRecord) {
        self.response.record_count += 1;
        let record: Value = serde_json::from_slice(&stored.json).unwrap_or_default();
        let more = &record["additionalEventData"];
        let is_full_event = record["requestParameters"]["entryIndex"].is_number();
        let (summarized, id) = (more["count"].as_u64(), text(&record["requestID"]).to_owned());
        if is_full_event || (summarized.is_none() && !self.seen.insert((id, more["decisions"].to_string()))) {
            return;
        }
        let changes = changes(trial, &record, stored.key.time);
        let count = summarized.unwrap_or(1);
        match changes.iter().map(|(change, _)| change).max() {
            None | Some(Change::Unrelated) => return,
            Some(Change::Unchanged) => {}
            Some(Change::Undecided(_)) => self.response.undecided_count += count,
            Some(Change::Allowed(_)) => self.response.allowed_count += count,
            Some(Change::Denied(_)) => self.response.denied_count += count,
        }
        self.response.call_count += count;
        let example = PolicyTrialExample {
            event_id: EventId(stored.key.id).to_string(),
            event_time: Some(timestamp(stored.key.time)),
            event_name: text(&record["eventName"]).to_owned(),
        };
        for key in changes {
            let Some(empty) = empty_group(&key) else { continue };
            if self.groups.len() >= GROUPS_LIMIT_COUNT && !self.groups.contains_key(&key) {
                self.has_more_groups = true;
                continue;
            }
            let group = self.groups.entry(key).or_insert(empty);
            group.call_count += count;
            if group.examples.len() < EXAMPLES_LIMIT_COUNT {
                group.examples.push(example.clone());
            }
        }
    }

    pub(super) fn into_response(self) -> TryPolicyResponse {
        let note =
            format!("the totals include calls that are in no group: a page has at most {GROUPS_LIMIT_COUNT} groups");
        let notes = self.has_more_groups.then_some(note).into_iter().collect();
        TryPolicyResponse { groups: self.groups.into_values().rev().collect(), notes, ..self.response }
    }
}

fn empty_group((change, names): &(Change, [String; 3])) -> Option<PolicyTrialGroup> {
    let (result, reason) = match change {
        Change::Unrelated | Change::Unchanged => return None,
        Change::Undecided(reason) => (PolicyTrialResult::Undecided, reason),
        Change::Allowed(reason) => (PolicyTrialResult::Allowed, reason),
        Change::Denied(reason) => (PolicyTrialResult::Denied, reason),
    };
    let ([principal, action_name, resource_arn], reason) =
        (names.clone(), reason.chars().take(REASON_LIMIT_CHARS).collect());
    Some(PolicyTrialGroup { result: result.into(), principal, action_name, resource_arn, reason, ..Default::default() })
}

/// Returns the change to each permission of a record, with its principal, action and resource.
fn changes(trial: &PolicyTrial, record: &Value, time: Millis) -> BTreeSet<(Change, [String; 3])> {
    let (who, more) = (&record["userIdentity"], &record["additionalEventData"]);
    let decisions = more["decisions"].as_array().map(Vec::as_slice).unwrap_or_default();
    if decisions.is_empty() && more["count"].is_number() && record["errorCode"] == Reason::AccessDenied.name() {
        let why = "there were so many denied calls that the audit log only counted these; the policy may apply to them";
        return BTreeSet::from([(Change::Undecided(why.to_owned()), Default::default())]);
    }
    let call = recorded_call(record, time);
    // No policy can allow a caller who is unknown, or whose session was revoked. Summaries of deliveries are no calls.
    if who["type"] == "Unknown"
        || more["listener"] == bascule_ingress::audit::INTERNAL_LISTENER
        || (call.is_local && text(&who["arn"]).is_empty())
    {
        return BTreeSet::new();
    }
    let principal = if call.principal.is_empty() { text(&who["origin"]) } else { call.principal };
    let account = |text: &str| AccountId::parse(text).ok();
    let change = |(at, check): (usize, &Value)| {
        let (action, resource) = (text(&check["action"]), text(&check["resource"]));
        // The record names the owner of the first resource. `*` otherwise belongs to the caller.
        let recipient = account(text(&record["recipientAccountId"])).filter(|_| at == 0);
        let owner = recipient.or(resource.split(':').nth(4).and_then(account)).or(account(text(&who["accountId"])))?;
        let requirement = match check["needs"].as_str() {
            None => Some(Requirement::Allow),
            Some(needs) if needs == Needs::NoDeny.name() => Some(Requirement::NoDeny),
            Some(needs) if needs == Needs::NoCallerDeny.name() => Some(Requirement::NoCallerDeny),
            Some(_) => None,
        };
        let was_allowed = check["allowed"] != false;
        let permission = RecordedPermission { action, resource, owner, was_allowed, requirement };
        Some((trial.change(&call, &permission), [principal, action, resource].map(str::to_owned)))
    };
    let further = more["furtherChecks"].as_array();
    let (named, unnamed): (Vec<_>, Vec<_>) = further.into_iter().flatten().partition(|it| it["resource"].is_string());
    let mut all: BTreeSet<_> = decisions.iter().chain(named).enumerate().filter_map(change).collect();
    // Records of earlier releases list no further checks. A refused call stays refused whatever those are.
    let is_unlisted = further.is_none() && !call.is_put && decisions.iter().all(|it| it["allowed"] == true);
    let unnamed = unnamed.into_iter().map(|it| Some(text(&it["action"])).filter(|action| *action != "*"));
    if all.iter().any(|(change, _)| *change != Change::Unrelated) {
        for action in unnamed.chain(is_unlisted.then_some(None)) {
            let names = [principal, action.unwrap_or_default(), ""].map(str::to_owned);
            all.insert((trial.change_of_unrecorded(action), names));
        }
    }
    all
}

fn recorded_call(record: &Value, time: Millis) -> RecordedCall<'_> {
    let who = &record["userIdentity"];
    let (arn, session) = (text(&who["arn"]), &who["sessionContext"]);
    let role = session["sessionIssuer"]["arn"].as_str();
    let issued = Millis::parse(text(&session["attributes"]["creationDate"])).unwrap_or_default();
    RecordedCall {
        principal: role.unwrap_or(arn),
        is_local: matches!(text(&who["type"]), "IAMUser" | "AssumedRole"),
        id: text(&who["principalId"]),
        session: role.map(|_| (arn, issued)),
        source_identity: text(&session["sourceIdentity"]),
        is_put: matches!(text(&record["eventName"]), "PutEvents" | "StreamEvents"),
        from: text(&record["sourceIPAddress"]).parse().ok(),
        time,
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
