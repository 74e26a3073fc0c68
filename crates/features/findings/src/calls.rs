//! Picks the audit records that can lead to a finding: denials of known callers, and changes of keys and policies.

use serde_json::{Value, json};

use bascule_api::reasons::Reason;
use bascule_audit::reader::StoredRecord;
use bascule_ingress::signed::RESPONSE_LISTENER;
use bascule_model::id;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_view::View;

use crate::finding::Severity;

/// Operations that change a policy or whom it applies to, or that do so if they have one of [`POLICY_PARAMETERS`].
const POLICY_OPERATIONS: &str = "PutPermission RemovePermission PutQueuePolicy DeleteQueuePolicy PutUserPolicy
    DeleteUserPolicy AttachUserPolicy DetachUserPolicy SetUserIdentities PutRolePolicy DeleteRolePolicy AttachRolePolicy
    DetachRolePolicy CreatePolicy DeletePolicy CreatePolicyVersion SetDefaultPolicyVersion CreateControlPolicy
    UpdateControlPolicy DeleteControlPolicy AttachControlPolicy DetachControlPolicy MoveAccount UpdateAccountSettings
    UpdateAssumeRolePolicy PutResourcePolicy DeleteResourcePolicy AddQueuePermission RemoveQueuePermission
    CreateLogPolicy UpdateLogPolicy DeleteLogPolicy PutRegistryPolicy DeleteRegistryPolicy";
/// Any other operation changes a policy if it has one of these parameters.
const POLICY_PARAMETERS: [&str; 3] = ["policy", "assumeRolePolicyDocument", "permissionsBoundary"];

/// What a call means to a detector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// This many calls were denied.
    Denied(u64),
    /// This many calls were denied on another account's resources, which that account can cause.
    DeniedElsewhere(u64),
    /// It is a finding of this type by itself.
    Change(&'static str, Severity),
}

/// A call that matters to a detector.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) meaning: Meaning,
    /// The caller's account for a denial, and the resource's for a change.
    pub(crate) account: AccountId,
    /// The same for all records of the call, and for the retries of a change.
    pub(crate) id: [u8; 16],
    pub(crate) time: Millis,
    /// The control index of the view that authorized it.
    pub(crate) control_index: u64,
    /// The ARN of the user or session; after [`Call::resolve`], of the user or role.
    pub(crate) principal: String,
    /// The key that signed it, or empty.
    pub(crate) caller_key: String,
    /// The key that it changed, or empty.
    pub(crate) changed_key: String,
    pub(crate) resource: String,
    /// What a finding shows of it.
    pub(crate) evidence: Value,
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Call {
    /// Returns `None` for a record that can lead to no finding.
    pub(crate) fn of(stored: &StoredRecord) -> Option<Self> {
        let record: Value = serde_json::from_slice(&stored.json).ok()?;
        let (who, more, parameters) =
            (&record["userIdentity"], &record["additionalEventData"], &record["requestParameters"]);
        // Anyone can name a key's id in a request. And a response that caused findings could trigger itself.
        if !matches!(text(&who["type"]), "IAMUser" | "AssumedRole")
            || text(&who["arn"]).is_empty()
            || more["listener"] == RESPONSE_LISTENER
        {
            return None;
        }
        let (meaning, account) = match text(&record["errorCode"]) {
            "" => (change(&record)?, &record["recipientAccountId"]),
            code if code == Reason::AccessDenied.name() => {
                let meaning = if is_denied_elsewhere(&record) { Meaning::DeniedElsewhere } else { Meaning::Denied };
                (meaning(more["count"].as_u64().unwrap_or(1)), &who["accountId"])
            }
            _ => return None,
        };
        let is_retriable = matches!(meaning, Meaning::Change(..)) && parameters["requestId"].is_string();
        let unique = if is_retriable { parameters } else { &record["requestID"] };
        let decisions = more["decisions"].as_array().map(Vec::as_slice).unwrap_or_default();
        let decision = decisions.iter().find(|it| it["allowed"] == false).or(decisions.first()).unwrap_or(&Value::Null);
        let created_key = record["responseElements"]["accessKey"].get("accessKeyId");
        let mut evidence = json!({
            "requestId": record["requestID"],
            "time": record["eventTime"],
            "operation": record["eventName"],
            "action": decision["action"],
            "resource": decision["resource"],
            "caller": who["arn"],
            "accessKeyId": who["accessKeyId"],
            "sourceIpAddress": record["sourceIPAddress"],
            "status": parameters["status"].as_str().and_then(|it| it.strip_prefix("ACCESS_KEY_STATUS_")),
        });
        evidence.as_object_mut()?.retain(|_, value| !value.is_null());
        Some(Self {
            meaning,
            account: AccountId::parse(text(account)).ok()?,
            id: id::hash("call", &[text(&record["eventName"]).as_bytes(), unique.to_string().as_bytes()]),
            time: stored.key.time,
            control_index: more["controlIndex"].as_u64().unwrap_or_default(),
            principal: text(&who["arn"]).to_owned(),
            caller_key: text(&who["accessKeyId"]).to_owned(),
            changed_key: text(created_key.unwrap_or(&parameters["accessKeyId"])).to_owned(),
            resource: text(&decision["resource"]).to_owned(),
            evidence,
        })
    }

    /// Counts all sessions of a role as one caller, since a caller can create many. Keeps the key only if it is a
    /// long-term key of the caller.
    pub(crate) fn resolve(mut self, view: &View) -> Self {
        if view.iam.access_key(&self.caller_key).is_none_or(|(user, _)| user.arn != self.principal) {
            self.caller_key.clear();
        }
        let role = self.principal.split_once(":assumed-role/").and_then(|(head, session)| {
            view.iam.role(AccountId::parse(head.rsplit(':').next()?).ok()?, session.split('/').next()?)
        });
        if let Some(role) = role {
            self.principal.clone_from(&role.arn);
        }
        self
    }
}

/// Whether the denied resources all belong to other accounts. A summary has only the account that was called.
fn is_denied_elsewhere(record: &Value) -> bool {
    let decisions = record["additionalEventData"]["decisions"].as_array().into_iter().flatten();
    let denied = decisions.filter(|it| it["allowed"] == false).filter_map(|it| text(&it["resource"]).split(':').nth(4));
    let mut owners: Vec<&str> = denied.filter(|owner| AccountId::parse(owner).is_ok()).collect();
    if owners.is_empty() {
        owners.extend(record["recipientAccountId"].as_str());
    }
    !owners.is_empty() && !owners.contains(&text(&record["userIdentity"]["accountId"]))
}

/// Classifies the record of a call that succeeded.
fn change(record: &Value) -> Option<Meaning> {
    let (operation, parameters) = (text(&record["eventName"]), &record["requestParameters"]);
    // Only a Raft entry shows that the change was made. The id of a new key is in a second record.
    let is_made = match operation {
        "CreateAccessKey" => record["responseElements"]["accessKey"].is_object(),
        _ => record["additionalEventData"]["raftIndex"].is_u64(),
    };
    let (kind, severity) = match operation {
        _ if !is_made => return None,
        "CreateAccessKey" => ("AccessKeyChanged", Severity::Medium),
        "UpdateAccessKey" | "DeleteAccessKey" => ("AccessKeyChanged", Severity::Low),
        "DisableEncryptionKey" | "ScheduleKeyDeletion" | "DestroyEncryptionKey" | "DestroyOldRootKeys" => {
            ("EncryptionKeyChanged", Severity::High)
        }
        "EnableEncryptionKey"
        | "CancelKeyDeletion"
        | "RotateEncryptionKey"
        | "RewrapDataKeys"
        | "DisableKeyRotation"
        | "UpdateKeyAlias" => ("EncryptionKeyChanged", Severity::Low),
        _ if POLICY_OPERATIONS.split_ascii_whitespace().any(|it| it == operation)
            || POLICY_PARAMETERS.iter().any(|name| parameters.get(name).is_some()) =>
        {
            ("PolicyChanged", Severity::Low)
        }
        _ => return None,
    };
    Some(Meaning::Change(kind, severity))
}

#[cfg(test)]
mod tests {
    use bascule_audit::reader::SortKey;
    use bascule_audit::record::{Applied, Identity, Record};

    use super::*;

    fn call(record: &Record<'_>) -> Option<Call> {
        let mut json = Vec::new();
        record.write_json(&mut json);
        Call::of(&StoredRecord { index: 0, key: SortKey { time: record.time, id: [0; 16] }, json })
    }

    fn by_user(name: &'static str, error_code: &'static str) -> Record<'static> {
        let identity =
            Identity { kind: "IAMUser", arn: "arn:u", account: Some(1), access_key_id: "K", ..Identity::default() };
        Record { name, error_code, identity, account: Some(2), ..Record::default() }
    }

    #[test]
    fn only_denials_of_known_callers_and_applied_changes_count() {
        let denied = Record { account: Some(1), ..by_user("PutEvents", "ACCESS_DENIED") };
        let applied = |name| Record { applied: Some(Applied { group: 0, index: 9 }), ..by_user(name, "") };
        let unverified = Identity { access_key_id: "K", account: Some(1), ..Identity::default() };
        let policy = Some((Meaning::Change("PolicyChanged", Severity::Low), 2));
        let created = Record { response: r#"{"accessKey":{"accessKeyId":"N"}}"#, ..by_user("CreateAccessKey", "") };
        assert_eq!(call(&created).unwrap().changed_key, "N");
        for (record, expected) in [
            (denied.clone(), Some((Meaning::Denied(1), 1))),
            (by_user("PutEvents", "ACCESS_DENIED"), Some((Meaning::DeniedElsewhere(1), 1))),
            (Record { count: 70, ..denied.clone() }, Some((Meaning::Denied(70), 1))),
            (Record { identity: unverified, ..denied.clone() }, None),
            (Record { listener: RESPONSE_LISTENER, ..denied }, None),
            (by_user("PutEvents", "THROTTLED"), None),
            (applied("PutUserPolicy"), policy),
            (Record { parameters: r#"{"policy":""}"#, ..applied("UpdateArchive") }, policy),
            (applied("UpdateArchive"), None),
            // A dry run, and a command that apply refused.
            (by_user("PutUserPolicy", ""), None),
            (Record { error_code: "LIMIT_EXCEEDED", ..applied("PutUserPolicy") }, None),
            (Record { listener: RESPONSE_LISTENER, ..applied("UpdateAccessKey") }, None),
            (applied("CreateAccessKey"), None),
            (created, Some((Meaning::Change("AccessKeyChanged", Severity::Medium), 2))),
            (applied("DestroyEncryptionKey"), Some((Meaning::Change("EncryptionKeyChanged", Severity::High), 2))),
        ] {
            assert_eq!(call(&record).map(|it| (it.meaning, it.account.number())), expected, "{record:?}");
        }
    }

    #[test]
    fn a_key_that_is_not_the_callers_is_not_named() {
        let denied = call(&by_user("PutEvents", "ACCESS_DENIED")).unwrap();
        assert_eq!(denied.caller_key, "K");
        assert_eq!(denied.resolve(&View::default()).caller_key, "");
    }

    #[test]
    fn every_operation_on_a_policy_makes_a_finding() {
        // These change no policy that is in force.
        let others = ["TagPolicy", "UntagPolicy", "DeletePolicyVersion"];
        let changes = bascule_policy::catalog::Operation::ALL.iter().filter(|it| it.changes()).map(|it| it.name());
        for name in changes.filter(|it| (it.contains("Policy") || it.contains("Permission")) && !others.contains(it)) {
            assert!(POLICY_OPERATIONS.split_ascii_whitespace().any(|it| it == name), "{name}");
        }
    }
}
