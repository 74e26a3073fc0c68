//! Lists every API operation from the descriptors, and checks that the catalog declares the same ones.

use std::collections::BTreeSet;

use bascule_api::FILE_DESCRIPTOR_SET;
use bascule_policy::catalog::Operation;
use prost::Message;
use prost_types::FileDescriptorSet;

/// The API's packages. The others in the descriptors are imports.
const PACKAGES: [&str; 3] = ["bascule.v1", "bascule.admin.v1", "bascule.iam.v1"];

/// The only operation that needs no permission: callers may always ask who they are.
pub const FREE: &str = "bascule.iam.v1.Sessions/GetCallerIdentity";

/// Every operation as its path on the wire, without the first `/`.
pub fn methods() -> BTreeSet<String> {
    described(FILE_DESCRIPTOR_SET)
}

fn described(set: &[u8]) -> BTreeSet<String> {
    let set = FileDescriptorSet::decode(set).unwrap_or_default();
    let mut found = BTreeSet::new();
    for file in set.file.iter().filter(|file| PACKAGES.contains(&file.package())) {
        for service in &file.service {
            let methods = service.method.iter();
            found.extend(methods.map(|method| format!("{}.{}/{}", file.package(), service.name(), method.name())));
        }
    }
    found
}

#[test]
fn operation_table_matches_the_api() {
    let methods = methods();
    let described: BTreeSet<_> = methods.iter().filter_map(|method| method.rsplit('/').next()).collect();
    assert_eq!(described, Operation::ALL.iter().map(|operation| operation.name()).collect());
    assert_eq!(methods.len(), Operation::ALL.len(), "two services have a method of the same name");
    // Every package with services must be listed.
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap();
    for file in set.file.iter().filter(|file| !file.service.is_empty()) {
        assert!(PACKAGES.contains(&file.package()), "{} has services and is not walked", file.package());
    }
}

#[test]
fn injected_operation_mismatch_is_detected() {
    let mut set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap();
    let service = set.file.iter_mut().find_map(|file| file.service.first_mut()).unwrap();
    let mut planted = service.method[0].clone();
    planted.name = Some("Planted".to_owned());
    service.method.push(planted);
    let found = described(&set.encode_to_vec());
    let missing: Vec<_> = found.difference(&methods()).cloned().collect();
    assert!(missing.len() == 1 && missing[0].ends_with("/Planted"), "{missing:?}");
}
