//! `bascule region link accept`: creates or updates an acceptance, and pairs it with a link token.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};

use bascule_api::v1::{
    CreateRegionAcceptanceRequest, DeleteRegionAcceptanceRequest, RedeemRegionLinkTokenRequest,
    RedeemRegionLinkTokenResponse, RegionAcceptance, Secret, UpdateRegionAcceptanceRequest, Warning,
};
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::STDIN;
use bascule_cli_io::limits::PERMISSION_STEPS_MAX_COUNT;
use bascule_cli_io::output::CommandOutput;
use bascule_cli_io::output::record::Record;
use bascule_model::quote;
use bascule_pki::link_token::{LinkToken, PREFIX};

use crate::verbs::archive::document;
use crate::verbs::region::{check_step, if_found, trimmed, with_next_steps};
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message};

/// The token, and what to accept. For an existing acceptance, omitted settings stay unchanged.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").required(true).args(["token", "token_file"]))]
pub struct Accept {
    /// The token that `create` or `token` printed in the other region, or `-` for stdin
    // A pasted token that was wrapped arrives as several words.
    token: Vec<String>,
    /// Read the token from this file, which keeps it out of the shell's history
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// A bus of this region that may be sent to; repeatable, and required for a new acceptance
    #[arg(long, value_name = "NAME|ARN", value_delimiter = ',', value_parser = trimmed)]
    bus: Vec<String>,
    /// An account of the other region that may send, or `*` for all; repeatable [default: those in the token]
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = trimmed)]
    account: Vec<String>,
    /// Accept only events that match this pattern: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "JSON")]
    pattern: Option<String>,
    /// Events per second; 0 means no limit, which is the default
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// Description, at most 512 characters
    #[arg(long)]
    description: Option<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

pub(super) async fn run(mut it: Accept, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let text = match (&it.token_file, it.token.concat()) {
        (Some(path), _) => ctx.inputs.read_text("--token-file", path)?,
        (None, text) if text == STDIN => ctx.inputs.read_text("TOKEN", Path::new(STDIN))?,
        (None, text) => text,
    };
    it.pattern = document(ctx, "--pattern", it.pattern.as_deref())?;
    let invalid = |error: bascule_pki::Error| Error::Argument { flag: "TOKEN", problem: error.to_string() };
    let token = find_token(&text).map_err(invalid)?;
    let (region, text) = (token.from_region.as_str(), token.encode().map_err(invalid)?);

    let client = ctx.connector.connect().await?;
    // A dry run comes first, so that a token that would be refused changes no setting.
    let dry_run = WriteArgs { validate_only: true, request_id: None };
    let checked = if_found(redeem(&client, region, &text, &dry_run).await)?;
    let exists = checked.is_some();
    let (warnings, index) = write_settings(&client, &it, &token, exists).await?;
    let done = if exists { "paired again" } else { "created" };
    let message = change_message(&it.writing, "acceptance of", region, done);
    if it.writing.validate_only {
        let index = checked.map_or(index, |it| it.control_index);
        return Ok(CliOutcome::changed(message, Record::new(), index).with_warnings(&warnings));
    }
    let response = match redeem(&client, region, &text, &it.writing).await {
        Ok(response) => response,
        Err(error) => return unpaired(&client, region, !exists, error).await,
    };
    let acceptance = response.region_acceptance.unwrap_or_default();
    let mut outcome =
        CliOutcome::changed(message, Record::of(&acceptance), response.control_index).with_warnings(&warnings);
    if !exists {
        outcome = outcome.with_undo(&it.writing, format!("bascule region link revoke {region} --incoming"));
    }
    Ok(with_next_steps(outcome, &it.writing, &next_steps(&acceptance)))
}

/// Parses a token, also one within the whole output of `create` or `token`, as a table or as JSON.
fn find_token(text: &str) -> Result<LinkToken, bascule_pki::Error> {
    LinkToken::parse(text).or_else(|error| {
        match text.split(|it: char| it.is_whitespace() || it == '"').find(|word| word.starts_with(PREFIX)) {
            Some(word) => LinkToken::parse(word),
            None => Err(error),
        }
    })
}

async fn redeem(
    client: &ApiClient,
    region: &str,
    token: &str,
    writing: &WriteArgs,
) -> Result<RedeemRegionLinkTokenResponse, Error> {
    let token = Some(Secret { value: token.to_owned() });
    Ok(send_change!(*client, *writing, RedeemRegionLinkTokenRequest { name: region.to_owned(), token }))
}

/// Creates the acceptance, or changes the settings that were given. Returns the warnings and the control index.
async fn write_settings(
    client: &ApiClient,
    it: &Accept,
    token: &LinkToken,
    exists: bool,
) -> Result<(Vec<Warning>, u64), Error> {
    // The caller's request id is for the pairing, which completes the command.
    let writing = WriteArgs { validate_only: it.writing.validate_only, request_id: None };
    let (name, buses) = (token.from_region.clone(), it.bus.clone());
    if exists {
        let has_values = it.pattern.is_some() || it.rate.is_some() || it.description.is_some();
        if !has_values && it.bus.is_empty() && it.account.is_empty() {
            return Ok((Vec::new(), 0));
        }
        let response = send_change!(
            *client,
            writing,
            UpdateRegionAcceptanceRequest {
                name,
                description: it.description.clone(),
                accounts: it.account.clone(),
                buses,
                max_events_per_second: it.rate,
                event_pattern: it.pattern.clone(),
            }
        );
        return Ok((response.warnings, response.control_index));
    }
    if buses.is_empty() {
        return Err(Error::Argument { flag: "--bus", problem: format!("name the buses that `{name}` may send to") });
    }
    let response = send_change!(
        *client,
        writing,
        CreateRegionAcceptanceRequest {
            name,
            description: it.description.clone().unwrap_or_default(),
            accounts: if it.account.is_empty() { token.accounts.clone() } else { it.account.clone() },
            buses,
            max_events_per_second: it.rate.unwrap_or_default(),
            event_pattern: it.pattern.clone().unwrap_or_default(),
        }
    );
    Ok((response.warnings, response.control_index))
}

/// Handles a pairing that failed although its dry run passed. A new acceptance is removed again if possible.
async fn unpaired(client: &ApiClient, region: &str, is_new: bool, error: Error) -> Result<CliOutcome, Error> {
    if is_new && error.reason().is_some() {
        let (name, request_id) = (region.to_owned(), client.request_id(None)?);
        if client.write(DeleteRegionAcceptanceRequest { name, request_id, validate_only: false }).await.is_ok() {
            return Err(error);
        }
    }
    let text = format!("the acceptance of `{region}` has the given settings, but pairing it failed");
    let outcome = CliOutcome::done(CommandOutput::line(text, Record::new().text("Name", region)));
    Ok(with_next_steps(outcome, &WriteArgs::default(), &["run the same command again".to_owned()]).with_error(error))
}

/// An acceptance is not enough: each bus's policy must allow the sender too.
fn next_steps(acceptance: &RegionAcceptance) -> Vec<String> {
    let region = &acceptance.name;
    let pairs = acceptance.buses.iter().flat_map(|bus| acceptance.accounts.iter().map(move |account| (bus, account)));
    let allow = |(bus, account): (&String, &String)| {
        let account = if account == "*" { "ACCOUNT" } else { account.as_str() };
        let words = format!("{} --statement-id {region}-{account} --principal {region}:{account}", quote::word(bus));
        format!(
            "unless its policy allows the sender already, the bus's owner runs `bascule bus permission add {words}`"
        )
    };
    let mut steps: Vec<String> = pairs.map(allow).take(PERMISSION_STEPS_MAX_COUNT + 1).collect();
    if let Some(last) = steps.get_mut(PERMISSION_STEPS_MAX_COUNT) {
        "do the same for the other buses and accounts".clone_into(last);
    }
    if let Some(bus) = acceptance.buses.first() {
        let words = format!("--rule NAME --id ID --arn {} --role-arn ARN", quote::word(bus));
        steps.push(format!("in `{region}`, add a forwarder with `bascule target put {words}`"));
    }
    if acceptance.paused {
        steps.push(format!("end the pause with `bascule region link resume {region} --incoming`"));
    }
    steps.push(check_step(region));
    steps
}
