//! Lists and releases the certificate identities that are reserved for an account, and keeps it from claiming others.

use bascule_api::iam::v1::{
    ListReservedIdentitiesRequest, ListReservedIdentitiesResponse, ReleaseIdentityRequest, ReleaseIdentityResponse,
    ReservedIdentity,
};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_handlers::page::Page;
use bascule_handlers::request_fields;
use bascule_ingress::limits::PAGE_LIMIT_ITEMS;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::identity::Identity;
use bascule_statemachine::codec::control::{ByName, Kind};
use bascule_statemachine::codec::control::{CreateUser, SetIdentities};
use bascule_statemachine::control::identity::{RESERVED_KIND, canonical};
use bascule_view::View;

use crate::Handlers;
use crate::handlers::IamChange;

/// A token holds an identity.
const TOKEN_LIMIT_CHARS: usize = 4_096;

fn check_list(permit: &Authorized, request: ListReservedIdentitiesRequest) -> Result<(Page, bool), Refusal> {
    let limits = (PAGE_LIMIT_ITEMS, TOKEN_LIMIT_CHARS);
    Ok((Page::check_within(permit, request.page_size, request.page_token, &[], limits)?, request.allow_stale))
}

fn check_release(_: &Authorized, request: ReleaseIdentityRequest) -> Result<IamChange, Refusal> {
    let name = Identity::parse(&request.identity).map_err(errors::fault)?.to_string();
    let kind = Kind::ReleaseIdentity(ByName { name: name.clone() });
    Ok(IamChange::new(name, kind, request_fields::write_options(request.request_id, request.validate_only)?))
}

/// Refuses an identity that an isolated account has no claim to, without telling whether it is in use.
pub(super) fn check_claims(view: &View, permit: &Authorized, kind: &Kind) -> Result<(), Refusal> {
    let (Kind::CreateUser(CreateUser { identities, .. }) | Kind::SetIdentities(SetIdentities { identities, .. })) =
        kind
    else {
        return Ok(());
    };
    let (account, origin) =
        (permit.account(), permit.principal().session().and_then(|it| it.origin_account(&view.iam)));
    if !view.isolates(account) || origin.is_some_and(|origin| !view.isolates(origin)) {
        return Ok(());
    }
    let is_own = |text: &String| {
        let user = Identity::parse(text).ok().and_then(|identity| view.iam.user_of(&identity));
        user.is_some_and(|user| user.account == account)
            || view.resource(RESERVED_KIND, account, text).is_some()
            || names_only(text, &account.to_string())
    };
    let Some(other) = identities.iter().map(canonical).find(|text| !is_own(text)) else { return Ok(()) };
    let message = format!(
        "the cluster isolates accounts, and the identity `{other}` does not name account {account}. Use a certificate \
         with that id in its name, such as `account/{account}/NAME`, or ask the management account to create the user"
    );
    Err(Refusal::new(Reason::AccessDenied, message))
}

/// Whether the identity has the account's id in it, and no other.
fn names_only(identity: &str, account: &str) -> bool {
    // The last part of a cluster's id in a SPIFFE ID can be twelve digits.
    let name = identity.strip_prefix("spiffe://").and_then(|it| it.split_once('/')).map_or(identity, |(_, path)| path);
    let mut ids = name.split(|it: char| !it.is_ascii_digit()).filter(|digits| digits.len() == account.len()).peekable();
    ids.peek().is_some() && ids.all(|id| id == account)
}

impl Handlers {
    async fn handle_list_reserved(
        &self,
        validated: Validated<(Page, bool)>,
    ) -> Result<ListReservedIdentitiesResponse, Refusal> {
        let (permit, (page, allow_stale)) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let all = view.resources(RESERVED_KIND, permit.account()).map(|it| (it.name.as_str(), it));
        let (listed, next_page_token) = page.take(&self.services.handles, all)?;
        let shown = listed
            .into_iter()
            .map(|it| ReservedIdentity { identity: it.name.clone(), creation_time: Some(timestamp(it.created)) });
        Ok(ListReservedIdentitiesResponse { reserved_identities: shown.collect(), next_page_token })
    }

    async fn handle_release_identity(
        &self,
        validated: Validated<IamChange>,
    ) -> Result<ReleaseIdentityResponse, Refusal> {
        Ok(ReleaseIdentityResponse { control_index: self.apply_iam_change(validated).await?.index() })
    }
}

handlers! {
    ListReservedIdentitiesRequest: check_list => handle_list_reserved;
    ReleaseIdentityRequest: check_release => handle_release_identity;
}
