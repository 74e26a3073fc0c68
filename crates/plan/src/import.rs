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
use crate::import::deployed::Deployed;
use crate::import::relocation::Relocation;
use crate::import::report::{DifferenceKind, ImportReport};
use crate::import::sources::SourceDocument;

mod cli_output;
mod convert;
mod deployed;
mod relocation;
pub mod report;
mod resource;
pub mod sources;
mod template;

/// The account of invented ARNs. No AWS account has this number, so they can never name something real.
pub const INVENTED_ACCOUNT: &str = "000000000000";

/// What the input files do not say.
#[derive(Debug, Clone)]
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
    /// Whether to invent the names and ARNs that only AWS knows.
    pub invents_arns: bool,
}

/// Whether nothing in the input or the options points to a real AWS account, so that invented ARNs cannot be mistaken.
pub fn is_for_no_real_account(documents: &[SourceDocument], options: &ImportOptions) -> bool {
    let account = options.source_account.clone().unwrap_or_else(|| options.destination.account().to_string());
    account == INVENTED_ACCOUNT
        && options.aws_access_key_id.is_none()
        && documents.iter().all(|it| template::is_template(&it.node) || !names_resources(it))
}

/// Whether a document is output of the AWS CLI, and not some other file that happens to be in the folder.
fn names_resources(document: &SourceDocument) -> bool {
    let found = || cli_output::resources(&[document], &mut ImportReport::default());
    deployed::is_listing(&document.node) || !found().is_ok_and(|all| all.is_empty())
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
    let (listings, outputs): (Vec<_>, Vec<_>) = outputs.into_iter().partition(|it| deployed::is_listing(&it.node));
    if let ([], [listing, ..]) = (&templates[..], &listings[..]) {
        let problem =
            "it has only the names of a stack's resources; add the output of `aws cloudformation get-template`";
        return Err(listing.origin(&listing.node).error(problem));
    }
    let deployed = Deployed::read(&listings, report)?;
    let options = &deployed.complete(options)?;
    let mut resources = cli_output::resources(&outputs, report)?;
    let relocation = Relocation::new(options, &resources)?;
    let complete = |error| template::add_missing_values(error, &templates, &deployed, options, &relocation);
    let (defined, invented) =
        template::resources(&templates, &deployed, options, &relocation, report).map_err(complete)?;
    resources.extend(defined);
    if resources.is_empty() {
        return Err(Error::Argument { flag: "SOURCE", problem: why_empty(&templates, report) });
    }
    let with_queues = relocation.with_queues(&resources);
    let setup = convert::setup(resources, options, &with_queues, report).map_err(complete)?;
    announce(invented, &setup, report)?;
    Ok(setup)
}

/// Reports the invented names that are in the folder. Others were needed only by what is left out.
fn announce(invented: template::InventedNames, setup: &Setup, report: &mut ImportReport) -> Result<(), Error> {
    let files = if invented.is_empty() { BTreeMap::new() } else { setup.files()? };
    for (name, (origin, id)) in invented.into_iter().filter(|(name, _)| files.values().any(|it| it.contains(name))) {
        let message = format!(
            "its name `{name}` is invented, and works only in the emulator; for the real one, add the output of \
             `aws cloudformation describe-stack-resources`"
        );
        report.add(DifferenceKind::Note, &origin, &id, message);
    }
    Ok(())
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
