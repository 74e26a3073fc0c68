//! Lists the certificates on record, and manages what a node's removal means for them.

use bytes::Bytes;

use bascule_api::admin::v1::{
    CertificateState, CloseFirstUseWindowRequest, CloseFirstUseWindowResponse, ExposedKeys, IssuedCertificate,
    ListIssuedCertificatesRequest, ListIssuedCertificatesResponse, PostponeRetirementRequest,
    PostponeRetirementResponse,
};
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_handlers::page::Page;
use bascule_handlers::request_fields;
use bascule_ingress::key_status::KeySummary;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::fault::Fault;
use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use bascule_pki::revoked::hex;
use bascule_statemachine::codec::control::Kind;
use bascule_statemachine::codec::control::issued::{
    ChangeIssued, CloseFirstUse, CredentialKind, IssuedAction, IssuedCredential, Postponement,
};
use bascule_statemachine::control::limits::ISSUED_TEXT_LIMIT_CHARS;
use bascule_statemachine::level::Feature;
use bascule_view::View;

use crate::Handlers;

fn check_list(permit: &Authorized, request: ListIssuedCertificatesRequest) -> Result<(Page, bool), Refusal> {
    Ok((Page::check(permit, request.page_size, request.page_token, &[])?, request.allow_stale))
}

fn check_close(_: &Authorized, request: CloseFirstUseWindowRequest) -> Result<WriteOptions, Refusal> {
    request_fields::write_options(request.request_id, request.validate_only)
}

fn check_postpone(_: &Authorized, request: PostponeRetirementRequest) -> Result<(Postponement, WriteOptions), Refusal> {
    let PostponeRetirementRequest { days, reason, request_id, validate_only } = request;
    if reason.trim().is_empty() {
        return Err(errors::field("Reason", "it must say why the exposed keys are still needed", &reason));
    }
    Fault::check_max_chars("Reason", &reason, ISSUED_TEXT_LIMIT_CHARS).map_err(errors::fault)?;
    Ok((Postponement { days, reason }, request_fields::write_options(request_id, validate_only)?))
}

const fn change(action: IssuedAction) -> Kind {
    Kind::ChangeIssued(ChangeIssued { action: Some(action) })
}

fn state_of(view: &View, keys: &KeySummary, certificate: &IssuedCredential) -> CertificateState {
    if view.revocations.get(&certificate.serial).is_some() {
        CertificateState::Revoked
    } else if keys.authorities.iter().all(|authority| authority.subject != certificate.issuer) {
        CertificateState::Retired
    } else if view.is_withdrawn(certificate) {
        CertificateState::Withdrawn
    } else if view.is_held_by_removed_node(certificate) {
        CertificateState::Exposed
    } else {
        CertificateState::Valid
    }
}

fn to_api(view: &View, keys: &KeySummary, certificate: &IssuedCredential) -> IssuedCertificate {
    IssuedCertificate {
        serial_number: hex(&certificate.serial),
        identity: certificate.identity.clone(),
        // The API numbers the kinds as the control group does.
        kind: certificate.kind,
        state: state_of(view, keys, certificate).into(),
        fingerprint: hex(&certificate.digest),
        issuer: certificate.issuer.clone(),
        expiration_time: Some(timestamp(Millis(certificate.expires_ms / 1_000 * 1_000))),
        record_time: Some(timestamp(Millis(certificate.recorded_ms))),
        node_id: certificate.node,
    }
}

fn unhex(text: &str) -> Bytes {
    (0..text.len() / 2).filter_map(|at| u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok()).collect()
}

/// When the keys that a removed node has are retired.
pub(super) fn deadline(view: &View) -> Option<Millis> {
    view.issued.state.exposure.as_ref().map(|exposure| Millis(exposure.deadline_ms))
}

pub(super) fn exposed_keys(view: &View, keys: &KeySummary) -> Option<ExposedKeys> {
    let exposure = view.issued.state.exposure.as_ref()?;
    let exposed = view.kept_certificates().filter(|it| state_of(view, keys, it) == CertificateState::Exposed);
    Some(ExposedKeys {
        exposure_time: Some(timestamp(Millis(exposure.since_ms))),
        retirement_time: Some(timestamp(Millis(exposure.deadline_ms))),
        postponement_reason: exposure.postponed_because.clone(),
        exposed_certificates: exposed.map(|it| hex(&it.serial)).collect(),
    })
}

/// Returns the caller's certificate if `node` has its key. The removal spares it, or it would lock its caller out.
pub(super) fn kept_certificate<'a>(view: &'a View, permit: &Authorized, node: NodeId) -> Option<&'a IssuedCredential> {
    view.issued.certificate(&permit.certificate_fingerprint()?).filter(|it| it.holder == node.0)
}

/// Says which clients a removal would lock out, or leave exposed.
pub(super) fn removal_warnings(view: &View, keys: &KeySummary, permit: &Authorized, node: NodeId) -> Vec<String> {
    let kept = kept_certificate(view, permit, node);
    let of_operator = |it: &&IssuedCredential| {
        it.holder == node.0
            && it.kind() == CredentialKind::Operator
            && state_of(view, keys, it) == CertificateState::Valid
    };
    let warning = |certificate: &IssuedCredential| {
        let (id, serial) = (node.0, hex(&certificate.serial));
        let revoke = format!(", and run `bascule certificate revoke {serial}`");
        let (effect, last_step) = match kept.filter(|kept| view.is_kept_with(kept, certificate)) {
            Some(kept) if kept == certificate => ("You are using it, so it stays valid", revoke),
            Some(_) => ("It replaces the one that you are using, so it stays valid", revoke),
            None => ("The removal ends it", String::new()),
        };
        format!(
            "node {id} has the key of the operator certificate {serial}. {effect}: get another with `basculed issue \
             --operator` on a node that stays{last_step}"
        )
    };
    let mut warnings: Vec<String> = view.issued.certificates(Bytes::new()).filter(of_operator).map(warning).collect();
    if view.issued.state.first_use_before_ms != 0 {
        warnings.push(
            "the removal ends each certificate from before the upgrade that no client has presented since: check that \
             `bascule certificate issued` lists all your clients (docs/operate/rotation.md)"
                .to_owned(),
        );
    }
    warnings
}

impl Handlers {
    async fn handle_list_issued(
        &self,
        validated: Validated<(Page, bool)>,
    ) -> Result<ListIssuedCertificatesResponse, Refusal> {
        let (_, (page, allow_stale)) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        // An empty list would say that nothing was issued.
        Services::require_feature(&view, Feature::IssuedCredentials)?;
        let (keys, now) = (self.services.key_status.summary(), self.services.clock.wall());
        // The range begins with the last row of the previous page.
        let rows = view.issued.certificates(unhex(&page.after(&self.services.handles)?));
        let rows = rows.filter(|row| row.expires_ms >= now.0).take(page.size() + 2);
        let rows: Vec<_> = rows.map(|row| (hex(&row.digest), row)).collect();
        let named = rows.iter().map(|(fingerprint, row)| (fingerprint.as_str(), *row));
        let (rows, next_page_token) = page.take(&self.services.handles, named)?;
        let issued_certificates = rows.into_iter().map(|row| to_api(&view, &keys, row)).collect();
        Ok(ListIssuedCertificatesResponse { issued_certificates, next_page_token })
    }

    async fn handle_close_window(
        &self,
        validated: Validated<WriteOptions>,
    ) -> Result<CloseFirstUseWindowResponse, Refusal> {
        let (permit, write_options) = validated.into_parts();
        let kind = change(IssuedAction::CloseFirstUse(CloseFirstUse {}));
        let changed = self.services.change(&permit, write_options, [0; 16], kind).await?;
        Ok(CloseFirstUseWindowResponse { control_index: changed.index.0 })
    }

    async fn handle_postpone(
        &self,
        validated: Validated<(Postponement, WriteOptions)>,
    ) -> Result<PostponeRetirementResponse, Refusal> {
        let (permit, (postponement, write_options)) = validated.into_parts();
        let is_dry_run = write_options.validate_only;
        let changed =
            self.services.change(&permit, write_options, [0; 16], change(IssuedAction::Postpone(postponement))).await?;
        let retirement_time = deadline(&changed.view).filter(|_| !is_dry_run).map(timestamp);
        Ok(PostponeRetirementResponse { retirement_time, control_index: changed.index.0 })
    }
}

handlers! {
    ListIssuedCertificatesRequest: check_list => handle_list_issued;
    CloseFirstUseWindowRequest: check_close => handle_close_window;
    PostponeRetirementRequest: check_postpone => handle_postpone;
}
