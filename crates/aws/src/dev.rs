//! Credentials that only `basculed dev` accepts: its administrator key and the keys of test accounts.
//!
//! The emulator accepts made-up credentials with any signature or none, and refuses requests from web pages. Its
//! AWS port serves both plain HTTP and HTTPS, and its other listeners stay on loopback. It calls `http://` receivers on
//! loopback and in `10.0.0.0/8`, `172.16.0.0/12`, `192.168.0.0/16` and `fd80::/9`.
//!
//! In: a signature with a development key id.
//! Out: the administrator of the requested account.
//! Never: in use on a production node.

pub(crate) mod claim;
pub(crate) mod fire;
mod iam_copy;
pub(crate) mod made_up;
pub(crate) mod nodes;
pub(crate) mod recorded;
pub(crate) mod region;
pub(crate) mod regional;
pub(crate) mod reset;

use std::sync::Arc;
use std::time::Duration;

use http::header::{ACCEPT_LANGUAGE, AUTHORIZATION, ORIGIN};

use bascule_api::iam::v1::{CreateAccountRequest, DescribeAccountRequest};
use bascule_api::status::Refusal;
use bascule_ingress::signed::{SignedApi, SignedCaller, invalid_credentials};
use bascule_ingress::stack::ClientInfo;
use bascule_model::connection::Secret;
use bascule_model::name::AccountId;

use crate::dev::nodes::EmulatorNode;
use crate::limits::CALL_LIMIT_MS;
use crate::service::Request;
use crate::sigv4::Signature;

/// Where the emulator says whether it is ready, for callers that reach only its published port.
pub(crate) const HEALTH_PATH: &str = "/_bascule/health";
/// The access key id of the administrator of `basculed dev`.
pub const DEV_ACCESS_KEY_ID: &str = "BASCULEDEVELOPERKEY1";
/// The administrator role that every new account gets.
const ACCOUNT_ROLE: &str = "OrganizationAccountAccessRole";
const DEADLINE: Duration = Duration::from_millis(CALL_LIMIT_MS);

/// Enables development credentials. No configuration key sets it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DevAccess {
    /// The name of the cluster's first administrator.
    pub administrator: &'static str,
    /// The secret access key for [`DEV_ACCESS_KEY_ID`] and for all test accounts.
    pub secret: Secret,
    /// Set for the emulator, which also accepts plain HTTP, made-up credentials and the reset call.
    pub emulator: Option<EmulatorNode>,
}

impl DevAccess {
    /// Whether this is a development key. Keys from IAM and STS never are, so a deleted key does not become an administrator.
    pub(crate) fn handles(&self, key_id: &str) -> bool {
        let looks_issued =
            key_id.len() == 20 && matches!(key_id.get(..4), Some("AKIA" | "ASIA")) && !key_id.ends_with("EXAMPLE");
        key_id == DEV_ACCESS_KEY_ID || AccountId::parse(key_id).is_ok() || (self.emulator.is_some() && !looks_issued)
    }

    pub(crate) async fn authenticate(
        &self,
        api: &Arc<SignedApi>,
        client: &ClientInfo,
        signature: &Signature<'_>,
    ) -> Result<SignedCaller, Refusal> {
        if !signature.verify(self.secret.reveal()) {
            return Err(invalid_credentials());
        }
        self.administrator_of(api, client, AccountId::parse(signature.key_id).ok()).await
    }

    /// The administrator of an account, which is created on first use. `None` means the cluster's account.
    pub(crate) async fn administrator_of(
        &self,
        api: &Arc<SignedApi>,
        client: &ClientInfo,
        account: Option<AccountId>,
    ) -> Result<SignedCaller, Refusal> {
        let administrator = api.impersonate_user(client, self.administrator)?;
        let Some(account) = account.filter(|account| *account != administrator.scope().account()) else {
            return Ok(administrator);
        };
        if api.view()?.iam.account(account).is_none() {
            let create = CreateAccountRequest {
                account_id: account.to_string(),
                account_name: format!("test-{account}"),
                role_name: ACCOUNT_ROLE.to_owned(),
                ..Default::default()
            };
            if let Err(error) = administrator.call(create, DEADLINE).await {
                // A concurrent request may have created it. This read also waits until the view has it.
                let describe = DescribeAccountRequest { account_id: account.to_string(), allow_stale: false };
                administrator.call(describe, DEADLINE).await.map_err(|_| error)?;
            }
        }
        api.impersonate_role(client, account, ACCOUNT_ROLE)
    }
}

/// A page's requests have `Origin`, except for its own host, whose name its author can point at the emulator. Then they
/// still have `Accept-Language`, which SDKs do not send.
pub(crate) fn may_be_from_web_page(request: &Request) -> bool {
    let host = request.header("host").unwrap_or_default();
    let name = host.split(':').next().unwrap_or_default();
    let is_nobodys = host.starts_with('[') || !name.contains('.') || name.parse::<std::net::Ipv4Addr>().is_ok();
    request.headers.contains_key(ORIGIN) || (!is_nobodys && request.headers.contains_key(ACCEPT_LANGUAGE))
}

/// A page can make a browser send a request without `Origin`, as for an image or a redirect, but never one with `Authorization`.
pub(crate) fn may_be_unsigned_from_web_page(request: &Request) -> bool {
    let is_browser = request.header("user-agent").is_some_and(|agent| agent.starts_with("Mozilla/"))
        && request.headers.contains_key(ACCEPT_LANGUAGE);
    is_browser && !request.headers.contains_key(AUTHORIZATION)
}
