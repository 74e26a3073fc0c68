//! Tests that the forms of a record agree, whatever text it holds.

use proptest::prelude::*;
use serde_json::{Value, json};

use bascule_model::id::EventId;
use bascule_model::time::Millis;

use crate::attributes::{Attribute, Parsed};
use crate::compact::log_of;
use crate::record::{Applied, Decision, Identity, Record, Tls};

const BUS: &str = "arn:aws:events:local:000000000007:event-bus/orders";

fn example(text: &str) -> Record<'_> {
    let decision = Decision {
        action: "events:PutEvents",
        resource: BUS,
        allowed: true,
        policy_type: "identity",
        policy: "p",
        policy_version: "v2",
        statement: 3,
        sid: text,
    };
    Record {
        event_id: EventId(*b"0123456789:;<=>?"),
        request_id: EventId([2; 16]),
        time: Millis(86_400_123),
        node: 3,
        region: "local",
        listener: "grpc",
        source: "events.amazonaws.com",
        name: "PutEvents",
        data_event: true,
        read_only: false,
        pending: true,
        identity: Identity {
            kind: "AssumedRole",
            principal_id: "1:s",
            arn: "arn:session",
            account: Some(0),
            user_name: text,
            access_key_id: "key",
            origin: "dns:a",
            role_arn: "arn:role/r",
            session_issued: Millis(1_000),
            source_identity: "ann",
        },
        address: Some([127, 0, 0, 1].into()),
        user_agent: text,
        tls: Tls { version: "TLSv1.3", cipher_suite: "suite", host: "host", certificate_serial: "0a" },
        account: Some(7),
        parameters: r#"{"entryCount":2}"#,
        response: "",
        error_code: text,
        error_message: "why",
        decisions: vec![decision; 2],
        further_checks: "",
        control_index: u64::MAX,
        count: 5,
        applied: Some(Applied { group: 0, index: 300 }),
    }
}

fn json_of(record: &Record<'_>) -> String {
    let mut out = Vec::new();
    record.write_json(&mut out);
    String::from_utf8(out).unwrap()
}

#[test]
fn json_has_cloudtrails_members() {
    let json: Value = serde_json::from_str(&json_of(&example(""))).unwrap();
    for (path, expected) in [
        ("/eventID", json!(example("").event_id.to_string())),
        ("/eventTime", json!("1970-01-02T00:00:00Z")),
        ("/userIdentity/accountId", json!("000000000000")),
        ("/userIdentity/sessionContext/sessionIssuer/userName", json!("r")),
        ("/sourceIPAddress", json!("127.0.0.1")),
        ("/requestParameters/entryCount", json!(2)),
        ("/responseElements", Value::Null),
        ("/resources", json!([{"accountId": "000000000007", "type": "AWS::Events::EventBus", "ARN": BUS}])),
        ("/additionalEventData/controlIndex", json!(u64::MAX)),
        ("/additionalEventData/raftGroup", json!(0)),
    ] {
        assert_eq!(json.pointer(path), Some(&expected), "{path}");
    }
    assert!(json.get("errorCode").is_none());
    assert!(Attribute::ALL.iter().all(|(attribute, name)| attribute.name() == *name));
}

proptest! {
    #[test]
    fn all_forms_agree(text in "(?s:.|[\"\\\\{\n\u{2028}]){0,150}") {
        for record in [example(&text), example(""), Record::default()] {
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            prop_assert_eq!(&Record::decode(&bytes).unwrap(), &record);
            prop_assert_eq!(log_of(&bytes), record.log());
            let json = json_of(&record);
            prop_assert!(!json.contains(char::is_control));
            let (mut direct, mut parsed) = (Vec::new(), Vec::new());
            record.attributes(|attribute, value| direct.push((attribute, value.to_owned())));
            Parsed::from_json(json.as_bytes()).unwrap().attributes(|attribute, value| parsed.push((attribute, value.to_owned())));
            prop_assert_eq!(direct, parsed);
        }
    }

    #[test]
    fn damaged_bytes_never_panic(at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let mut bytes = Vec::new();
        example("x").encode(&mut bytes);
        let at = at.index(bytes.len());
        prop_assert!(Record::decode(&bytes[..at]).is_err());
        bytes[at] = byte;
        if let Ok(record) = Record::decode(&bytes) {
            json_of(&record);
        }
    }
}
