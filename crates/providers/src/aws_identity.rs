//! Gives a provider its credentials for AWS: from a file, or those of the node's role.

use std::path::PathBuf;
use std::sync::Arc;

use bascule_egress::aws::credentials::source::{Source, SourceKind};
use bascule_egress::aws::credentials::{Credentials, RoleCredentials};
use bascule_keyring::key_store::StoreError;
use bascule_pki::client::{Roots, outbound};

use crate::backend::logged;
use crate::config::{IdentityConfig, KmsConfig};
use crate::credentials;
use crate::env::{ProviderEnv, blocking};
use crate::https::read_bundle;

pub(crate) enum Identity {
    File { path: PathBuf, profile: String },
    Role(Arc<RoleCredentials>),
}

impl Identity {
    /// Contacts nothing.
    pub(crate) fn new(config: &KmsConfig, env: &ProviderEnv) -> Result<Self, String> {
        let kind = match config.identity.clone() {
            IdentityConfig::File { path, profile } => return Ok(Self::File { path, profile }),
            IdentityConfig::Role(kind) => kind.or(SourceKind::detect(&env.aws_variables)),
        };
        let kind = kind.ok_or(
            "it has no credentials; set `credentials_file` or `credential_source`, or start the node with the `AWS_*` \
             variables of a role",
        )?;
        let source = Source::new(kind, &env.aws_variables, &config.region).map_err(|error| error.to_string())?;
        let only = read_bundle("AWS_CA_BUNDLE", env.aws_variables.ca_bundle().as_deref())?;
        let also = read_bundle("ca_file", config.endpoint.ca_file.as_deref())?;
        let roots = match (only.as_deref(), also.as_deref()) {
            (Some(bundle), _) => Roots::Only(bundle),
            (None, Some(bundle)) => Roots::SystemAnd(bundle),
            (None, None) => Roots::System,
        };
        let tls = outbound(roots, &env.clock)
            .map_err(|error| format!("no usable CA certificate; check `AWS_CA_BUNDLE`: {error}"))?;
        Ok(Self::Role(RoleCredentials::new(source, &env.outbound(tls))))
    }

    pub(crate) async fn credentials(&self, env: &ProviderEnv) -> Result<Arc<Credentials>, StoreError> {
        match self {
            Self::Role(role) => role.get().await.map_err(|error| logged("its role has no credentials", error)),
            Self::File { path, profile } => {
                let file = path.clone();
                let text = blocking(&*env.spawn, move || credentials::read(&file)).await?;
                Credentials::of_profile(&text, profile).map(Arc::new).ok_or_else(|| {
                    let needs = "needs `aws_access_key_id` and `aws_secret_access_key`";
                    logged(
                        "its credentials are incomplete",
                        format!("`{}` {needs} under `[{profile}]`", path.display()),
                    )
                })
            }
        }
    }

    /// Makes the next call fetch new credentials.
    pub(crate) fn discard(&self, rejected: &Arc<Credentials>) {
        if let Self::Role(role) = self {
            role.discard(rejected);
        }
    }
}
