//! Analyzes and compares policy files, offline or in the context of a stored resource.

use std::path::{Path, PathBuf};

use clap::Args;

use bascule_api::iam::v1::{AccessExample, AccessFinding, CheckPolicyRequest, ContextEntry};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::argument;
use bascule_cli_io::inputs::location::policy_message;
use bascule_cli_io::inputs::time;
use bascule_model::arn::{Arn, Scope};
use bascule_model::name::AccountId;
use bascule_model::organization::OrganizationId;
use bascule_model::time::Millis;
use bascule_policy::DocumentKind;
use bascule_policy::analysis::{self, Attachment, Budget, Document, Example, Finding};

use super::report::ReportArgs;
use crate::verbs::policy::lint::PolicyKindArg;
use crate::verbs::{CliContext, CliOutcome};

/// A policy file, and where it will be used.
#[derive(Debug, Args)]
pub struct PolicyFile {
    /// The document: JSON, a file, or `-` for stdin
    file: PathBuf,
    /// Have the cluster analyze it as the policy of this resource, role or managed policy
    #[arg(long = "for", value_name = "RESOURCE|ARN", conflicts_with_all = ["kind", "account", "organization", "since"])]
    subject: Option<String>,
    /// Kind of policy
    #[arg(long, value_name = "KIND", default_value = "identity")]
    kind: PolicyKindArg,
    /// The account that owns the policy [default: that of its first `Resource`, or 000000000000]
    #[arg(long, value_name = "ID", value_parser = |text: &str| AccountId::parse(text).map_err(|why| why.to_string()))]
    account: Option<AccountId>,
    /// Id of your organization [default: every organization counts as another one]
    #[arg(long, value_name = "ID", value_parser = |text: &str| OrganizationId::parse(text).map_err(|why| why.to_string()))]
    organization: Option<OrganizationId>,
    /// Ignore requests before this date or time, to find expired statements
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    since: Option<Millis>,
    #[command(flatten)]
    report: ReportArgs,
}

/// Two versions of a policy.
#[derive(Debug, Args)]
pub struct Change {
    /// The earlier document: JSON, a file, or `-` for stdin [default: the policy that is stored for --for]
    #[arg(long, value_name = "FILE", required_unless_present = "subject")]
    from: Option<PathBuf>,
    #[command(flatten)]
    new: PolicyFile,
}

pub async fn policy(it: PolicyFile, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let text = ctx.inputs.policy("FILE", &it.file)?;
    if it.subject.is_some() {
        return it.ask_cluster(CheckPolicyRequest { document: text, ..CheckPolicyRequest::default() }, ctx).await;
    }
    let document = parse("FILE", &it.file, it.kind.kind(), &text)?;
    Ok(it.outcome(analysis::review(&document, &it.attachment(&document, &text)?, &mut Budget::default())))
}

pub async fn change(Change { from, new: it }: Change, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let text = ctx.inputs.policy("FILE", &it.file)?;
    let previous = from.as_ref().map(|path| ctx.inputs.policy("--from", path)).transpose()?;
    if previous.as_deref() == Some("") {
        return Err(Error::Argument { flag: "--from", problem: "the file is empty".to_owned() });
    }
    if it.subject.is_some() {
        let request = CheckPolicyRequest {
            document: text,
            compare_with_stored: previous.is_none(),
            previous_document: previous.unwrap_or_default(),
            ..CheckPolicyRequest::default()
        };
        return it.ask_cluster(request, ctx).await;
    }
    let new = parse("FILE", &it.file, it.kind.kind(), &text)?;
    let old = from.zip(previous).map(|(path, text)| parse("--from", &path, it.kind.kind(), &text)).transpose()?;
    Ok(it.outcome(analysis::compare(old.as_ref(), &new, &it.attachment(&new, &text)?, &mut Budget::default())))
}

fn parse(flag: &'static str, path: &Path, kind: DocumentKind, text: &str) -> Result<Document, Error> {
    Document::parse(kind, text).map_err(|why| Error::Argument {
        flag,
        problem: format!(
            "`{}` is not a valid {kind} policy (see --kind): {}",
            argument::name(path).display(),
            policy_message(text, &why)
        ),
    })
}

impl PolicyFile {
    async fn ask_cluster(self, request: CheckPolicyRequest, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
        let client = ctx.connector.connect().await?;
        let request = CheckPolicyRequest { subject_arn: self.subject.unwrap_or_default(), ..request };
        Ok(self.report.outcome(client.read(request).await?.findings))
    }

    /// Describes the policy's place from the flags, and otherwise from its own ARNs.
    fn attachment(&self, document: &Document, text: &str) -> Result<Attachment, Error> {
        let any_arn = text.split('"').find_map(|word| Arn::parse("Arn", word).ok());
        let partition = any_arn.as_ref().map_or("aws", Arn::partition);
        let scope =
            document.resource_scope().map_or_else(|| Scope::new(partition, "us-east-1", AccountId::default()), Ok);
        let scope = scope.map_err(|why| Error::Argument { flag: "FILE", problem: why.to_string() })?;
        let organization = self.organization.as_ref().map_or("o-0000000000", OrganizationId::as_str);
        Ok(Attachment {
            scope: scope.of_account(self.account.unwrap_or(scope.account())),
            organization_path: format!("{organization}/r-root/"),
            members: None,
            resource: None,
            now: self.since.unwrap_or_default(),
        })
    }

    fn outcome(&self, findings: Vec<Finding>) -> CliOutcome {
        let example = |it: Example| AccessExample {
            principal: it.principal,
            role_session_name: it.session,
            action_name: it.action,
            resource_arn: it.resource,
            context_entries: it.keys.into_iter().map(|(key, values)| ContextEntry { key, values }).collect(),
        };
        let finding = |it: Finding| AccessFinding {
            code: it.code.name().to_owned(),
            undecided: it.undecided,
            subject: argument::name(&self.file).display().to_string(),
            place: it.place,
            message: it.message,
            examples: it.examples.into_iter().map(example).collect(),
        };
        self.report.outcome(findings.into_iter().map(finding).collect())
    }
}
