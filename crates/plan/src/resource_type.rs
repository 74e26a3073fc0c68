//! Describes a generic resource type. Whatever its API messages say, such as its fields, is not repeated here.

use std::path::{Path, PathBuf};

use bascule_api::fields::Fields;
use bascule_api::json::Member;
use bascule_api::v1::Warning;
use bascule_cli_io::client::operation::Operations;
use bascule_cli_io::inputs::Problem;
use bascule_cli_io::inputs::yaml::Node;
use bascule_model::arn::Scope;

use crate::generic::Definition;
use crate::plan::StepAction;

/// What commands and folders need to know about a resource type. Fields are given by their protobuf names.
#[derive(Debug)]
pub struct ResourceType {
    /// Its name in messages and plans.
    pub noun: &'static str,
    /// The plural, which also names the exported file.
    pub plural: &'static str,
    /// Its name in warnings; by default the noun.
    pub title: &'static str,
    /// The resource type in an ARN: the part before `/NAME`.
    pub arn_type: &'static str,
    /// Its API. The fields of the create request are the keys in a file; those that the update request lacks cannot be
    /// changed. The top-level key in a file is the name of the list in the list response.
    pub operations: Operations,
    /// The type that contains it, and the field that names the containing resource.
    pub parent: Option<(&'static ResourceType, &'static str)>,
    /// Whether a folder that defines none of them leaves them alone, so that they are neither listed nor pruned. This
    /// is the default, and lets older folders, older clusters and callers without the new rights work as before.
    pub is_optional: bool,
    /// The name and value of the fixed limit on their number, so that `plan` can tell when new ones exceed it.
    pub limit: Option<(&'static str, u32)>,
    /// The fields that a file must have, besides the name and the parent. For a secret, a file has a reference, and an
    /// export names a variable. List a secret that the cluster would generate, because `apply` does not show it.
    pub required: &'static [&'static str],
    /// The keys in a file whose values, taken together, only one resource may have.
    pub unique: &'static [&'static str],
    /// Fields that files neither hold nor change, such as a pause.
    pub not_in_files: &'static [&'static str],
    /// Fields with long JSON text. For `content`, a file may give `ContentFile` instead.
    pub documents: &'static [&'static str],
    /// Whether lists leave out a setting, so that each resource must be described.
    pub needs_describe: bool,
    /// The names of the resources that the cluster creates by itself. They are neither exported nor pruned.
    pub automatic: &'static [&'static str],
    /// The names of the parents whose children the cluster creates by itself.
    pub automatic_parents: &'static [&'static str],
    /// A list request that leaves out the resources that are neither exported nor pruned.
    pub list_filter: Option<fn() -> Fields>,
    /// Whether a described resource has done its work, and could not be created again. It is neither exported nor pruned.
    pub has_ended: fn(&Fields) -> bool,
    /// A create request with the defaults that the cluster fills in. They are not exported, and an update sends them.
    pub defaults: Option<fn() -> Fields>,
    /// Checks a resource in a file.
    pub check: fn(&Node) -> Result<(), Problem>,
    /// Brings a create request into the form in which files and the cluster are compared.
    pub normalize: fn(Fields, Option<&Scope>) -> Fields,
    /// Corrects an update request in which an empty list would mean "unchanged".
    pub adjust_update: fn(Fields) -> Fields,
    /// A warning about a step. An update of a type with tags also gets the present state.
    pub warning: fn(StepAction, Option<&Definition>, &Definition) -> Option<Warning>,
}

impl PartialEq for ResourceType {
    fn eq(&self, other: &Self) -> bool {
        self.noun == other.noun
    }
}

impl ResourceType {
    /// A type without anything special.
    pub const fn new(noun: &'static str, plural: &'static str, arn_type: &'static str, operations: Operations) -> Self {
        Self {
            noun,
            plural,
            title: noun,
            arn_type,
            operations,
            parent: None,
            is_optional: true,
            limit: None,
            required: &[],
            unique: &[],
            not_in_files: &[],
            documents: &[],
            needs_describe: false,
            automatic: &[],
            automatic_parents: &[],
            list_filter: None,
            has_ended: |_| false,
            defaults: None,
            check: |_| Ok(()),
            normalize: |settings, _| settings,
            adjust_update: |request| request,
            warning: |_, _, _| None,
        }
    }

    /// Its top-level key in a file, which is also the key of its list in JSON output.
    pub fn section(&self) -> &'static str {
        self.operations.list.result().name
    }

    /// The noun with its indefinite article.
    pub fn one(&self) -> String {
        let article = if self.noun.starts_with(['a', 'e', 'i', 'o', 'A', 'O']) { "an" } else { "a" };
        format!("{article} {}", self.noun)
    }

    /// A message that only names a resource. `parent` is ignored for a type that has none.
    pub fn key(&self, parent: &str, name: &str) -> Fields {
        let mut key = self.operations.delete.empty();
        key.set_text("name", name.to_owned());
        if let Some((_, field)) = self.parent {
            key.set_text(field, parent.to_owned());
        }
        key
    }

    /// The name of the parent in a message; empty for a type that has none.
    pub fn parent_in(&self, message: &Fields) -> String {
        self.parent.map(|(_, field)| message.text(field)).unwrap_or_default()
    }

    /// The name of the resource in a message; `PARENT/NAME` for a child.
    pub fn name_in(&self, message: &Fields) -> String {
        match self.parent {
            Some((_, field)) => format!("{}/{}", message.text(field), message.text("name")),
            None => message.text("name"),
        }
    }

    /// Whether the cluster creates this resource by itself.
    pub fn is_automatic(&self, message: &Fields) -> bool {
        self.automatic.contains(&message.text("name").as_str())
            || self.automatic_parents.contains(&self.parent_in(message).as_str())
    }

    /// The keys of a resource in a file, in their order.
    pub fn members(&self) -> Vec<Member> {
        let mut all = self.operations.create.empty().members();
        all.retain(|it| !matches!(it.field, "request_id" | "validate_only") && !self.not_in_files.contains(&it.field));
        all
    }

    /// Whether a file must have this key.
    pub fn is_required(&self, member: &Member) -> bool {
        member.field == "name"
            || self.required.contains(&member.field)
            || self.parent.is_some_and(|(_, field)| field == member.field)
    }

    /// Whether a step can change the value of this key.
    pub fn can_change(&self, key: &str) -> bool {
        let update = self.operations.update.empty();
        self.members().iter().any(|it| it.name == key && (it.field == "tags" || update.has(it.field)))
    }

    fn file_stem(&self) -> String {
        self.plural.replace(' ', "-")
    }

    /// The name of an exported file. Parts after the first, which is 0, exist only if one file would be too large.
    pub fn file_name(&self, part: usize) -> PathBuf {
        match part {
            0 => format!("{}.yaml", self.file_stem()).into(),
            _ => format!("{}.{}.yaml", self.file_stem(), part + 1).into(),
        }
    }

    /// Whether a path within a folder is that of one of its exported files.
    pub fn has_file(&self, within: &Path) -> bool {
        within.to_str().and_then(|name| name.split_once('.')).is_some_and(|(stem, _)| stem == self.file_stem())
    }
}

/// A warning with a code and a message.
pub fn warning(code: &str, warning_message: String) -> Warning {
    Warning { warning_code: code.to_owned(), warning_message, ..Warning::default() }
}
