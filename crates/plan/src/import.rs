//! Converts AWS CLI output and CloudFormation templates to a folder for `plan` and `apply`.
//!
//! Both inputs become resources with CloudFormation's types and property names, which `convert` maps to the folder format.
//!
//! In: parsed input files, and options.
//! Out: a setup, and a report of what was left out or changed.
//! Never: calls AWS.

use std::collections::{BTreeMap, BTreeSet};

use bascule_cli_io::error::Error;
use bascule_model::arn::Scope;

use crate::Setup;
use crate::import::relocation::Relocation;
use crate::import::report::ImportReport;
use crate::import::sources::SourceDocument;

mod cli_output;
mod convert;
mod relocation;
pub mod report;
mod resource;
pub mod sources;
mod template;

/// What the input files do not say.
#[derive(Debug)]
pub struct ImportOptions {
    /// The partition, region and account in the cluster.
    pub destination: Scope,
    /// The AWS account that the resources come from.
    pub source_account: Option<String>,
    /// The AWS region that the resources come from.
    pub source_region: Option<String>,
    /// The value of `AWS::StackName`.
    pub stack_name: Option<String>,
    /// Values of parameters, exports, dynamic references and attributes of unsupported resources.
    pub parameters: BTreeMap<String, String>,
    /// The access key of the connections for targets that stay in AWS. Without one, no such connection is written.
    pub aws_access_key_id: Option<String>,
    /// The server that those connections use instead of AWS.
    pub aws_endpoint: Option<String>,
}

/// Converts the documents.
///
/// # Errors
/// A document is invalid, or a value that is needed is missing.
pub fn import(
    documents: &[SourceDocument],
    options: &ImportOptions,
    report: &mut ImportReport,
) -> Result<Setup, Error> {
    let (templates, outputs): (Vec<_>, Vec<_>) = documents.iter().partition(|it| template::is_template(&it.node));
    let mut resources = cli_output::resources(&outputs, report)?;
    let relocation = Relocation::new(options, &resources)?;
    let complete = |error| template::add_missing_values(error, &templates, options, &relocation);
    resources.extend(template::resources(&templates, options, &relocation, report).map_err(complete)?);
    if resources.is_empty() {
        return Err(Error::Argument { flag: "SOURCE", problem: why_empty(&templates, report) });
    }
    convert::setup(resources, options, &relocation, report).map_err(complete)
}

fn why_empty(templates: &[&SourceDocument], report: &ImportReport) -> String {
    let resources = templates.iter().flat_map(|it| it.node.items("Resources"));
    let conditions = BTreeSet::from_iter(resources.filter_map(|it| it.get("Condition")?.scalar()));
    if conditions.is_empty() || !report.0.is_empty() {
        return "found no resources; give a CloudFormation template, or AWS CLI output in JSON or YAML".to_owned();
    }
    let names = Vec::from_iter(conditions).join("`, `");
    format!(
        "every resource is switched off, because these conditions are false: `{names:.500}`. Give the parameters that \
         they test with `--parameter NAME=VALUE`"
    )
}

#[cfg(test)]
mod tests;
