//! `bascule webhook`: create, list, describe, update, delete, pause, resume, rotate.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use bascule_api::fields::Fields;
use bascule_api::v1::{
    CreateWebhookSourceRequest, CreateWebhookSourceResponse, DescribeWebhookSourceRequest, ListWebhookSourcesRequest,
    Secret, UpdateWebhookSourceRequest, WebhookAlgorithm, WebhookEncoding, WebhookPreset,
};
use bascule_cli_io::entropy::DeviceEntropy;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::time::period;
use bascule_cli_io::output::OutputBlock;
use bascule_model::ambient::Entropy as _;
use bascule_plan::catalog::WEBHOOK_SOURCE;

use crate::verbs::resource::flags::{one_of, pairs, secret};
use crate::verbs::resource::{change, commands};
use crate::verbs::{CliContext, CliOutcome, WriteArgs};

const PRESETS: [(&str, WebhookPreset); 6] = [
    ("standard", WebhookPreset::Standard),
    ("github", WebhookPreset::Github),
    ("stripe", WebhookPreset::Stripe),
    ("slack", WebhookPreset::Slack),
    ("shopify", WebhookPreset::Shopify),
    ("none", WebhookPreset::Unspecified),
];
const ENCODINGS: [(&str, WebhookEncoding); 3] =
    [("hex", WebhookEncoding::Hex), ("base64", WebhookEncoding::Base64), ("default", WebhookEncoding::Unspecified)];
const ALGORITHMS: [(&str, WebhookAlgorithm); 4] = [
    ("sha256", WebhookAlgorithm::Sha256),
    ("sha512", WebhookAlgorithm::Sha512),
    ("sha1", WebhookAlgorithm::Sha1),
    ("default", WebhookAlgorithm::Unspecified),
];
const CUSTOM: &str = "Without a preset";

commands! {
    kind: WEBHOOK_SOURCE,
    command: "webhook",
    name: "Name, 1 to 64 characters from `.-_A-Za-z0-9`; it is the end of the URL",
    required: {
        /// Name or ARN of the bus that gets the events
        #[arg(long)]
        bus: String => event_bus_arn,
        /// The `source` of every event
        #[arg(long)]
        source: String => source,
    },
    optional: {
        /// The sender, whose way of signing is built in
        #[arg(long, value_name = "SENDER", ignore_case = true, value_parser = one_of(PRESETS))]
        preset: i32 => preset,
        /// Where the detail type is: a header's name, or a JSON path such as `$.type`; defaults to the preset's
        #[arg(long, value_name = "PLACES")]
        detail_type_from: String => detail_type_from,
        /// The detail type of a request that has none; defaults to `Webhook`
        #[arg(long, value_name = "TYPE")]
        detail_type: String => detail_type,
        /// Headers to copy into `httpHeaders` in the detail, separated by commas
        #[arg(long, value_name = "NAMES")]
        copied_headers: String => copied_headers,
        /// Maximum verified requests per second on each node; defaults to 100
        #[arg(long, value_name = "COUNT")]
        max_requests_per_second: u32 => max_requests_per_second,
        /// The largest body; defaults to the maximum, 1000000
        #[arg(long, value_name = "BYTES")]
        max_body_bytes: u32 => max_body_bytes,
        /// How far a signed time may be from the node's clock; defaults to 300
        #[arg(long, value_name = "SECONDS", value_parser = period)]
        tolerance_seconds: u32 => tolerance_seconds,
        /// How long a repeat is recognized; defaults to the maximum, 86400
        #[arg(long, value_name = "SECONDS", value_parser = period)]
        deduplication_seconds: u32 => deduplication_seconds,
        /// Ignore ids that are not signed, as those of github and shopify. This stops replayed requests, but drops real events with equal bodies
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        strict_deduplication: bool => strict_deduplication,
        /// The header with the signature; required
        #[arg(long, value_name = "NAME", help_heading = CUSTOM)]
        signature_header: String => signature_header,
        /// The text before each signature, such as `sha256=`
        #[arg(long, value_name = "TEXT", help_heading = CUSTOM)]
        signature_prefix: String => signature_prefix,
        /// What separates several values in that header
        #[arg(long, value_name = "TEXT", help_heading = CUSTOM)]
        signature_delimiter: String => signature_delimiter,
        /// How a signature is written; defaults to hex
        #[arg(long, value_name = "NAME", ignore_case = true, help_heading = CUSTOM, value_parser = one_of(ENCODINGS))]
        signature_encoding: i32 => signature_encoding,
        /// The hash of the HMAC; defaults to sha256
        #[arg(long, value_name = "NAME", ignore_case = true, help_heading = CUSTOM, value_parser = one_of(ALGORITHMS))]
        algorithm: i32 => algorithm,
        /// What is signed, such as `{id}.{timestamp}.{body}`; defaults to the body alone
        #[arg(long, value_name = "TEMPLATE", help_heading = CUSTOM)]
        signed_text: String => signed_text,
        /// The header with the signed time: seconds or milliseconds since 1970, or RFC 3339
        #[arg(long, value_name = "NAME", help_heading = CUSTOM)]
        timestamp_header: String => timestamp_header,
        /// The text before the time, such as `t=`
        #[arg(long, value_name = "TEXT", help_heading = CUSTOM)]
        timestamp_prefix: String => timestamp_prefix,
        /// How the secret is decoded into the key; by default its text is the key
        #[arg(long, value_name = "NAME", ignore_case = true, help_heading = CUSTOM, value_parser = one_of(ENCODINGS))]
        secret_encoding: i32 => secret_encoding,
        /// Where the sender's id for an event is: a header's name, or a JSON path
        #[arg(long, value_name = "PLACE", help_heading = CUSTOM)]
        id_from: String => id_from,
    },
    #[command(about = "Create a webhook source, a URL at which a sender puts signed events on a bus")]
    create: CreateWebhookSourceRequest {
        /// File with the sender's secret, or `-` for stdin; required for stripe, slack and shopify, otherwise a secret is generated and shown once
        #[arg(long, value_name = "FILE")]
        secret_file: PathBuf => secret = secret("--secret-file"),
        /// A tag; repeat the flag for several
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String> => tags = pairs("--tag"),
    } => with_path,
    list: ListWebhookSourcesRequest {
        /// List only the sources of the bus with this name or ARN
        #[arg(long)]
        bus: String => event_bus_arn,
    },
    describe,
    update: UpdateWebhookSourceRequest {},
    delete,
    columns: [("NAME", "Name"), ("PRESET", "Preset"), ("SOURCE", "Source"), ("PAUSED", "Paused"), ("PATH", "Path")],
    wide: [("BUS", "EventBusArn"), ("DESCRIPTION", "Description"), ("CREATED", "CreationTime"), ("ARN", "Arn")],
    more: OwnVerb => run_own,
}

/// The subcommands that only webhook sources have.
#[derive(Debug, Subcommand)]
pub enum OwnVerb {
    /// Answer a source's requests with 503, so that its sender tries again later
    Pause(Named),
    /// Accept the requests of a paused source again
    Resume(Named),
    /// Replace a source's secret; the previous one stays valid for a while
    Rotate {
        #[command(flatten)]
        named: Named,
        /// File with the new secret, or `-` for stdin; required for stripe, slack and shopify, otherwise a secret is generated and shown once
        #[arg(long, value_name = "FILE")]
        secret_file: Option<PathBuf>,
        /// How long the previous secret stays valid, from `0s` to `7d`; defaults to `15m`
        #[arg(long, value_name = "DURATION", value_parser = period)]
        keep_previous: Option<u32>,
    },
}

/// The source to change.
#[derive(Debug, Args)]
pub struct Named {
    /// Name
    name: String,
    #[command(flatten)]
    writing: WriteArgs,
}

fn with_path(mut outcome: CliOutcome, response: &CreateWebhookSourceResponse) -> CliOutcome {
    let line = response.webhook_source.as_ref().map(|it| format!("Path on the HTTPS listener: {}", it.path));
    outcome.view.parts.extend(line.map(OutputBlock::Line));
    outcome
}

async fn run_own(verb: OwnVerb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let mut request = UpdateWebhookSourceRequest::default();
    let mut generated = None;
    let (Named { name, writing }, done) = match verb {
        OwnVerb::Pause(named) => {
            request.paused = Some(true);
            (named, "paused")
        }
        OwnVerb::Resume(named) => {
            request.paused = Some(false);
            (named, "resumed")
        }
        OwnVerb::Rotate { named, secret_file, keep_previous } => {
            request.previous_secret_seconds = keep_previous;
            request.secret = Some(match secret_file {
                Some(path) => secret("--secret-file", path, &mut ctx.inputs)?,
                None => {
                    check_sender_takes_a_secret(&named.name, ctx).await?;
                    Secret { value: generated.insert(new_secret()?).clone() }
                }
            });
            (named, "given a new secret")
        }
    };
    let request = Fields::of(&UpdateWebhookSourceRequest { name, ..request });
    let update = &WEBHOOK_SOURCE.operations.update;
    let mut outcome = change(&WEBHOOK_SOURCE, update, done, request, &writing, ctx).await?.outcome;
    if let Some(value) = generated.filter(|_| !writing.validate_only) {
        outcome.view.parts.push(OutputBlock::Line(format!("Secret (shown only once): {value}")));
        outcome.view.json = outcome.view.json.secret("Secret", value);
    }
    Ok(outcome)
}

/// A caller who may update a source but not describe it is not stopped.
async fn check_sender_takes_a_secret(name: &str, ctx: &CliContext) -> Result<(), Error> {
    let request = DescribeWebhookSourceRequest { name: name.to_owned(), ..DescribeWebhookSourceRequest::default() };
    let source = ctx.connector.connect().await?.read(request).await.ok().and_then(|it| it.webhook_source);
    match source.map(|it| it.preset()) {
        Some(WebhookPreset::Stripe | WebhookPreset::Slack | WebhookPreset::Shopify) => {
            let problem = "it is required, because this sender chooses the secret; to stop the source, pause it";
            Err(Error::Argument { flag: "--secret-file", problem: problem.to_owned() })
        }
        _ => Ok(()),
    }
}

/// Returns 32 random bytes in the form that the cluster gives a new source.
fn new_secret() -> Result<String, Error> {
    let mut random = [0; 32];
    DeviceEntropy.fill(&mut random)?;
    Ok(random.iter().fold("whsec_".to_owned(), |text, byte| format!("{text}{byte:02x}")))
}
