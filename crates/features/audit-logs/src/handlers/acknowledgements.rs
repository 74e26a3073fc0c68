//! Stores and reads the acknowledgements of lost audit records.

use bascule_api::admin::v1::{AcknowledgeAuditLossRequest, AcknowledgeAuditLossResponse};
use bascule_api::status::Refusal;
use bascule_audit::proof::acknowledgement::{Acknowledgement, Loss};
use bascule_audit::proof::finding::FindingKind;
use bascule_audit::proof::manifest::log_name;
use bascule_handlers::request_fields;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::uid::NodeId;
use bascule_statemachine::codec::control::{Kind, PutResource};
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::AUDIT_ACKNOWLEDGEMENT_KIND as KIND;
use bascule_view::View;

use crate::Handlers;

const REASON_LIMIT_CHARS: usize = 512;
const ACKNOWLEDGEMENTS_LIMIT_COUNT: u32 = 10_000;

/// A restore or recovery uses the numbers of nodes again, so an acknowledgement holds for one incarnation.
fn stored_name(view: &View, loss: &Loss) -> String {
    format!("{}/{}/{}", view.index.incarnation(), loss.kind.name(), loss.name)
}

/// Returns the acknowledgement of a loss, if it has one.
pub fn find(view: &View, loss: Loss) -> Option<Acknowledgement> {
    let stored = view.resource(KIND, view.cluster.as_ref()?.scope.account(), &stored_name(view, &loss))?;
    let (caller, reason) = str::from_utf8(&stored.spec).ok()?.split_once(' ')?;
    Some(Acknowledgement { loss, time_ms: stored.created.0, caller: caller.to_owned(), reason: reason.to_owned() })
}

fn check(_: &Authorized, request: AcknowledgeAuditLossRequest) -> Result<(String, String, WriteOptions), Refusal> {
    let AcknowledgeAuditLossRequest { loss, reason, request_id, validate_only } = request;
    if reason.trim().is_empty() || reason.chars().count() > REASON_LIMIT_CHARS || reason.contains(char::is_control) {
        return Err(errors::field(
            "Reason",
            format!("it must be one line of 1 to {REASON_LIMIT_CHARS} characters"),
            &reason,
        ));
    }
    Ok((loss, reason, request_fields::write_options(request_id, validate_only)?))
}

impl Handlers {
    /// Finds the loss with this name. If there are two, it prefers one that is not acknowledged yet.
    async fn reported_loss(&self, view: &View, name: &str) -> Result<Loss, Refusal> {
        let losses: Vec<Loss> = self.list_audit_logs(view).await.iter().flat_map(|(log, _)| log.losses()).collect();
        let named = losses.iter().filter(|loss| loss.name == name);
        let Some(loss) = named.min_by_key(|loss| find(view, (*loss).clone()).is_some()) else {
            let names: Vec<&str> = losses.iter().map(|loss| loss.name.as_str()).collect();
            let known = if names.is_empty() { "none".to_owned() } else { format!("{:.1000}", names.join(", ")) };
            return Err(errors::field("Loss", format!("it must be a loss that the cluster reports: {known}"), name));
        };
        // A member that is down may have the log or its copy. Acknowledging that would excuse a real loss later.
        let is_down = |node: &NodeId| {
            losses.iter().any(|loss| [false, true].map(|data| log_name(node.0, data)).contains(&loss.name))
        };
        match self.services.audit_logs.nodes().into_iter().find(is_down) {
            Some(NodeId(node)) if loss.kind == FindingKind::MissingLog => {
                let reason =
                    format!("node {node} does not answer, and may have this log: start it, or remove it first");
                Err(errors::field("Loss", reason, name))
            }
            _ => Ok(loss.clone()),
        }
    }

    async fn handle_acknowledge_audit_loss(
        &self,
        validated: Validated<(String, String, WriteOptions)>,
    ) -> Result<AcknowledgeAuditLossResponse, Refusal> {
        let (permit, (loss, reason, write_options)) = validated.into_parts();
        let view = self.services.view(false).await?;
        Services::require_feature(&view, Feature::AuditAcknowledgements)?;
        let loss = self.reported_loss(&view, &loss).await?;
        let caller = permit.resolved_caller().map_err(|_| errors::internal("an unknown caller was authorized"))?.arn();
        let put = PutResource {
            kind: KIND.to_owned(),
            name: stored_name(&view, &loss),
            spec: format!("{caller} {reason}").into(),
            create: true,
            limit: ACKNOWLEDGEMENTS_LIMIT_COUNT,
            ..PutResource::default()
        };
        let changed = self.services.change(&permit, write_options, [0; 16], Kind::PutResource(put)).await?;
        Ok(AcknowledgeAuditLossResponse { control_index: changed.index.0 })
    }
}

handlers! {
    AcknowledgeAuditLossRequest: check => handle_acknowledge_audit_loss;
}
