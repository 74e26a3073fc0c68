//! `bascule policy lint`: validates a policy document offline and reports where it is invalid.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::inputs::Inputs;
use bascule_cli_io::inputs::argument;
use bascule_cli_io::output::{policy, policy_warning};
use bascule_policy::lint::findings;
use bascule_policy::{DocumentKind, Policy};

use crate::verbs::CliOutcome;

/// The text shown after the help.
pub const AFTER_HELP: &str = "Warnings flag parts that can never apply: unknown actions, ARNs that match no possible resource, and \
     condition keys that no request has. The cluster still accepts such a policy.\n\nExit codes: 0 the policy is \
     valid; 1 there are warnings and --strict is set; 2 the policy is invalid or the file cannot be read. This \
     offline check does not cover raised quotas, the shared size limit of inline policies, or whether the named \
     resources exist.";

/// The kind of policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PolicyKindArg {
    /// An identity policy of a user or role.
    Identity,
    /// The resource policy of a bus or queue.
    Resource,
    /// A role's trust policy, which says who may assume the role.
    Trust,
    /// A service control policy, which limits an account's principals.
    Scp,
    /// A resource control policy, which limits access to an account's resources.
    Rcp,
    /// The permissions boundary of a user or role.
    Boundary,
    /// A session policy.
    Session,
}

impl PolicyKindArg {
    /// Returns the kind of document.
    pub const fn kind(self) -> DocumentKind {
        match self {
            Self::Identity => DocumentKind::Identity,
            Self::Resource => DocumentKind::Resource,
            Self::Trust => DocumentKind::Trust,
            Self::Scp => DocumentKind::Scp,
            Self::Rcp => DocumentKind::Rcp,
            Self::Boundary => DocumentKind::Boundary,
            Self::Session => DocumentKind::Session,
        }
    }
}

/// The document to check.
#[derive(Debug, Args)]
pub struct Lint {
    /// The document: JSON, a file, or `-` for stdin
    file: PathBuf,
    /// Kind of policy
    #[arg(long, value_name = "KIND", default_value = "identity")]
    kind: PolicyKindArg,
    /// Exit with 1 if there are warnings; notes do not count
    #[arg(long)]
    strict: bool,
}

/// Checks a document.
///
/// # Errors
/// Fails if the file cannot be read. An invalid policy is reported in the outcome instead.
pub fn lint(lint: &Lint, inputs: &mut Inputs) -> Result<CliOutcome, Error> {
    let text = inputs.policy("FILE", &lint.file)?;
    let kind = lint.kind.kind();
    let name = argument::name(&lint.file).to_string_lossy();
    Ok(match Policy::parse(kind, &name, &text) {
        Ok(policy) => {
            let warnings: Vec<_> = findings(&text, None).into_iter().map(policy_warning::from_finding).collect();
            let exit = match lint.strict && !warnings.iter().all(policy_warning::is_note) {
                true => Exit::Negative,
                false => Exit::Done,
            };
            CliOutcome { exit, ..CliOutcome::done(policy::valid(&name, kind, policy.statements().len(), &warnings)) }
        }
        Err(why) => CliOutcome { exit: Exit::Usage, ..CliOutcome::done(policy::invalid(&name, kind, &text, &why)) },
    })
}
