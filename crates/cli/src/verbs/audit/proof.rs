//! `bascule audit public-key`, `export-tiles`, `verify` and `acknowledge`.
//!
//! In: signed heads and records from the cluster, or an exported folder and a public key.
//! Out: a folder of tiles, or findings.
//! Never: contacts the cluster to verify, or takes the public key from the export.

use clap::Subcommand;

use bascule_api::admin::v1::{AcknowledgeAuditLossRequest, GetAuditPublicKeyRequest};
use bascule_cli_io::client::send_change;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::CommandOutput;
use bascule_cli_io::output::record::Record;

use crate::verbs::{CliContext, CliOutcome, WriteArgs};

mod export;
mod verify;

/// The subcommands for verification.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Print the public key that verifies exported logs
    PublicKey {
        /// Print the key that changes with the root key, for which removed nodes cannot sign
        #[arg(long)]
        current: bool,
    },
    /// Write the logs of all nodes to a folder, with their hashes and signatures; exits with 1 if some are incomplete
    ExportTiles(export::ExportTiles),
    /// Check the output of `export-tiles` without the cluster; exits with 1 if it was altered
    Verify(verify::Verify),
    /// Record that you have looked into a gap, missing log or anchor mismatch; this cannot be undone
    Acknowledge {
        /// The finding's LOG, and its LAST if it has one
        #[arg(value_name = "LOG[:LAST]")]
        loss: String,
        /// Why the records were lost
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        writing: WriteArgs,
    },
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if a file cannot be used or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        Verb::PublicKey { current } => {
            let client = ctx.connector.connect().await?;
            let keys = client.read(GetAuditPublicKeyRequest {}).await?;
            let key = if current { keys.current_public_key } else { keys.public_key };
            Ok(CliOutcome::done(CommandOutput::line(key.as_str(), Record::new().text("PublicKey", &key))))
        }
        Verb::ExportTiles(export) => export.run(&ctx.connector.connect().await?).await,
        Verb::Verify(verify) => verify.run(&mut ctx.inputs),
        Verb::Acknowledge { loss, reason, writing } => {
            let client = ctx.connector.connect().await?;
            let response =
                send_change!(client, writing, AcknowledgeAuditLossRequest { loss: loss.clone(), reason: reason });
            let text =
                format!("the loss `{loss}` {} acknowledged", if writing.validate_only { "would be" } else { "is" });
            Ok(CliOutcome::changed(text, Record::new().text("Loss", &loss), response.control_index))
        }
    }
}
