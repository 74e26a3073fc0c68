//! `bascule import aws`: converts AWS definitions to a folder for `plan` and `apply`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use bascule_api::admin::v1::ListRecordedDeliveriesRequest;
use bascule_api::v1::ListEventBusesRequest;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::{self, Inputs};
use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{CommandOutput, OutputBlock, escape_controls};
use bascule_model::arn::{Arn, Scope};
use bascule_model::name::AccountId;
use bascule_plan::import::report::{DifferenceKind, ImportReport};
use bascule_plan::import::{ImportOptions, import, is_for_no_real_account, sources};
use bascule_plan::output::exported;
use bascule_plan::report::with_summary;

use crate::verbs::{CliContext, CliOutcome, required_field};

/// Where definitions come from.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Convert AWS CLI output, or CloudFormation, SAM and CDK templates, and list what is left out.
    ///
    /// Besides EventBridge's resources and queues, it converts log groups, log policies, log deliveries, schedules,
    /// pipes, and the roles that trust the service `events`, `scheduler` or `pipes`. Registries, schemas and discoverers
    /// come only from templates. A policy loses an `Allow` that depends on an unsupported resource. Such a `Deny` stops
    /// the import. Secrets become `{Env: VARIABLE}`, but other values from `--parameter` are written in plain text.
    ///
    /// A bus that the input only names gets `ReferenceOnly`. So does a bus without settings in an imported file, unless
    /// it has `ReferenceOnly: false`. A partner's bus keeps its name and rules, and the partner must offer that source
    /// before `apply`. FIFO queues that are not imported, and buses in other regions, stay in AWS. A bus in a linked
    /// region needs no connection.
    ///
    /// In templates, all intrinsic functions are evaluated except `Fn::Base64`, `Fn::Cidr` and `Fn::GetAZs`.
    /// `Fn::ImportValue` finds the exports of the other templates. Nested stacks, macros and `Fn::ForEach` are not
    /// expanded. The default of a `NoEcho` parameter is never used. A resource without a name is called
    /// `STACK-LOGICALID`, or `LOGICALID` if the stack's name is unknown. A log delivery is named after its logical ID.
    /// SAM's `EventBridgeRule`, `CloudWatchEvent` and `Schedule` events become rules, and `ScheduleV2` events become
    /// schedules.
    ///
    /// The event source mapping of a queue, and SAM's `SQS` event, become a pipe to the function, with a role named
    /// `pipe-NAME`. The function gets the messages in `Records`, as it does in AWS. A pipe from self-managed
    /// Kafka gets a connection of that name. Pipes and mappings with other sources are left out.
    ///
    /// An unquoted `yes`, `no`, `on` or `off` is a boolean only in conditions and boolean properties. Unlike in
    /// CloudFormation, it stays text elsewhere. In a pattern, `Ref` gives text, except after `numeric` and `exists`.
    ///
    /// With the output of `describe-stack-resources` or `list-stack-resources`, unnamed resources keep the names that
    /// they have in AWS. The latter shows the account only if the stack has a queue, topic or state machine. Otherwise
    /// give `--source-account` and `--source-region`. If stacks share a logical ID, start the names of each stack's
    /// files with the stack's name, as in `shop.yaml` and `shop.resources.json`.
    ///
    /// Output of the AWS CLI can be JSON or YAML, from one account and region. Several JSON responses can share a file.
    /// Other `list`, `get` and `describe` commands for these resources work too, but lists omit some settings. Some
    /// responses do not name their resource. Save them as `RULE.targets.json`, `NAME.tags.json`, `ROLE.attached.json`
    /// or `POLICY.version.json`, or append the targets to the output of `describe-rule`.
    Aws(ImportAwsArgs),
}

/// The arguments of `import aws`.
#[derive(Debug, Args)]
pub struct ImportAwsArgs {
    /// Templates, and output of `aws events`, `aws sqs`, `aws iam` and `aws cloudformation describe-stack-resources`:
    /// a folder such as cdk.out, JSON, a file, or `-` for stdin
    #[arg(required = true, value_name = "SOURCE")]
    sources: Vec<PathBuf>,
    /// Folder to write; without it, only the report is printed
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Write into a folder that is not empty, and replace the files of an earlier import
    #[arg(long, requires = "out")]
    overwrite: bool,
    /// Value of a template parameter, an export, or a reference such as Worker.Arn; can be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    parameter: Vec<String>,
    /// Parameters, as for `aws cloudformation deploy`: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    parameters_file: Option<PathBuf>,
    /// Value of AWS::StackName, and prefix of generated names
    #[arg(long, value_name = "NAME")]
    stack_name: Option<String>,
    /// Account in the cluster; with --region, the cluster is not contacted [default: your account]
    #[arg(long, value_name = "ID", requires = "region", value_parser = AccountId::parse)]
    account: Option<AccountId>,
    /// Region of the cluster [default: ask the cluster]
    #[arg(long, requires = "account")]
    region: Option<String>,
    /// AWS account that a template was written for; its ARNs are rewritten
    #[arg(long, value_name = "ID", value_parser = AccountId::parse)]
    source_account: Option<AccountId>,
    /// AWS region that a template was written for; its ARNs are rewritten
    #[arg(long, value_name = "REGION")]
    source_region: Option<String>,
    /// Write a connection with this access key for the targets that stay in AWS; `apply` reads its secret
    #[arg(long, value_name = "ID")]
    aws_access_key_id: Option<String>,
    /// Let that connection use a compatible server instead of AWS
    #[arg(long, value_name = "URL", requires = "aws_access_key_id")]
    aws_endpoint: Option<String>,
    /// Invent the names and ARNs that only AWS knows, for the emulator [default: only for the account 000000000000, and
    /// only if the cluster is an emulator or is not contacted]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true",
        conflicts_with = "aws_access_key_id")]
    invent_arns: Option<bool>,
    /// Exit with 1 if anything was skipped
    #[arg(long)]
    strict: bool,
}

impl ImportAwsArgs {
    fn parameters(&self, inputs: &mut Inputs) -> Result<BTreeMap<String, String>, Error> {
        let mut parameters = BTreeMap::new();
        if let Some(path) = &self.parameters_file {
            let form = r#"write [{"ParameterKey":"Stage","ParameterValue":"prod"}] or {"Stage":"prod"}"#;
            parameters = sources::parameters(&inputs.document_text("--parameters-file", path)?)
                .map_err(|it| it.in_file(path, form))?;
        }
        for pair in &self.parameter {
            let malformed = || Error::Argument { flag: "--parameter", problem: "expected NAME=VALUE".to_owned() };
            let (name, value) = pair.split_once('=').ok_or_else(malformed)?;
            parameters.insert(name.to_owned(), value.to_owned());
        }
        Ok(parameters)
    }

    async fn destination(&self, ctx: &mut CliContext) -> Result<Scope, Error> {
        if let (Some(region), Some(account)) = (&self.region, self.account) {
            return Scope::new("aws", region, account)
                .map_err(|fault| Error::Argument { flag: "--region", problem: fault.to_string() });
        }
        let client = ctx.connector.connect().await?;
        let buses = client.read(ListEventBusesRequest::default()).await?.event_buses;
        required_field(buses.iter().find_map(|bus| Arn::parse("Arn", &bus.arn).ok()?.scope()), "ListEventBuses", "arn")
    }
}

/// Runs an import. It changes nothing in the cluster.
///
/// # Errors
/// The input is invalid or incomplete, or the folder cannot be written.
pub async fn run(Verb::Aws(args): Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let out = args.out.as_ref().map(inputs::expand_home);
    if let Some(dir) =
        out.as_ref().filter(|dir| !args.overwrite && dir.read_dir().is_ok_and(|mut it| it.next().is_some()))
    {
        let problem = format!("`{}` is not empty; choose another folder, or add --overwrite", dir.display());
        return Err(Error::Argument { flag: "--out", problem });
    }
    let mut report = ImportReport::default();
    let documents = sources::read(&args.sources, out.as_deref(), &mut ctx.inputs, &mut report)?;
    let mut options = ImportOptions {
        parameters: args.parameters(&mut ctx.inputs)?,
        destination: args.destination(ctx).await?,
        source_account: args.source_account.map(|account| account.to_string()),
        source_region: args.source_region,
        stack_name: args.stack_name,
        aws_access_key_id: args.aws_access_key_id,
        aws_endpoint: args.aws_endpoint,
        invents_arns: false,
    };
    options.invents_arns = match args.invent_arns {
        Some(chosen) => chosen,
        None => is_for_no_real_account(&documents, &options) && (args.account.is_some() || is_emulator(ctx).await?),
    };
    let setup = import(&documents, &options, &mut report)?;
    let paths = out.as_ref().map(|dir| setup.write_import(dir)).transpose()?.unwrap_or_default();
    let mut output = with_differences(with_summary(exported(&setup, &paths), &setup, &[]), &report);
    output.add(OutputBlock::Line(match out {
        _ if paths.is_empty() && args.out.is_some() => {
            "nothing was written, because every resource was skipped".to_owned()
        }
        Some(dir) => format!("next, run `bascule plan {}`", dir.display()),
        None => "nothing was written; add --out DIR to write the folder".to_owned(),
    }));
    let failed_count = report.0.iter().filter(|it| args.strict && it.kind == DifferenceKind::Skipped).count();
    Ok(CliOutcome::of_entries(output, failed_count))
}

/// Only the emulator records deliveries. The first account of any other cluster has the same number as its account.
async fn is_emulator(ctx: &mut CliContext) -> Result<bool, Error> {
    let request = ListRecordedDeliveriesRequest { page_size: 1, ..ListRecordedDeliveriesRequest::default() };
    Ok(ctx.connector.connect().await?.read(request).await.is_ok())
}

fn with_differences(mut output: CommandOutput, report: &ImportReport) -> CommandOutput {
    let mut records = Vec::new();
    for it in &report.0 {
        let (kind, file, line) = (it.kind.name(), it.origin.path.to_string_lossy(), it.origin.line);
        output
            .add(OutputBlock::Line(escape_controls(&format!("{kind}: {file}:{line}: {}: {}", it.subject, it.message))));
        let record = Record::new().text("Kind", kind).text("File", &file).number("Line", line);
        records.push(RecordValue::Record(record.text("Resource", &it.subject).text("Message", &it.message)));
    }
    output.json = output.json.items("Differences", records);
    output
}
