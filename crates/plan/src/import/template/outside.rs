//! Finds the names and ARNs of the resources that stay in AWS: in the stack's listing or in the template, or else
//! invents them.
//!
//! A value from `--parameter` comes first. An invented name, such as `Worker-invented`, is the same in every import,
//! and gets a note. By default, names are invented only if nothing points to a real account: the account is
//! `000000000000`, the sources are only templates, there is no `--aws-access-key-id`, and the cluster is an emulator or
//! is not contacted. An invented name also appears in patterns, and in ARNs that the template builds itself.

use serde_json::Value;

use bascule_cli_io::inputs::yaml::Node;
use bascule_cli_io::limits::IMPORT_NAME_MAX_BYTES;

use crate::import::INVENTED_ACCOUNT;
use crate::import::deployed::DeployedResource;
use crate::import::resource::{Converted, boolean, invalid, last_segment, named_type, outside_type, to_text};
use crate::import::template::TemplateEvaluator;
use crate::import::template::references::{hash, shortened};

/// Marks an invented name wherever the folder ends up.
const INVENTED: &str = "invented";
const ALIAS: &str = "AWS::Lambda::Alias";
const VERSION: &str = "AWS::Lambda::Version";

impl<'a> TemplateEvaluator<'a> {
    /// The resource with this logical ID in the stack's listing.
    pub(super) fn deployed(self, id: &str) -> Converted<Option<&'a DeployedResource>> {
        let kind = self.entry("Resources", id).and_then(|it| it.get("Type")).and_then(Node::scalar);
        // SAM's types are listed as those that they become.
        let kind = kind.filter(|kind| !kind.starts_with("AWS::Serverless::"));
        let listed = self.deployment.deployed.find(id).iter();
        let mut found: Vec<_> = listed.filter(|it| kind.is_none_or(|kind| kind == it.kind)).collect();
        let others = self.deployment.templates.iter().filter(|it| !std::ptr::eq(**it, self.template));
        let is_shared = others.filter_map(|it| it.node.get("Resources")).any(|all| all.get(id).is_some());
        if found.len() > 1 || is_shared {
            let from_file = self.template.path.file_name().and_then(|name| name.to_str()?.split('.').next());
            let stack = if is_shared { from_file } else { self.stack_name().or(from_file) };
            let count = found.len();
            found.retain(|it| Some(it.stack.as_str()) == stack);
            if found.len() > 1 || (found.is_empty() && count > 1) {
                return invalid(format!(
                    "{count} listed stacks have a resource `{id}`; name each template after its stack, as in \
                     `STACK.template.json`, or import one stack at a time"
                ));
            }
        }
        Ok(found.pop())
    }

    /// An attribute of a resource that is not imported. `kind` is empty for one that SAM generates.
    pub(super) fn outside_attribute(self, id: &str, kind: &str, attribute: &str) -> Converted<Option<String>> {
        let relocation = self.deployment.relocation;
        let outside = outside_type(kind).or_else(|| named_type(kind));
        let (name, account) = match (self.deployed(id)?, &outside) {
            (Some(it), _) if attribute == "Ref" || (it.physical_id.starts_with("arn:") && is_arn(kind, attribute)) => {
                return Ok(Some(it.physical_id.clone()));
            }
            (Some(it), Some(_)) => (last_segment(&it.physical_id).to_owned(), relocation.source_account.as_str()),
            (Some(_), None) => return Ok(None),
            (None, None) => return self.other_attribute(id, kind, attribute),
            (None, Some(outside)) => match self.property(id, outside.name_property)? {
                Some(name) => (name, relocation.source_account.as_str()),
                None => match self.invented_name(id, kind)? {
                    Some(name) => (name, INVENTED_ACCOUNT),
                    None => return Ok(None),
                },
            },
        };
        let Some(outside) = outside else { return Ok(None) };
        let place =
            if outside.service == "s3" { ":".to_owned() } else { format!("{}:{account}", relocation.source_region) };
        let arn =
            format!("arn:{}:{}:{place}:{}{name}", relocation.destination.partition(), outside.service, outside.prefix);
        Ok(match attribute {
            "Ref" if outside.ref_is_arn => Some(arn),
            "Ref" | "Name" | "TopicName" => Some(name),
            _ => is_arn(kind, attribute).then_some(arn),
        })
    }

    /// An attribute of a type whose ARN does not follow from a name.
    fn other_attribute(self, id: &str, kind: &str, attribute: &str) -> Converted<Option<String>> {
        let relocation = self.deployment.relocation;
        let start = |service: &str, account: &str| {
            format!("arn:{}:{service}:{}:{account}", relocation.destination.partition(), relocation.source_region)
        };
        if matches!(kind, ALIAS | VERSION) {
            let qualifier = match kind {
                ALIAS => self.property(id, "Name")?,
                _ => self.invented_name(id, kind)?,
            };
            let Some(qualifier) = qualifier.filter(|_| attribute == "Ref" || is_arn(kind, attribute)) else {
                return Ok(None);
            };
            return Ok(self.property(id, "FunctionName")?.map(|function| {
                let is_invented = self.deployment.invented.borrow().contains_key(&function);
                let account = if is_invented { INVENTED_ACCOUNT } else { relocation.source_account.as_str() };
                match function.starts_with("arn:") {
                    true => format!("{function}:{qualifier}"),
                    false => format!("{}:function:{function}:{qualifier}", start("lambda", account)),
                }
            }));
        }
        let types = kind.to_ascii_lowercase();
        Ok(match (attribute, &types.split("::").collect::<Vec<_>>()[..]) {
            ("Ref", _) => self.invented_name(id, kind)?,
            ("Arn", ["aws", service, noun]) => {
                self.invented_name(id, kind)?.map(|name| format!("{}:{noun}/{name}", start(service, INVENTED_ACCOUNT)))
            }
            _ => None,
        })
    }

    fn property(self, id: &str, key: &str) -> Converted<Option<String>> {
        let value = self.entry("Resources", id).and_then(|it| it.get("Properties")?.get(key)).map(|it| self.lazy(it));
        value.filter(|value| *value != Value::Null).map(|value| to_text(key, &value)).transpose()
    }

    /// A name that is the same in every import, if names may be invented.
    fn invented_name(self, id: &str, kind: &str) -> Converted<Option<String>> {
        if !self.deployment.options.invents_arns {
            return Ok(None);
        }
        let own = self.stack_name().map_or_else(|| id.to_owned(), |stack| format!("{stack}-{id}"));
        let mut name = format!("{}-{INVENTED}", shortened(&own, IMPORT_NAME_MAX_BYTES - INVENTED.len() - 2));
        if kind == "AWS::S3::Bucket" {
            name.make_ascii_lowercase();
        } else if kind.ends_with("Api") || (kind.is_empty() && id.ends_with("Api")) {
            // The ID of an API becomes part of a host name.
            name = format!("{INVENTED}{:08x}", hash(&own));
        } else if self.property(id, "FifoTopic")?.as_deref().and_then(boolean) == Some(true) {
            name += ".fifo";
        }
        let origin = self.template.origin(self.entry("Resources", id).unwrap_or(&self.template.node));
        self.deployment.invented.borrow_mut().insert(name.clone(), (origin, id.to_owned()));
        Ok(Some(name))
    }
}

/// Whether the attribute is the resource's own ARN.
fn is_arn(kind: &str, attribute: &str) -> bool {
    matches!(
        (kind, attribute),
        (_, "Arn") | ("AWS::SNS::Topic", "TopicArn") | (ALIAS, "AliasArn") | (VERSION, "FunctionArn")
    )
}
