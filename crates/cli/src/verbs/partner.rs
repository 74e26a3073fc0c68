//! `bascule partner`: the operator registers, changes and removes the accounts that may offer event sources.

use bascule_api::v1::{CreatePartnerRequest, UpdatePartnerRequest};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::{Inputs, time};
use bascule_plan::catalog;

use crate::verbs::resource::commands;
use crate::verbs::resource::flags::{document, free_text, pairs};

commands! {
    kind: catalog::PARTNER,
    command: "partner",
    name: "The NAME in `aws.partner/NAME/...`, 1 to 64 characters from `.-_A-Za-z0-9`",
    required: {
        /// Account that acts as the partner
        #[arg(long, value_name = "ACCOUNT|ID")]
        account: String => account,
        /// Ed25519 public key as a file or `whpk_...`, or the id of one of the account's access keys; may be repeated,
        /// and replaces earlier keys
        #[arg(long = "signing-key", value_name = "KEY")]
        signing_keys: Vec<String> => signing_keys = keys("--signing-key"),
    },
    optional: {
        /// Keep it from offering sources and putting events; `--suspended=false` ends that
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        suspended: bool => suspended,
        /// How long a new source can stay pending, such as `36h`; the default and the limit are 14 days
        #[arg(long, value_name = "DURATION", value_parser = time::period)]
        offer_lifetime: u32 => offer_lifetime_seconds,
    },
    create: CreatePartnerRequest {
        /// Tag; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String> => tags = pairs("--tag"),
    },
    #[command(about = "List the cluster's partners")]
    list,
    describe,
    update: UpdatePartnerRequest {},
    delete,
    columns: [("NAME", "Name"), ("ACCOUNT", "Account"), ("SUSPENDED", "Suspended")],
    wide: [("DESCRIPTION", "Description"), ("CREATED", "CreationTime"), ("ARN", "Arn")],
}

/// Refuses a private key here, so that it is not sent.
fn keys(flag: &'static str, arguments: Vec<String>, inputs: &mut Inputs) -> Result<Vec<String>, Error> {
    // The id of an access key stays an id, even if a file is named after it.
    let read =
        |it: String| if it.contains(['.', '/']) { document(flag, it, inputs) } else { free_text(flag, it, inputs) };
    let keys = arguments.into_iter().map(read).collect::<Result<Vec<_>, _>>()?;
    if keys.iter().any(|key| key.contains("PRIVATE KEY") || key.starts_with("whsk_")) {
        let problem = "this is a private key; give its public key, which `openssl pkey -pubout` prints".to_owned();
        return Err(Error::Argument { flag, problem });
    }
    Ok(keys)
}
