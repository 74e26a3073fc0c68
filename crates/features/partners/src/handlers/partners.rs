//! Partners: the accounts that the operator allows to offer event sources under a name.

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    CreatePartnerRequest, DeletePartnerRequest, DescribePartnerRequest, EventSourceState, ListPartnersRequest, Partner,
    UpdatePartnerRequest, Warning,
};
use bascule_handlers::resource_handlers;
use bascule_handlers::resources::{Draft, ResourceDefinition};
use bascule_ingress::errors;
use bascule_ingress::partner_keys::PartnerKey;
use bascule_model::cause::Cause;
use bascule_model::limits::Quotas;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_statemachine::level::resources::{PARTNER, ResourceLevels};
use bascule_view::View;

use crate::Handlers;
use crate::handlers::lookup::Registration;
use crate::limits::{OFFER_LIFETIME_LIMIT_SECONDS, PARTNER_KEYS_LIMIT_COUNT, PARTNERS_LIMIT_COUNT};

struct Partners;

impl ResourceDefinition for Partners {
    type Create = CreatePartnerRequest;
    type Shown = Partner;

    const LEVELS: ResourceLevels = PARTNER;
    const NOUN: &'static str = "partner";

    fn check(partner: &mut CreatePartnerRequest) -> Result<(), Refusal> {
        AccountId::parse(&partner.account).map_err(errors::fault)?;
        let keys = &partner.signing_keys;
        if !(1..=PARTNER_KEYS_LIMIT_COUNT).contains(&keys.len()) {
            let reason = format!("there must be 1 to {PARTNER_KEYS_LIMIT_COUNT}");
            return Err(errors::field("SigningKeys", reason, &keys.len().to_string()));
        }
        // The text is not quoted, because it may be a private key.
        if let Some(at) = keys.iter().position(|key| PartnerKey::parse(key).is_none()) {
            let reason =
                format!("key {} must be an Ed25519 public key, as PEM or `whpk_...`, or an access key id", at + 1);
            return Err(errors::field("SigningKeys", reason, "").because(Cause::PartnerKeyForm));
        }
        match partner.offer_lifetime_seconds {
            0 => partner.offer_lifetime_seconds = OFFER_LIFETIME_LIMIT_SECONDS,
            1..=OFFER_LIFETIME_LIMIT_SECONDS => {}
            more => {
                let reason = format!("the limit is {OFFER_LIFETIME_LIMIT_SECONDS} (14 days)");
                return Err(errors::field("OfferLifetimeSeconds", reason, &more.to_string()));
            }
        }
        Ok(())
    }

    /// Only warns, because one `apply` may create the account too, and a deleted key must not block a suspension.
    async fn prepare(draft: &mut Draft<'_, CreatePartnerRequest>) -> Result<(), Refusal> {
        let (iam, partner) = (&draft.view.iam, &draft.resource);
        let account = AccountId::parse(&partner.account).map_err(errors::fault)?;
        let mut missing = Vec::new();
        if iam.account(account).is_none() {
            missing.push(format!("account {account} does not exist. Create it, or correct the partner."));
        }
        for key in &partner.signing_keys {
            if let Some(PartnerKey::AccessKey(id)) = PartnerKey::parse(key)
                && iam.access_key(id).is_none_or(|(user, _)| user.account != account)
            {
                missing.push(format!("account {account} has no access key `{id}`. Remove it from the partner's keys."));
            }
        }
        draft.warnings.extend(missing.into_iter().map(|text| warning(Reason::ResourceNotFound, &partner.name, text)));
        Ok(())
    }

    fn limit(_: &Quotas) -> u32 {
        PARTNERS_LIMIT_COUNT
    }

    async fn usage_warnings(view: &View, _: AccountId, name: &str, now: Millis) -> Vec<Warning> {
        let sources = Registration::named(view, name).map(|partner| partner.sources(view, None, now));
        let active = sources.iter().flatten().filter(|source| source.state() == EventSourceState::Active).count();
        let text = format!("{active} active event sources of partner `{name}` end with it. Their buses remain.");
        (active > 0).then(|| warning(Reason::ResourceInUse, name, text)).into_iter().collect()
    }
}

fn warning(reason: Reason, partner: &str, warning_message: String) -> Warning {
    Warning {
        warning_code: reason.name().to_owned(),
        subject: partner.to_owned(),
        warning_message,
        ..Warning::default()
    }
}

resource_handlers! {
    Partners:
        CreatePartnerRequest, DescribePartnerRequest, UpdatePartnerRequest, DeletePartnerRequest, ListPartnersRequest,
}
