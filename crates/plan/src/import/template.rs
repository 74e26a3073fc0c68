//! Turns CloudFormation and SAM templates into resources, with parameters, conditions and functions evaluated.
//!
//! As in CloudFormation, each property decides the type of its value: `RetentionDays: !Ref Days` is a number, and
//! `Description: 1.10` is text. In a pattern, `Ref` gives text, except after `numeric` and `exists`. An unquoted `yes`,
//! `no`, `on` or `off` is a boolean in conditions and boolean properties. Elsewhere it stays text, unlike in
//! CloudFormation, so that the country `NO` still matches.
//!
//! In: templates and parameter values.
//! Out: resources, with placeholders for the values that could not be computed.
//! Never: uses the default of a `NoEcho` parameter.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::yaml::{Node, Value};

use crate::import::ImportOptions;
use crate::import::deployed::Deployed;
use crate::import::relocation::Relocation;
use crate::import::report::{DifferenceKind, ImportReport};
use crate::import::resource::{AwsResource, Converted, Obstacle, SourceLine, invalid, name_property};
use crate::import::sources::SourceDocument;

mod functions;
mod missing;
mod outside;
mod references;
mod sam;

pub use missing::add_missing_values;

const TRANSFORMS: [&str; 2] = ["AWS::Serverless-2016-10-31", "AWS::LanguageExtensions"];

/// The invented names, each with the place and logical ID of its resource.
pub type InventedNames = BTreeMap<String, (SourceLine, String)>;

/// What all templates of one import have in common.
struct Deployment<'a> {
    options: &'a ImportOptions,
    relocation: &'a Relocation,
    templates: &'a [&'a SourceDocument],
    deployed: &'a Deployed,
    invented: RefCell<InventedNames>,
    /// The outputs that are exported, by export name.
    exports: BTreeMap<String, (&'a SourceDocument, &'a Node)>,
    /// The names in `options.parameters` that a template asked for.
    used_parameters: RefCell<BTreeSet<String>>,
    used_bytes: Cell<usize>,
    /// Set during a search for missing values, which then get a stand-in. It has the argument that supplies each.
    missing: Option<RefCell<Vec<String>>>,
}

impl<'a> Deployment<'a> {
    fn new(
        templates: &'a [&'a SourceDocument],
        deployed: &'a Deployed,
        options: &'a ImportOptions,
        relocation: &'a Relocation,
    ) -> Result<Self, Error> {
        let (exports, used_parameters, used_bytes, invented) = Default::default();
        let mut deployment = Self {
            options,
            relocation,
            templates,
            deployed,
            invented,
            exports,
            used_parameters,
            used_bytes,
            missing: None,
        };
        for &template in templates {
            check_transforms(template)?;
            for output in template.node.items("Outputs") {
                if let Some(name) = deployment.evaluator(template).export_name(output)
                    && let Some(value) = output.get("Value")
                    && let Some((other, _)) = deployment.exports.insert(name.clone(), (template, value))
                {
                    return Err(template
                        .origin(output)
                        .error(format!("`{name}` is also exported by `{}`", other.path.display())));
                }
            }
        }
        Ok(deployment)
    }

    fn evaluator<'b>(&'b self, template: &'b SourceDocument) -> TemplateEvaluator<'b> {
        TemplateEvaluator { deployment: self, template, depth: 0, is_in_json: false }
    }
}

/// Evaluates the expressions of one template.
#[derive(Clone, Copy)]
struct TemplateEvaluator<'a> {
    deployment: &'a Deployment<'a>,
    template: &'a SourceDocument,
    depth: usize,
    /// Whether the expression is part of a JSON document, where a number differs from text.
    is_in_json: bool,
}

pub fn is_template(node: &Node) -> bool {
    node.get("Resources").is_some_and(|it| matches!(it.value, Value::Map(_)))
}

/// The resources whose conditions hold. A template can import what another one exports.
pub fn resources(
    templates: &[&SourceDocument],
    deployed: &Deployed,
    options: &ImportOptions,
    relocation: &Relocation,
    report: &mut ImportReport,
) -> Result<(Vec<AwsResource>, InventedNames), Error> {
    let deployment = Deployment::new(templates, deployed, options, relocation)?;
    let mut resources = Vec::new();
    for &template in templates {
        let evaluator = deployment.evaluator(template);
        for node in template.node.items("Resources") {
            match evaluator.expand(node) {
                Ok(found) => resources.extend(found),
                Err(Obstacle::Unsupported(reason)) => {
                    report.add(DifferenceKind::Skipped, &template.origin(node), &node.key, reason)
                }
                Err(Obstacle::Invalid(reason)) => {
                    return Err(template.origin(node).error(format!("`{}`: {reason}", node.key)));
                }
            }
        }
    }
    let mut known = deployment.used_parameters.take();
    known.extend(templates.iter().flat_map(|it| it.node.items("Parameters")).map(|it| it.key.clone()));
    match options.parameters.keys().find(|name| !known.contains(*name)) {
        Some(name) => Err(Error::Argument {
            flag: "--parameter",
            problem: format!("no template uses `{name}`; check its spelling"),
        }),
        None => Ok((resources, deployment.invented.take())),
    }
}

/// A macro can change any part of a template, so the unprocessed text cannot be trusted.
fn check_transforms(template: &SourceDocument) -> Result<(), Error> {
    let transforms = template.node.get("Transform").into_iter();
    let mut transforms =
        transforms.flat_map(|it| if it.scalar().is_some() { std::slice::from_ref(it) } else { it.children() });
    let unknown = transforms.find(|it| !it.scalar().is_some_and(|name| TRANSFORMS.contains(&name)));
    match unknown.or_else(|| template.node.items("Resources").iter().find(|it| it.key.starts_with("Fn::"))) {
        Some(node) => Err(template.origin(node).error(needs_processing(node.scalar().unwrap_or(&node.key)))),
        None => Ok(()),
    }
}

fn needs_processing(name: &str) -> String {
    format!(
        "`{name}` is not supported; import the output of `aws cloudformation get-template --template-stage Processed`"
    )
}

impl TemplateEvaluator<'_> {
    fn export_name(self, output: &Node) -> Option<String> {
        let name = self.text(output.get("Export")?.get("Name")?).ok()?;
        self.is_enabled(output).ok()?.then_some(name)
    }

    /// Whether the condition of a resource or output holds.
    fn is_enabled(self, node: &Node) -> Converted<bool> {
        let name = node.get("Condition").filter(|name| !self.is_undecided(name));
        name.map_or(Ok(true), |name| self.condition(name).map_err(Obstacle::fatal))
    }

    /// The resources that one entry of `Resources` stands for.
    fn expand(self, node: &Node) -> Converted<Vec<AwsResource>> {
        let Some(kind) = node.get("Type").and_then(Node::scalar) else { return invalid("`Type` is missing") };
        if kind == "AWS::CDK::Metadata" || !self.is_enabled(node)? {
            return Ok(Vec::new());
        }
        if name_property(kind).is_some() {
            self.deployed(&node.key)?;
        }
        let properties = node.get("Properties").map_or_else(|| json!({}), |it| self.lazy(it));
        let mut resources = vec![self.resource(kind, &node.key, node, properties)];
        if matches!(kind, "AWS::Serverless::Function" | "AWS::Serverless::StateMachine") {
            for event in node.get("Properties").into_iter().flat_map(|it| it.items("Events")) {
                resources.extend(self.sam_event(&node.key, event)?);
            }
        }
        Ok(resources)
    }

    fn resource(self, kind: &str, id: &str, node: &Node, mut properties: serde_json::Value) -> AwsResource {
        let mut generated_name = None;
        if let Some(key) = name_property(kind).filter(|key| properties.is_object() && properties[key].is_null()) {
            generated_name = Some(self.generated_name(id));
            properties[key] = json!(generated_name);
        }
        AwsResource {
            kind: kind.to_owned(),
            id: id.to_owned(),
            origin: self.template.origin(node),
            properties,
            generated_name,
        }
    }
}
