//! `bascule user identity`: set, reserved, release.

use clap::ArgGroup;

use bascule_api::iam::v1::{ListReservedIdentitiesRequest, ReleaseIdentityRequest, SetUserIdentitiesRequest};
use bascule_cli_io::output::principal;

use crate::verbs::resource::{commands, report};

commands! {
    ctx;
    /// Replace all identities of a user
    #[command(group = ArgGroup::new("identity").required(true).args(["identities", "none"]))]
    Set {
        /// Name
        name: String,
        /// A SPIFFE id, `dns:NAME` or `uri:URI`; may be repeated, up to 5 times
        #[arg(long = "identity", value_name = "ID")]
        identities: Vec<String>,
        /// Remove all identities, so that no certificate can authenticate as this user
        #[arg(long)]
        none: bool,
    } writing SetUserIdentitiesRequest { user_name: name, identities: if none { Vec::new() } else { identities } }
    => report("identities of user", &name, "replaced");
    /// List the identities that this account's users have had, which no other account can claim
    Reserved {} reading ListReservedIdentitiesRequest {} all reserved_identities
    => principal::reserved_identities;
    /// Let any account claim a reserved identity; revoke its certificates first
    Release {
        /// A SPIFFE id, `dns:NAME` or `uri:URI`
        identity: String,
    } writing ReleaseIdentityRequest { identity } => report("identity", &identity, "released");
}
