//! Checks the API's conventions against its protobuf descriptors.

mod operations;
mod style;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};

use crate::FILE_DESCRIPTOR_SET;
use operations::OPERATIONS;

/// All bidirectional streaming operations.
const STREAMS: &[&str] = &["Subscribe", "StreamEvents"];

/// All server-streaming operations.
const FOLLOWED: &[&str] = &["CreateBackup", "CreateEmergencyBackup", "TailAuditRecords", "TailEvents"];

/// Stream messages that carry the stream's request id.
const NAMES_OF_STREAMS: &[&str] = &[".bascule.v1.SubscribeStart"];

fn ours() -> Vec<FileDescriptorProto> {
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap();
    set.file.into_iter().filter(|file| file.package().starts_with("bascule.")).collect()
}

/// Each field's protobuf number and type, keyed by message and field name.
type AllFields = BTreeMap<String, BTreeMap<String, (i32, String)>>;

fn fields() -> AllFields {
    let mut all = BTreeMap::new();
    for file in ours() {
        for message in &file.message_type {
            let row = |f: &prost_types::FieldDescriptorProto| {
                (f.name().to_owned(), (f.number(), format!("{:?} {:?}", f.label(), f.r#type())))
            };
            all.insert(format!(".{}.{}", file.package(), message.name()), message.field.iter().map(row).collect());
        }
    }
    all
}

fn check(message: &str, field: &str, number: i32, kind: &str) {
    static ALL: LazyLock<AllFields> = LazyLock::new(fields);
    let found = ALL.get(message).unwrap_or_else(|| panic!("{message} is missing")).get(field);
    assert_eq!(found, Some(&(number, kind.to_owned())), "{message}.{field}");
}

#[test]
fn operation_list_matches_the_api() {
    let mut found = BTreeSet::new();
    for file in ours() {
        for service in &file.service {
            for method in &service.method {
                found.insert(format!("{}.{}/{}", file.package(), service.name(), method.name()));
                let stream = STREAMS.contains(&method.name());
                assert_eq!(
                    (method.client_streaming(), method.server_streaming()),
                    (stream, stream || FOLLOWED.contains(&method.name())),
                    "{}",
                    method.name()
                );
                let name = format!(".{}.{}", file.package(), method.name());
                assert_eq!(method.input_type(), format!("{name}Request"));
                assert_eq!(method.output_type(), format!("{name}Response"));
            }
        }
    }
    let row = |(service, operations): &(&str, &[(&str, bool)])| {
        operations.iter().map(|(operation, _)| format!("{service}/{operation}")).collect::<Vec<_>>()
    };
    assert_eq!(found, OPERATIONS.iter().flat_map(row).collect());
}

#[test]
fn every_write_has_request_id_validate_only_and_control_index() {
    let mut writes = BTreeSet::new();
    for (service, operations) in OPERATIONS {
        let package = &service[..service.rfind('.').unwrap()];
        for (operation, _) in operations.iter().filter(|(_, write)| *write) {
            check(&format!(".{package}.{operation}Request"), "request_id", 14, "Optional String");
            check(&format!(".{package}.{operation}Request"), "validate_only", 15, "Optional Bool");
            check(&format!(".{package}.{operation}Response"), "control_index", 15, "Optional Uint64");
            writes.insert(format!(".{package}.{operation}Request"));
        }
    }
    for (message, fields) in fields() {
        assert_eq!(fields.contains_key("validate_only"), writes.contains(&message), "{message}");
        let named = writes.contains(&message) || NAMES_OF_STREAMS.contains(&message.as_str());
        // A put in a stream has no response headers, so its response has the audit id.
        let named = named || message == ".bascule.v1.StreamEventsResponse";
        assert_eq!(fields.contains_key("request_id"), named, "{message}");
    }
}

#[test]
fn policy_writes_return_warnings() {
    // These fields hold policy text. Control policies use `Content`.
    let documents = ["policy", "policy_document", "assume_role_policy_document", "content"];
    let mut stored = BTreeSet::new();
    for (message, fields) in fields() {
        let Some(stem) = message.strip_suffix("Request") else { continue };
        if !stem.ends_with("Schema") && documents.iter().any(|field| fields.contains_key(*field)) {
            check(&format!("{stem}Response"), "warnings", 14, "Repeated Message");
            stored.insert(stem.to_owned());
        }
    }
    assert_eq!(stored.len(), 22, "{stored:?}");
}

#[test]
fn every_write_verb_is_declared_as_a_write() {
    // An upgrade hold is shared between nodes directly, not written to the control group, so that rollback stays
    // possible.
    const READS: &[&str] = &[
        "AssumeRole",
        "CanStop",
        "CheckEvent",
        "CheckPolicy",
        "CheckTargetHealth",
        "CreateBackup",
        "CreateConsoleLink",
        "CreateEmergencyBackup",
        "Describe",
        "Explain",
        "FilterLogEvents",
        "Get",
        "HoldUpgrade",
        "List",
        "Lookup",
        "PeekMessages",
        "ReadArchive",
        "ReadAuditLog",
        "ReceiveMessage",
        "ResumeUpgrade",
        "Search",
        "Simulate",
        // The put inside each message has the fields of a write.
        "StreamEvents",
        "Subscribe",
        "Tail",
        "TestEventPattern",
        "Try",
    ];
    for (operation, write) in OPERATIONS.iter().flat_map(|(_, operations)| *operations) {
        assert_eq!(READS.iter().any(|read| operation.starts_with(read)), !write, "{operation}");
    }
}

#[test]
fn every_list_is_paginated() {
    // Tag lists are not paginated, as in EventBridge: a resource has at most 50 tags.
    let listed = |name: &&String| name.split('.').any(|part| part.starts_with("List") && !part.contains("Tags"));
    for message in fields().keys().filter(listed) {
        if let Some(stem) = message.strip_suffix("Request") {
            check(message, "page_size", 14, "Optional Uint32");
            check(message, "page_token", 15, "Optional String");
            check(&format!("{stem}Response"), "next_page_token", 15, "Optional String");
        }
    }
}

#[test]
fn responses_contain_no_secrets_except_a_generated_one() {
    let reachable = |from: &str| {
        let mut messages = BTreeMap::new();
        for file in ours() {
            for message in file.message_type {
                messages
                    .insert(format!(".{}.{}", file.package.as_deref().unwrap_or_default(), message.name()), message);
            }
        }
        let (mut seen, mut left) = (BTreeSet::new(), vec![from.to_owned()]);
        while let Some(name) = left.pop() {
            let next = messages.get(&name).map(|m: &DescriptorProto| m.field.iter().map(|f| f.type_name().to_owned()));
            if seen.insert(name) {
                left.extend(next.into_iter().flatten().filter(|name| !name.is_empty()));
            }
        }
        seen
    };
    for message in fields().keys().filter(|name| name.ends_with("Response")) {
        // A secret that the cluster generates must be returned once.
        let shown = [
            ".bascule.admin.v1.CreateConsoleLinkResponse",
            ".bascule.iam.v1.CreateAccessKeyResponse",
            ".bascule.v1.IssueRegionLinkTokenResponse",
            ".bascule.v1.CreateWebhookSourceResponse",
        ];
        let shown = shown.contains(&message.as_str());
        assert_eq!(reachable(message).contains(".bascule.v1.Secret"), shown, "{message}");
    }
    for message in ["CreateConnectionRequest", "UpdateConnectionRequest"] {
        assert!(reachable(&format!(".bascule.v1.{message}")).contains(".bascule.v1.Secret"), "{message}");
    }
}
