//! Checks the required fields of a finding in ASFF or OCSF, and extracts the fields that all findings have.
//!
//! <https://docs.aws.amazon.com/securityhub/latest/userguide/asff-required-attributes.html>,
//! <https://schema.ocsf.io/categories/findings>. Errors name the field, and never quote its value.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use bascule_model::limits::RESOURCE_LIMIT_CHARS;
use bascule_model::time::Millis;

use super::{Finding, OBJECTS_LIMIT_COUNT, Severity, Status};

/// Security Hub's limit for one finding.
const FINDING_LIMIT_BYTES: usize = 240 * 1_024;
const ASFF_VERSION: &str = "2018-10-08";
/// The latest time that an event can have, at the end of the year 9999.
const TIME_LIMIT_MS: u64 = 253_402_207_200_000;
/// Prowler and others write seconds. As milliseconds, a number below this would be a time before March 1973.
const SECONDS_BELOW: u64 = 100_000_000_000;

/// Returns a finding with the time of its last update.
pub(crate) fn parse(text: &str) -> Result<(Finding, Millis), String> {
    if text.len() > FINDING_LIMIT_BYTES {
        return Err(format!("the finding has {} bytes; the limit is {FINDING_LIMIT_BYTES}", text.len()));
    }
    let original: Value = serde_json::from_str(text).map_err(|error| format!("the finding is not JSON: {error}"))?;
    if !original.is_object() {
        return Err("the finding must be a JSON object".to_owned());
    }
    let (mut finding, time) = match original.get("class_uid") {
        Some(_) => ocsf(&Document { format: "OCSF", root: &original }),
        None => asff(&Document { format: "ASFF", root: &original }),
    }?;
    let Finding { resources, principals, access_key_ids, .. } = &mut finding;
    let left_out: usize = [resources, principals, access_key_ids].map(shorten).iter().sum();
    if left_out > 0 {
        finding.evidence["leftOutCount"] = left_out.into();
    }
    let first = |all: &[String]| all.first().cloned().unwrap_or_default();
    let (principal, access_key_id) = (first(&finding.principals), first(&finding.access_key_ids));
    Ok((Finding { principal, access_key_id, original, ..finding }, time))
}

/// Removes empty and repeated names, and returns how many others are beyond the limit.
fn shorten(names: &mut Vec<String>) -> usize {
    let mut seen = BTreeSet::new();
    names.retain(|name| !name.is_empty() && seen.insert(name.clone()));
    names.drain(OBJECTS_LIMIT_COUNT.min(names.len())..).count()
}

/// A finding whose fields are addressed by JSON pointers.
struct Document<'a> {
    format: &'static str,
    root: &'a Value,
}

impl<'a> Document<'a> {
    fn invalid(&self, pointer: &str, expected: &str) -> String {
        let field = pointer.trim_start_matches('/').replace("/0", "[0]").replace('/', ".");
        format!("the finding is not valid {}: `{field}` must be {expected}", self.format)
    }

    /// Returns the first of these fields that is a text.
    fn first(&self, pointers: &[&str]) -> &'a str {
        pointers.iter().map(|pointer| text(self.root, pointer)).find(|it| !it.is_empty()).unwrap_or_default()
    }

    fn required(&self, pointer: &str) -> Result<&'a str, String> {
        let found = Some(text(self.root, pointer)).filter(|it| !it.is_empty());
        found.ok_or_else(|| self.invalid(pointer, &format!("a text of 1 to {RESOURCE_LIMIT_CHARS} characters")))
    }

    fn time(&self, pointer: &str) -> Result<Millis, String> {
        Millis::parse(text(self.root, pointer)).map_err(|_| self.invalid(pointer, "a time in RFC 3339 form"))
    }

    /// Some exporters write whole numbers with a point.
    fn number(&self, pointer: &str) -> Option<u64> {
        self.root.pointer(pointer)?.as_f64().filter(|it| *it >= 0.0 && it.fract() == 0.0).map(|it| it as u64)
    }

    /// Products differ in the case of these words, and in what stands between them.
    fn is_any(&self, pointer: &str, words: &[&str]) -> bool {
        words.contains(&text(self.root, pointer).to_ascii_uppercase().replace([' ', '-'], "_").as_str())
    }

    fn items(&self, pointer: &str) -> &'a [Value] {
        self.root.pointer(pointer).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
    }
}

/// A text that is too long for an event's `resources` counts as absent.
fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    let found = value.pointer(pointer).and_then(Value::as_str);
    found.filter(|it| it.chars().count() <= RESOURCE_LIMIT_CHARS).unwrap_or_default()
}

/// Returns the key that a resource of the type `AwsIamAccessKey` names, as `ID` or as `AWS::IAM::AccessKey:ID`.
fn key_of<'a>(kind: &str, id: &'a str) -> Option<&'a str> {
    id.rsplit(':').next().filter(|_| matches!(kind, "AwsIamAccessKey" | "AWS::IAM::AccessKey"))
}

fn asff(document: &Document<'_>) -> Result<(Finding, Millis), String> {
    if text(document.root, "/SchemaVersion") != ASFF_VERSION {
        return Err(document.invalid("/SchemaVersion", &format!("`{ASFF_VERSION}`; for OCSF, add `class_uid`")));
    }
    for pointer in ["/AwsAccountId", "/Description", "/GeneratorId", "/Resources/0/Type"] {
        document.required(pointer)?;
    }
    document.time("/CreatedAt")?;
    let kind = match document.first(&["/FindingProviderFields/Types/0"]) {
        "" => document.required("/Types/0")?,
        kind => kind,
    };
    let resources = document.items("/Resources");
    let keys = resources.iter().filter_map(|it| match text(it, "/Details/AwsIamAccessKey/AccessKeyId") {
        "" => key_of(text(it, "/Type"), text(it, "/Id")),
        id => Some(id),
    });
    let principals = resources.iter().filter(|it| matches!(text(it, "/Type"), "AwsIamUser" | "AwsIamRole"));
    let is_closed = document.is_any("/RecordState", &["ARCHIVED"])
        || document.is_any("/Workflow/Status", &["RESOLVED", "SUPPRESSED"])
        || document.is_any("/WorkflowState", &["RESOLVED", "DEFERRED"])
        || document.is_any("/VerificationState", &["FALSE_POSITIVE", "BENIGN_POSITIVE"])
        || document.is_any("/Compliance/Status", &["PASSED", "NOT_AVAILABLE"])
        || document.is_any("/ProductFields/aws~1guardduty~1service~1archived", &["TRUE"])
        || document.root["Sample"] == true;
    let (id, product) = (document.required("/Id")?, document.required("/ProductArn")?);
    let finding = Finding {
        kind: kind.to_owned(),
        severity: asff_severity(document)?,
        status: if is_closed { Status::Closed } else { Status::Active },
        title: document.required("/Title")?.to_owned(),
        resource: document.required("/Resources/0/Id")?.to_owned(),
        resources: resources.iter().map(|it| text(it, "/Id").to_owned()).collect(),
        principals: principals.map(|it| text(it, "/Id").to_owned()).collect(),
        access_key_ids: keys.map(str::to_owned).collect(),
        evidence: json!({"format": document.format, "id": id, "product": product}),
        ..Finding::default()
    };
    Ok((finding, document.time("/UpdatedAt")?))
}

/// A customer's change in Security Hub is in `Severity`, so that comes before the product's own value.
fn asff_severity(document: &Document<'_>) -> Result<Severity, String> {
    let label = document.first(&["/Severity/Label", "/FindingProviderFields/Severity/Label"]);
    Ok(match (label, document.number("/Severity/Normalized")) {
        ("INFORMATIONAL", _) | ("", Some(0)) => Severity::Informational,
        ("LOW", _) | ("", Some(1..=39)) => Severity::Low,
        ("MEDIUM", _) | ("", Some(40..=69)) => Severity::Medium,
        ("HIGH", _) | ("", Some(70..=89)) => Severity::High,
        ("CRITICAL", _) | ("", Some(90..=100)) => Severity::Critical,
        _ => return Err(document.invalid("/Severity/Label", "INFORMATIONAL, LOW, MEDIUM, HIGH or CRITICAL")),
    })
}

/// Whether a finding, or a piece of its evidence, is a false positive, to be disregarded, benign, a test or a duplicate.
fn has_dismissing_verdict(root: &Value) -> bool {
    let document = Document { format: "OCSF", root };
    matches!(document.number("/verdict_id"), Some(1 | 3 | 5 | 6 | 10))
        || document.is_any("/verdict", &["FALSE_POSITIVE", "DISREGARD", "BENIGN", "TEST", "DUPLICATE"])
}

fn ocsf(document: &Document<'_>) -> Result<(Finding, Millis), String> {
    let class = document.number("/class_uid").filter(|class| (2001..=2999).contains(class));
    let class = class.ok_or_else(|| document.invalid("/class_uid", "a class of findings, from 2001 to 2999"))?;
    let info = match class {
        2001 => "/finding",
        2005 => "/finding_info_list/0",
        _ => "/finding_info",
    };
    document.required("/metadata/version")?;
    if !document.root["metadata"]["product"].is_object() {
        return Err(document.invalid("/metadata/product", "an object"));
    }
    let activity = document.number("/activity_id").ok_or_else(|| document.invalid("/activity_id", "a number"))?;
    let time = document.number("/time").filter(|time| *time <= TIME_LIMIT_MS);
    let time = time.ok_or_else(|| document.invalid("/time", "a number of milliseconds or seconds since 1970"))?;
    let time = if time < SECONDS_BELOW { time * 1_000 } else { time };
    let severity = match document.number("/severity_id") {
        Some(0 | 99) => Severity::Unknown,
        Some(1) => Severity::Informational,
        Some(2) => Severity::Low,
        Some(3) => Severity::Medium,
        Some(4) => Severity::High,
        Some(5 | 6) => Severity::Critical,
        _ => return Err(document.invalid("/severity_id", "0 to 6, or 99")),
    };
    // Activity 3 is `Close`. States 1 and 2 are `New` and `In Progress`, and compliance status 1 is `Pass`.
    let is_closed = activity == 3
        || matches!(document.number(if class == 2001 { "/state_id" } else { "/status_id" }), Some(3..=6))
        || document.number("/compliance/status_id") == Some(1)
        || document.is_any("/compliance/status", &["PASS", "PASSED"])
        || document.is_any("/status_code", &["PASS", "MUTED"])
        || ["/status", "/state"]
            .iter()
            .any(|it| document.is_any(it, &["SUPPRESSED", "RESOLVED", "ARCHIVED", "DELETED", "CLOSED"]))
        || has_dismissing_verdict(document.root);
    let evidences = document.items("/evidences").iter().filter(|it| !has_dismissing_verdict(it));
    let actors: Vec<&Value> = std::iter::once(document.root).chain(evidences).collect();
    let of_actors = |pointer: &str| -> Vec<String> { actors.iter().map(|it| text(it, pointer).to_owned()).collect() };
    let resources: Vec<&Value> = document.items("/resources").iter().chain(document.root.get("resource")).collect();
    let keys = resources.iter().filter_map(|it| key_of(text(it, "/type"), text(it, "/uid"))).map(str::to_owned);
    let keys = Some(Vec::from_iter(keys)).filter(|keys| !keys.is_empty());
    let id = document.required(&format!("{info}/uid"))?;
    let product = document.first(&["/metadata/product/name", "/metadata/product/uid"]);
    let kind = document.first(&[&format!("{info}/types/0"), "/class_name"]);
    let finding = Finding {
        kind: if kind.is_empty() { class.to_string() } else { kind.to_owned() },
        severity,
        status: if is_closed { Status::Closed } else { Status::Active },
        title: document.first(&[&format!("{info}/title"), "/message", &format!("{info}/uid")]).to_owned(),
        resource: document.first(&["/resources/0/uid", "/resource/uid"]).to_owned(),
        resources: resources.iter().map(|it| text(it, "/uid").to_owned()).collect(),
        principals: of_actors("/actor/user/uid").into_iter().filter(|it| it.starts_with("arn:")).collect(),
        access_key_ids: keys.unwrap_or_else(|| of_actors("/actor/user/credential_uid")),
        evidence: json!({"format": document.format, "id": id, "product": product}),
        ..Finding::default()
    };
    Ok((finding, Millis(time)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asff() -> Value {
        json!({
            "SchemaVersion": "2018-10-08", "Id": "f-1", "ProductArn": "p", "GeneratorId": "g", "AwsAccountId": "1",
            "CreatedAt": "1970-01-01T00:00:01Z", "UpdatedAt": "2023-11-14T23:13:22+01:00", "Title": "Leak",
            "Description": "d", "Types": ["TTPs"], "Severity": {"Label": "HIGH"},
            "Resources": [{"Type": "AwsIamAccessKey", "Id": "AWS::IAM::AccessKey:K"}, {"Type": "AwsIamUser", "Id": "u"}],
        })
    }

    fn ocsf() -> Value {
        json!({
            "class_uid": 2004, "activity_id": 1, "time": 1_700_000_002_000_u64, "severity_id": 4,
            "metadata": {"version": "1.3.0", "product": {"name": "p"}},
            "finding_info": {"uid": "f-1", "title": "Leak", "types": ["TTPs"]}, "resources": [{"uid": "r"}],
            "evidences": [{}, {"actor": {"user": {"uid": "arn:u", "credential_uid": "K"}}}],
        })
    }

    /// Returns the event's detail for a document with some members replaced.
    fn detail(mut document: Value, changes: &Value) -> Result<Value, String> {
        document.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let (finding, time) = parse(&document.to_string())?;
        let entry = finding.to_entry(time);
        assert_eq!((entry.source.as_str(), entry.time), ("bascule.findings", Some(Millis(1_700_000_002_000))));
        assert_eq!(finding.original, document);
        Ok(serde_json::from_str(&entry.detail).unwrap())
    }

    #[test]
    fn both_formats_give_the_common_fields() {
        let provider = json!({"Types": ["Own"], "Severity": {"Label": "LOW"}});
        let named = json!([{"Type": "Other", "Id": "r", "Details": {"AwsIamAccessKey": {"AccessKeyId": "L"}}}]);
        let first =
            json!({"type": "TTPs", "severity": "HIGH", "status": "ACTIVE", "title": "Leak", "accessKeyId": "K"});
        let closed = json!({"status": "CLOSED"});
        for (document, changes, expected) in [
            (asff(), json!({}), first.clone()),
            (asff(), json!({}), json!({"principal": "u", "evidence": {"format": "ASFF", "id": "f-1", "product": "p"}})),
            (asff(), json!({"Severity": {"Normalized": 40}}), json!({"severity": "MEDIUM"})),
            (
                asff(),
                json!({"Severity": null, "FindingProviderFields": provider}),
                json!({"severity": "LOW", "type": "Own"}),
            ),
            (asff(), json!({"Resources": named}), json!({"accessKeyId": "L", "resource": "r", "principal": null})),
            (asff(), json!({"Resources": [{"Type": "Other", "Id": "r"}]}), json!({"accessKeyId": null})),
            (ocsf(), json!({"time": 1_700_000_002}), json!({"status": "ACTIVE"})),
            (asff(), json!({"RecordState": "ARCHIVED"}), closed.clone()),
            (asff(), json!({"Workflow": {"Status": "SUPPRESSED"}}), closed.clone()),
            (asff(), json!({"Compliance": {"Status": "PASSED"}}), closed.clone()),
            (asff(), json!({"Sample": true}), closed.clone()),
            (asff(), json!({"VerificationState": "FALSE_POSITIVE"}), closed.clone()),
            (asff(), json!({"VerificationState": "BENIGN_POSITIVE"}), closed.clone()),
            (asff(), json!({"VerificationState": "TRUE_POSITIVE"}), json!({"status": "ACTIVE"})),
            (asff(), json!({"WorkflowState": "RESOLVED"}), closed.clone()),
            (asff(), json!({}), json!({"resources": ["AWS::IAM::AccessKey:K", "u"], "accessKeyIds": ["K"]})),
            (ocsf(), json!({"verdict_id": 1}), closed.clone()),
            (ocsf(), json!({"verdict": "False Positive"}), closed.clone()),
            (ocsf(), json!({"status": "Suppressed"}), closed.clone()),
            (
                ocsf(),
                json!({"evidences": [{"verdict_id": 5, "actor": {"user": {"credential_uid": "K"}}}]}),
                json!({"status": "ACTIVE", "accessKeyId": null}),
            ),
            (
                ocsf(),
                json!({"resources": Vec::from_iter((0..34).map(|uid| json!({"uid": uid.to_string()})))}),
                json!({"evidence": {"format": "OCSF", "id": "f-1", "product": "p", "leftOutCount": 2}}),
            ),
            (ocsf(), json!({}), first),
            (ocsf(), json!({}), json!({"principal": "arn:u", "resource": "r"})),
            (ocsf(), json!({"severity_id": 99, "status_id": 2}), json!({"severity": "UNKNOWN", "status": "ACTIVE"})),
            (ocsf(), json!({"class_uid": 2001, "finding": {"uid": "old"}}), json!({"type": "2001", "title": "old"})),
            (ocsf(), json!({"resources": [{"type": "AwsIamAccessKey", "uid": "L"}]}), json!({"accessKeyId": "L"})),
            (ocsf(), json!({"activity_id": 3}), closed.clone()),
            (ocsf(), json!({"status_id": 4.0}), closed),
        ] {
            let found = detail(document, &changes).unwrap();
            for (field, value) in expected.as_object().unwrap() {
                assert_eq!(&found[field], value, "{field} after {changes}");
            }
        }
    }

    #[test]
    fn a_refusal_names_the_field() {
        for (document, changes, expected) in [
            (asff(), json!({"SchemaVersion": "1"}), "ASFF: `SchemaVersion` must be `2018-10-08`"),
            (asff(), json!({"Id": 7}), "`Id` must be a text"),
            (asff(), json!({"Title": "t".repeat(2_049)}), "`Title` must be a text of 1 to 2048"),
            (asff(), json!({"Resources": []}), "`Resources[0].Type`"),
            (asff(), json!({"Types": "TTPs"}), "`Types[0]`"),
            (asff(), json!({"UpdatedAt": "today"}), "`UpdatedAt` must be a time"),
            (asff(), json!({"Severity": {"Label": "high", "Normalized": 70}}), "`Severity.Label`"),
            (asff(), json!({"Note": "n".repeat(FINDING_LIMIT_BYTES)}), "the limit is 245760"),
            (ocsf(), json!({"class_uid": 6003}), "OCSF: `class_uid`"),
            (ocsf(), json!({"class_uid": 2005}), "`finding_info_list[0].uid`"),
            (ocsf(), json!({"metadata": {"version": "1"}}), "`metadata.product`"),
            (ocsf(), json!({"time": u64::MAX}), "`time`"),
            (ocsf(), json!({"severity_id": 7}), "`severity_id`"),
        ] {
            let found = detail(document, &changes).unwrap_err();
            assert!(found.contains(expected), "{found}");
        }
        for (text, expected) in [("", "not JSON"), ("[]", "a JSON object"), (&"[".repeat(100_000), "not JSON")] {
            assert!(parse(text).unwrap_err().contains(expected), "{expected}");
        }
    }
}
