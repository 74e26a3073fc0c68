//! `bascule event-source`: a partner offers sources and puts signed events; its customer lists and deactivates them.

use std::path::PathBuf;

use clap::Args;

use bascule_api::partner::SIGNATURE_PREFIX;
use bascule_api::reasons::Reason;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    ActivateEventSourceRequest, CreatePartnerEventSourceRequest, DeactivateEventSourceRequest,
    DeletePartnerEventSourceRequest, DescribeEventSourceRequest, DescribePartnerEventSourceRequest, EventSource,
    ListEventSourcesRequest, ListPartnerEventSourceAccountsRequest, ListPartnerEventSourcesRequest,
    PutPartnerEventsRequest, PutPartnerEventsRequestEntry,
};
use bascule_cli_io::client::{ApiClient, list_all, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::limits::DOCUMENT_MAX_BYTES;
use bascule_cli_io::output::CommandOutput;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::{clock, inputs};
use bascule_model::time::Millis;
use bascule_pki::secret::PrivateKey;

use crate::entries;
use crate::verbs::resource::one;
use crate::verbs::resource::{commands, report};
use crate::verbs::{CliContext, CliOutcome, ReadArgs, change_message, required_field};

const NOUN: &str = "event source";

commands! {
    ctx;
    /// List the sources that partners offer to your account; accept one with `bascule bus create NAME`
    List(it: List) => list(it, &ctx.connector.connect().await?).await;
    /// Show a source and its state
    Describe {
        /// Name of the source
        name: String,
        /// Show a source that your account offers to another
        #[arg(long)]
        as_partner: bool,
    } reading => {
        let (client, allow_stale) = (ctx.connector.connect().await?, reading.allow_stale);
        let source = match as_partner {
            true => client.read(DescribePartnerEventSourceRequest { name, allow_stale }).await?.event_source,
            false => client.read(DescribeEventSourceRequest { name, allow_stale }).await?.event_source,
        };
        Ok(CliOutcome::done(one(&required_field(source, "DescribeEventSource", "event_source")?)))
    };
    /// Stop a source's events and keep its bus; the source expires unless you activate it again
    Deactivate {
        /// Name of the source
        name: String,
    } writing DeactivateEventSourceRequest { name }
    => report(NOUN, &name, "deactivated").undo(format!("bascule event-source activate {name}"));
    /// Receive the events of a deactivated source again
    Activate {
        /// Name of the source
        name: String,
    } writing ActivateEventSourceRequest { name } => report(NOUN, &name, "activated");
    /// As a partner, offer a source to an account
    Create {
        /// Name of the source: `aws.partner/PARTNER/NAME`, where NAME can have several parts
        name: String,
        /// The customer's account
        #[arg(long, value_name = "ACCOUNT|ID")]
        account: String,
    } writing CreatePartnerEventSourceRequest { name, account } => report(NOUN, &name, "offered")
        .undo(format!("bascule event-source delete {name} --account {account}"));
    /// As a partner, delete a source; the customer keeps its bus
    Delete {
        /// Name of the source: `aws.partner/PARTNER/NAME`, where NAME can have several parts
        name: String,
        /// The customer's account
        #[arg(long, value_name = "ACCOUNT|ID")]
        account: String,
    } writing => {
        let client = ctx.connector.connect().await?;
        let response = send_change!(client, writing, DeletePartnerEventSourceRequest { name: name.clone(), account });
        let done = if response.warnings.is_empty() { "deleted" } else { "not found" };
        let text = change_message(&writing, NOUN, &name, done);
        Ok(CliOutcome::changed(text, Record::new(), response.control_index).with_warnings(&response.warnings))
    };
    /// As a partner, show the account that a source is offered to
    Accounts {
        /// Name of the source
        name: String,
    } reading ListPartnerEventSourceAccountsRequest { event_source_name: name } all partner_event_source_accounts
    => |all: &[_]| table("PartnerEventSourceAccounts", all, ("CUSTOMER", "Account"));
    /// As a partner, sign and publish one event
    Put(it: Box<Put>) => put(*it, &ctx.connector.connect().await?, ctx).await;
}

/// Which sources to list.
#[derive(Debug, Args)]
pub struct List {
    /// List only names that start with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// List the sources that your account offers to others
    #[arg(long)]
    as_partner: bool,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The event to publish.
#[derive(Debug, Args)]
pub struct Put {
    /// Name of the source
    name: String,
    /// Type of the event, such as `LeadCreated`
    #[arg(long, value_name = "TYPE")]
    detail_type: String,
    /// Detail: a JSON object, a file, or `-` for stdin
    #[arg(long, value_name = "JSON")]
    detail: String,
    /// Resource that the event concerns; may be repeated
    #[arg(long = "resource", value_name = "ARN")]
    resources: Vec<String>,
    /// Time of the event: an RFC 3339 time, a date in UTC, `now`, or a duration ago [default: when it is accepted]
    #[arg(long, value_parser = entries::time_flag)]
    time: Option<u64>,
    /// Your id for the event; within 15 minutes, a repeat is stored once [default: a random id]
    #[arg(long)]
    id: Option<String>,
    /// The partner's Ed25519 private key, as PEM; only you may be able to read the file
    #[arg(long, value_name = "FILE")]
    signing_key_file: PathBuf,
    /// Run all checks without publishing
    #[arg(long)]
    validate_only: bool,
}

async fn list(List { prefix, as_partner, reading }: List, client: &ApiClient) -> Result<CliOutcome, Error> {
    if as_partner {
        let all = list_all!(
            client,
            ListPartnerEventSourcesRequest { name_prefix: prefix.clone(), allow_stale: reading.allow_stale },
            partner_event_sources
        );
        return Ok(CliOutcome::done(table("PartnerEventSources", &all, ("CUSTOMER", "Account"))));
    }
    let all = list_all!(
        client,
        ListEventSourcesRequest { name_prefix: prefix.clone(), allow_stale: reading.allow_stale },
        event_sources
    );
    Ok(CliOutcome::done(table("EventSources", &all, ("PARTNER ACCOUNT", "PartnerAccount"))))
}

fn table(key: &'static str, sources: &[EventSource], other_side: (&'static str, &'static str)) -> CommandOutput {
    let columns = [("NAME", "Name"), ("STATE", "State"), other_side, ("EXPIRES", "ExpirationTime")];
    let more = [("REASON", "StateReason")];
    CommandOutput::list(key, Record::all(sources), &columns, &more, "no event sources")
}

async fn put(args: Put, client: &ApiClient, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let mut entry = PutPartnerEventsRequestEntry {
        source: args.name,
        detail_type: args.detail_type,
        detail: ctx.inputs.document("--detail", &args.detail)?,
        resources: args.resources,
        time: args.time.map(|seconds| timestamp(Millis(seconds * 1_000))),
        id: args.id.map_or_else(|| client.request_id(None), Ok)?,
        signed_at_seconds: clock::now().0 / 1_000,
        signature: String::new(),
    };
    let path = &args.signing_key_file;
    let pem = inputs::pem("signing key", path, &inputs::private("signing key", path, DOCUMENT_MAX_BYTES)?)?;
    let signature =
        PrivateKey::from_pem(pem).and_then(|key| key.sign_ed25519(&entry.signed_bytes())).map_err(|_| {
            let problem = format!(
                "`{}` has no Ed25519 private key; make one with `openssl genpkey -algorithm ed25519`",
                path.display()
            );
            Error::Argument { flag: "--signing-key-file", problem }
        })?;
    entry.signature = format!("{SIGNATURE_PREFIX}{signature}");
    let id = entry.id.clone();
    // The entry's id makes a retry safe.
    let request = PutPartnerEventsRequest {
        entries: vec![entry],
        request_id: client.request_id(None)?,
        validate_only: args.validate_only,
    };
    let mut response = client.write(request).await?;
    let result = required_field(response.entries.pop(), "PutPartnerEvents", "entries")?;
    let (exit, text) = match result.error_code.as_str() {
        "" if args.validate_only => (Exit::Done, "would be accepted".to_owned()),
        "" => (Exit::Done, format!("accepted, event id {}", result.event_id)),
        code if code == Reason::OutcomeUnknown.name() => {
            (Exit::Unknown, format!("outcome unknown; repeat it with `--id {id}`"))
        }
        code => (Exit::Negative, format!("failed with {code}: {}", result.error_message)),
    };
    let text =
        if result.warning_message.is_empty() { text } else { format!("{text}; warning: {}", result.warning_message) };
    let view = CommandOutput::line(text, Record::of(&result).text("Id", &id));
    Ok(CliOutcome { exit, ..CliOutcome::done(view) }.with_warnings(&response.warnings))
}
