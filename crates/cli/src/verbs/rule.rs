//! `bascule rule`: put, list, describe, enable, disable, delete.

use clap::{ArgGroup, Args, ValueEnum};

use bascule_api::v1::{
    DeleteRuleRequest, DescribeRuleRequest, DisableRuleRequest, EnableRuleRequest, ListRulesRequest, PutRuleRequest,
    RuleState,
};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::pattern::{locate, warnings};
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::rule;

use crate::verbs::pairs::parse_pairs;
use crate::verbs::resource::one;
use crate::verbs::resource::{commands, report};
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message, required_field};

commands! {
    ctx;
    /// Create or fully replace a rule; its targets are kept
    Put(it: Put) => put(it, ctx).await;
    /// List the rules of a bus
    List {
        /// Name or ARN of the bus
        #[arg(long, default_value = "default")]
        bus: String,
        /// List only names that start with this prefix
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
    } reading ListRulesRequest { event_bus_name: bus, name_prefix: prefix } all rules => rule::list;
    /// Show everything about a rule
    Describe {
        /// Name
        name: String,
        /// Name or ARN of the bus
        #[arg(long, default_value = "default")]
        bus: String,
    } reading => {
        let request = DescribeRuleRequest { name, event_bus_name: bus, allow_stale: reading.allow_stale };
        let response = ctx.connector.connect().await?.read(request).await?;
        required_field(response.rule.as_ref(), "DescribeRule", "rule")?;
        Ok(CliOutcome::done(one(&response)))
    };
    /// Enable a rule
    Enable {
        /// Name
        name: String,
        /// Name or ARN of the bus
        #[arg(long, default_value = "default")]
        bus: String,
    } writing EnableRuleRequest { name, event_bus_name: bus }
    => report("rule", &name, "enabled").undo(format!("bascule rule disable {name} --bus {bus}"));
    /// Disable a rule, so that it matches no events
    Disable {
        /// Name
        name: String,
        /// Name or ARN of the bus
        #[arg(long, default_value = "default")]
        bus: String,
    } writing DisableRuleRequest { name, event_bus_name: bus }
    => report("rule", &name, "disabled").undo(format!("bascule rule enable {name} --bus {bus}"));
    /// Delete a rule that has no targets
    Delete {
        /// Name
        name: String,
        /// Name or ARN of the bus
        #[arg(long, default_value = "default")]
        bus: String,
        /// Delete the rule even if a service manages it
        #[arg(long)]
        force: bool,
    } writing DeleteRuleRequest { name, event_bus_name: bus, force } => report("rule", &name, "deleted");
}

/// The state of a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RuleStateArg {
    /// The rule matches events.
    Enabled,
    /// The rule matches no events.
    Disabled,
    /// The rule also matches read-only AWS CloudTrail management events.
    EnabledWithAllCloudtrailManagementEvents,
}

/// The rule to write.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("trigger").required(true).multiple(true).args(["pattern", "schedule"]))]
pub struct Put {
    /// Name, 1 to 64 characters from `.-_A-Za-z0-9`
    name: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    /// Event pattern: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "JSON")]
    pattern: Option<String>,
    /// Schedule: `rate(…)` or `cron(…)`
    #[arg(long, value_name = "EXPRESSION")]
    schedule: Option<String>,
    /// State of the rule
    #[arg(long, default_value = "enabled")]
    state: RuleStateArg,
    /// Description, at most 512 characters
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
    /// Role for targets without a role of their own
    #[arg(long, value_name = "ROLE|ARN", default_value = "", hide_default_value = true)]
    role_arn: String,
    /// Tag to set if the rule is new; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE")]
    tags: Vec<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

async fn put(put: Put, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let pattern = match &put.pattern {
        Some(value) => ctx.inputs.document("--pattern", value)?,
        None => String::new(),
    };
    let tags = parse_pairs("--tag", &put.tags)?;
    let state = match put.state {
        RuleStateArg::Enabled => RuleState::Enabled,
        RuleStateArg::Disabled => RuleState::Disabled,
        RuleStateArg::EnabledWithAllCloudtrailManagementEvents => RuleState::EnabledWithAllCloudtrailManagementEvents,
    };
    let client = ctx.connector.connect().await?;
    let request = PutRuleRequest {
        name: put.name.clone(),
        event_bus_name: put.bus,
        event_pattern: pattern.clone(),
        schedule_expression: put.schedule.unwrap_or_default(),
        state: state.into(),
        description: put.description,
        role_arn: put.role_arn,
        tags,
        request_id: client.request_id(put.writing.request_id.as_ref())?,
        validate_only: put.writing.validate_only,
    };
    let response = client.write(request).await;
    let response = response.map_err(|error| locate(error, put.pattern.as_deref().unwrap_or_default(), &pattern))?;
    let json = Record::new().text("RuleArn", &response.rule_arn);
    Ok(CliOutcome::changed(change_message(&put.writing, "rule", &put.name, "written"), json, response.control_index)
        .with_warnings(&[warnings(&pattern), response.warnings].concat()))
}
