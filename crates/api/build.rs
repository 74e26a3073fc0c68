//! Compiles the API definitions in `proto/` with a pure Rust compiler, so that protoc is not needed.
//!
//! In: the `.proto` files.
//! Out: messages, stubs, the descriptors and the list of methods, in `OUT_DIR`.
//! Never: a list of operations that is kept by hand.

use std::error::Error;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use protox::prost_reflect::prost::Message as _;
use protox::prost_reflect::{DescriptorPool, DynamicMessage, Value};
use tonic_prost_build::Config;

#[path = "build/client.rs"]
mod client;
#[path = "build/methods.rs"]
mod methods;

/// The folders under `proto/` that define the public API, one per package.
const PACKAGES: [&str; 3] = ["bascule/v1", "bascule/admin/v1", "bascule/iam/v1"];

/// The private node-to-node package, which is excluded from the public descriptors and reflection.
const PEER: &str = "bascule/peer/v1";

/// The protocol between regions, which is private too.
const REGION: &str = "bascule/region/v1";

/// The service that users implement. Nodes do not serve it, so it is excluded from the descriptors and the operations.
const RECEIVER: &str = "bascule/v1/receiver.proto";

/// Messages that contain secrets or user content. `src/redact.rs` implements their `Debug`.
const REDACTED: [&str; 19] = [
    ".bascule.v1.FailMessageRequest",
    ".bascule.admin.v1.BlockedKey",
    ".bascule.admin.v1.AuditRecord",
    ".bascule.v1.ArchivedEvent",
    ".bascule.v1.LogEvent",
    ".bascule.v1.SendMessageEntry",
    ".bascule.v1.MessageAttribute",
    ".bascule.v1.Secret",
    ".bascule.v1.GetDiscoveredSchemaRequest",
    ".bascule.v1.PutEventsRequestEntry",
    ".bascule.v1.PutPartnerEventsRequestEntry",
    ".bascule.v1.TestEventPatternRequest",
    ".bascule.v1.PatternTrialExample",
    ".bascule.v1.QueueMessage",
    ".bascule.v1.ScheduleTarget",
    ".bascule.admin.v1.DeadLetter",
    ".bascule.admin.v1.CreateJoinTokenResponse",
    ".bascule.iam.v1.AssumeRoleRequest",
    ".bascule.iam.v1.AssumeRoleResponse",
];

/// Peer messages that contain tokens, keys or user content.
const REDACTED_PEER: [&str; 6] = [
    ".bascule.peer.v1.AuditLogRecord",
    ".bascule.peer.v1.JoinRequest",
    ".bascule.peer.v1.JoinAnswer",
    ".bascule.peer.v1.KeyFileRequest",
    ".bascule.peer.v1.KeyFileAnswer",
    ".bascule.peer.v1.NodeQueryAnswer",
];

/// Messages between regions that contain a secret or user content.
const REDACTED_REGION: [&str; 2] = [".bascule.region.v1.HelloResponse", ".bascule.region.v1.TransferEvent"];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from("../../proto");
    let files = contract(&root, &PACKAGES)?;
    println!("cargo::rerun-if-changed={}", root.display());
    let mut compiler = protox::Compiler::new([&root])?;
    compiler.include_imports(true).include_source_info(true).open_files(&files)?;
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    // Keep source information, so that reflection includes comments and a test can require one on every field. Encoding
    // directly also keeps the `json.proto` options, which prost's types would drop.
    let descriptors = compiler.encode_file_descriptor_set();
    let public = without_bare_locations(&descriptors)?;
    std::fs::write(out.join("bascule.bin"), &public)?;
    let mut gzipped = GzEncoder::new(Vec::new(), Compression::default());
    gzipped.write_all(&public)?;
    std::fs::write(out.join("bascule.bin.gz"), gzipped.finish()?)?;
    methods::generate(&out, &descriptors)?;
    // Each run of the CLI decodes the descriptors, and source information is most of their size.
    let mut bare = protox::Compiler::new([&root])?;
    bare.include_imports(true).open_files(&files)?;
    std::fs::write(out.join("without_comments.bin"), bare.encode_file_descriptor_set())?;
    let mut named = Config::new();
    named.enable_type_names();
    let builder = tonic_prost_build::configure().btree_map(".").skip_debug(REDACTED);
    builder.compile_fds_with_config(compiler.file_descriptor_set(), named)?;
    client::generate(&out, &PACKAGES)?;
    let peer = protox::compile(contract(&root, &[PEER])?, [&root])?;
    tonic_prost_build::configure().bytes(".").skip_debug(REDACTED_PEER).compile_fds(peer)?;
    let region = protox::compile(contract(&root, &[REGION])?, [&root])?;
    tonic_prost_build::configure().bytes(".").skip_debug(REDACTED_REGION).compile_fds(region)?;
    // Its package is also that of the main API, so its code needs a folder of its own.
    std::fs::create_dir_all(out.join("receiver"))?;
    let messages = tonic_prost_build::configure().build_client(false).build_server(false).out_dir(out.join("receiver"));
    messages.bytes(".").skip_debug([".bascule.v1.ReceiverEvent"]).compile_fds(protox::compile([RECEIVER], [&root])?)?;
    Ok(())
}

/// Drops the source locations that have no comment, which are over a quarter of the descriptors.
fn without_bare_locations(descriptors: &[u8]) -> Result<Vec<u8>, Box<dyn Error>> {
    let kind = DescriptorPool::global().get_message_by_name("google.protobuf.FileDescriptorSet");
    let mut set = DynamicMessage::decode(kind.ok_or("`FileDescriptorSet` is unknown")?, descriptors)?;
    let has_comment =
        |location: &DynamicMessage| location.fields().any(|(field, _)| field.name().ends_with("comments"));
    for file in set.get_field_by_name_mut("file").and_then(Value::as_list_mut).into_iter().flatten() {
        let mut path = ["source_code_info", "location"].into_iter();
        let locations = path.try_fold(file, |value, name| value.as_message_mut()?.get_field_by_name_mut(name));
        if let Some(Value::List(locations)) = locations {
            locations.retain(|location| location.as_message().is_some_and(has_comment));
        }
    }
    Ok(set.encode_to_vec())
}

/// Lists the `.proto` files in sorted order, so that the descriptors are reproducible.
fn contract(root: &Path, packages: &[&str]) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    let mut files = Vec::new();
    for package in packages {
        for entry in std::fs::read_dir(root.join(package))? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "proto") && !path.ends_with(RECEIVER) {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}
