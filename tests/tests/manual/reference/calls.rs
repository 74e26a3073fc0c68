//! The reference of the gRPC API: a page for each `.proto` file, with the permission of each call.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use bascule_policy::catalog::Operation;
use bascule_tests::Outcome;
use prost_reflect::{DescriptorPool, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, MethodDescriptor};

use super::markdown::{self, item, text};
use crate::manual::pages::{Files, root};

/// The path of a file's `syntax` statement, from `descriptor.proto`. Its comment describes the file.
const SYNTAX: [i32; 1] = [12];
const RECEIVER: &str = "proto/bascule/v1/receiver.proto";
const INTRODUCTION: &str = "# Calls\n\nEvery call of the gRPC API, with the main action that a policy must allow. \
    The description of a call names any further actions.\n[Using the API](../api.md) has the rules that all calls \
    share, and [Permissions](../permissions.md) has the resources of each action.\n";

fn name_of(file: &FileDescriptor) -> String {
    Path::new(file.name()).file_stem().unwrap_or_default().to_string_lossy().replace('_', "-")
}

/// Writes the page of one file.
struct Page<'a> {
    file: &'a FileDescriptor,
    /// Requests and responses that no field refers to. They are shown with their call.
    inline: &'a BTreeSet<String>,
    comments: BTreeMap<&'a [i32], &'a str>,
}

impl<'a> Page<'a> {
    fn new(file: &'a FileDescriptor, inline: &'a BTreeSet<String>) -> Self {
        let locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
        Self { file, inline, comments: locations.map(|it| (it.path.as_slice(), it.leading_comments())).collect() }
    }

    fn comment(&self, path: &[i32]) -> String {
        markdown::comment(self.comments.get(path).unwrap_or(&"").lines())
    }

    fn link(&self, name: &str, file: &FileDescriptor) -> String {
        if !file.package_name().starts_with("bascule.") {
            return name.to_owned();
        }
        let page = if file == self.file { String::new() } else { format!("{}.md", name_of(file)) };
        format!("[{name}]({page}#type-{})", name.to_lowercase())
    }

    fn type_of(&self, field: &FieldDescriptor) -> String {
        let one = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let (key, value) = (entry.map_entry_key_field(), entry.map_entry_value_field());
                return format!("map from {} to {}", self.type_of(&key), self.type_of(&value));
            }
            Kind::Message(message) => self.link(message.name(), &message.parent_file()),
            Kind::Enum(choice) => self.link(choice.name(), &choice.parent_file()),
            scalar => format!("{scalar:?}"),
        };
        match field.containing_oneof() {
            _ if field.is_list() => format!("list of {one}"),
            _ if field.field_descriptor_proto().proto3_optional() => format!("optional {one}"),
            Some(group) => format!("{one}, a choice of `{}`", group.name()),
            None => one,
        }
    }

    fn fields(&self, message: &MessageDescriptor) -> String {
        let mut fields: Vec<_> = message.fields().collect();
        fields.sort_by(|a, b| a.path().cmp(b.path()));
        let describe =
            |it: &FieldDescriptor| item(&format!("`{}` ({})", it.name(), self.type_of(it)), &self.comment(it.path()));
        fields.iter().map(describe).collect()
    }

    fn part_of_call(&self, part: &str, is_stream: bool, message: &MessageDescriptor) -> String {
        let stream = if is_stream { " (a stream)" } else { "" };
        if !self.inline.contains(message.full_name()) {
            return format!("**{part}**{stream}: {}\n", self.link(message.name(), &message.parent_file()));
        }
        let comment = text(&self.comment(message.path()));
        format!("**{part}**{stream}: {comment}\n\n{}", self.fields(message)).trim_end().to_owned() + "\n"
    }

    fn call(&self, method: &MethodDescriptor) -> Outcome<String> {
        Ok(format!(
            "\n## {}\n\n`{}/{0}`, action `{}`\n\n{}\n\n{}\n{}",
            method.name(),
            method.parent_service().full_name(),
            action_of(method)?,
            text(&self.comment(method.path())),
            self.part_of_call("Request", method.is_client_streaming(), &method.input()),
            self.part_of_call("Response", method.is_server_streaming(), &method.output()),
        ))
    }

    fn types(&self) -> String {
        let section = |name: &str, path: &[i32], list: String| {
            format!("\n## Type {name}\n\n{}\n\n{list}", text(&self.comment(path))).trim_end().to_owned() + "\n"
        };
        let pool = self.file.parent_pool();
        let own = pool.all_messages().filter(|it| it.parent_file() == *self.file && !it.is_map_entry());
        let messages = own.filter(|it| !self.inline.contains(it.full_name()));
        let choices = pool.all_enums().filter(|it| it.parent_file() == *self.file).map(|choice| {
            let values = choice.values().map(|it| item(&format!("`{}`", it.name()), &self.comment(it.path())));
            section(choice.name(), choice.path(), values.collect())
        });
        messages.map(|it| section(it.name(), it.path(), self.fields(&it))).chain(choices).collect()
    }

    /// Returns the page, and its part of the index.
    fn write(&self) -> Outcome<(String, String)> {
        let name = name_of(self.file);
        let (title, about) = (markdown::title(&name), text(&self.comment(&SYNTAX)));
        let mut page = format!("# {title} (API)\n\n{about}\n\nDefined in `proto/{}`.\n", self.file.name());
        let mut rows = String::new();
        for service in self.file.services() {
            page += &format!("\n{}\n", text(&self.comment(service.path())));
            for method in service.methods() {
                page += &self.call(&method)?;
                let (call, purpose) = (method.name(), markdown::first_sentence(&self.comment(method.path())));
                let anchor = call.to_lowercase();
                rows += &format!("| [{call}]({name}.md#{anchor}) | `{}` | {purpose} |\n", action_of(&method)?);
            }
        }
        let head = format!("\n## {title}\n\n| Call | Action | Purpose |\n|---|---|---|\n");
        Ok((page + &self.types(), if rows.is_empty() { rows } else { head + &rows }))
    }
}

fn action_of(method: &MethodDescriptor) -> Outcome<&'static str> {
    let operation = Operation::ALL.iter().find(|operation| operation.name() == method.name());
    Ok(operation.with_context(|| format!("`{}` is not in the catalog of operations", method.name()))?.action())
}

fn shown_with_their_call(pool: &DescriptorPool) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for service in pool.services() {
        let messages = service.methods().flat_map(|method| [method.input(), method.output()]);
        let local = messages.filter(|message| message.parent_file() == service.parent_file());
        names.extend(local.map(|message| message.full_name().to_owned()));
    }
    for message in pool.all_messages() {
        for kind in message.fields().map(|field| field.kind()) {
            kind.as_message().map(|referred| names.remove(referred.full_name()));
        }
    }
    names
}

pub fn pages() -> Outcome<Files> {
    let pool = DescriptorPool::decode(bascule_api::FILE_DESCRIPTOR_SET)?;
    let inline = shown_with_their_call(&pool);
    // The other files only declare options.
    let mut files: Vec<_> =
        pool.files().filter(|it| it.package_name().starts_with("bascule.") && it.extensions().len() == 0).collect();
    files.sort_by_key(name_of);
    let (mut pages, mut index) = (Files::new(), INTRODUCTION.to_owned());
    for file in &files {
        let (page, rows) = Page::new(file, &inline).write()?;
        let other = pages.insert(format!("docs/reference/calls/{}.md", name_of(file)), page);
        anyhow::ensure!(other.is_none(), "another file has the name of {}", file.name());
        index += &rows;
    }
    // Users implement this service, so they need the file itself.
    let receiver = fs::read_to_string(root().join(RECEIVER))?;
    let about =
        format!("A [gRPC target](../../guides/service-targets.md#grpc) implements the service in `{RECEIVER}`:");
    pages.insert(
        "docs/reference/calls/receiver.md".to_owned(),
        format!("# Receiver (API)\n\n{about}\n\n```protobuf\n{receiver}```\n"),
    );
    pages.insert("docs/reference/calls/README.md".to_owned(), index);
    Ok(pages)
}
