//! Finds all values that the templates lack, so that one error can name them.
//!
//! An evaluation stops at the first missing value. So the templates are evaluated again, with a stand-in for each.

use std::cell::RefCell;
use std::collections::BTreeSet;

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::yaml::{Node, Value};

use crate::import::deployed::Deployed;
use crate::import::relocation::Relocation;
use crate::import::resource::{CONNECTION, Converted, boolean, invalid};
use crate::import::sources::SourceDocument;
use crate::import::template::{Deployment, TemplateEvaluator};
use crate::import::{ImportOptions, convert};

/// If an error asks for a value, adds the others that are missing.
pub fn add_missing_values(
    mut error: Error,
    templates: &[&SourceDocument],
    deployed: &Deployed,
    options: &ImportOptions,
    relocation: &Relocation,
) -> Error {
    if let Error::Input { problem, .. } = &mut error
        && let Ok(mut deployment) = Deployment::new(templates, deployed, options, relocation)
    {
        deployment.missing = Some(RefCell::default());
        for &template in templates {
            template.node.items("Resources").iter().for_each(|it| deployment.evaluator(template).search(it));
        }
        let all = BTreeSet::from_iter(deployment.missing.unwrap_or_default().into_inner());
        let (named, others): (Vec<String>, Vec<String>) = all.into_iter().partition(|it| problem.contains(it.as_str()));
        if !named.is_empty() && !others.is_empty() {
            *problem += &format!("; other values are missing too: {}", others.join(" "));
        }
    }
    error
}

impl TemplateEvaluator<'_> {
    /// Fails for a value that `argument` would supply, unless missing values are being collected.
    pub(super) fn lacks(self, problem: &str, argument: &str) -> Converted<String> {
        let Some(missing) = &self.deployment.missing else { return invalid(format!("{problem} {argument}")) };
        self.charge(argument.len())?;
        missing.borrow_mut().push(argument.to_owned());
        Ok("0".to_owned())
    }

    /// Whether a condition depends on a stand-in, so that both of its outcomes must be searched.
    pub(super) fn is_undecided(self, condition: &Node) -> bool {
        self.deployment.missing.as_ref().is_some_and(|missing| {
            let before = missing.borrow().len();
            drop(self.condition(condition));
            missing.borrow().len() > before
        })
    }

    /// Evaluates what the import would use of a resource. Other errors are left to the next run.
    fn search(self, resource: &Node) {
        let (Ok(true), Some(properties)) = (self.is_enabled(resource), resource.get("Properties")) else { return };
        match resource.get("Type").and_then(Node::scalar).unwrap_or_default() {
            CONNECTION => drop(self.lazy(&without_secrets(properties))),
            kind if convert::is_supported(kind) => drop(self.lazy(properties)),
            kind if kind.starts_with("AWS::Serverless::") => {
                properties.items("Events").iter().for_each(|event| drop(self.sam_event(&resource.key, event)));
            }
            _ => {}
        }
    }
}

/// A connection's secrets need no value, because they are not written.
fn without_secrets(node: &Node) -> Node {
    let is_public = node.get("IsValueSecret").and_then(Node::scalar).and_then(boolean) == Some(false);
    let is_secret =
        |key: &str| matches!(key, "ApiKeyValue" | "ClientSecret" | "Password") || (key == "Value" && !is_public);
    let kept = || node.children().iter().filter(|it| !is_secret(&it.key)).map(without_secrets).collect::<Vec<_>>();
    let value = match &node.value {
        Value::List(_) => Value::List(kept()),
        Value::Map(_) => Value::Map(kept()),
        single => single.clone(),
    };
    Node { line: node.line, key: node.key.clone(), value }
}
