//! Handles ImportFindings, which puts the findings of other products on the caller's default bus.

use futures_util::future::join_all;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{ImportFindingsRequest, ImportFindingsResponse, ImportedFinding};
use bascule_events::entries::origin_of;
use bascule_handlers::request_fields;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::id;
use bascule_model::name::BusName;
use bascule_routing::error::EntryError;
use bascule_routing::put::Transferred;
use bascule_statemachine::codec::shard::Origin;
use bascule_statemachine::level::Feature;
use bascule_statemachine::limits::TOKEN_LIMIT_MS;
use bascule_view::View;

use crate::Handlers;
use crate::finding::{Finding, import};

/// Each finding is a Raft entry of its own.
const CALL_LIMIT_FINDINGS: usize = 10;

fn check(_: &Authorized, request: ImportFindingsRequest) -> Result<ImportFindingsRequest, Refusal> {
    let count = request.findings.len();
    if !(1..=CALL_LIMIT_FINDINGS).contains(&count) {
        return Err(errors::field("Findings", format!("there must be 1 to {CALL_LIMIT_FINDINGS}"), &count.to_string()));
    }
    request_fields::request_id(request.request_id.clone())?;
    Ok(request)
}

impl Handlers {
    async fn import_findings(
        &self,
        validated: Validated<ImportFindingsRequest>,
    ) -> Result<ImportFindingsResponse, Refusal> {
        let (permit, request) = validated.into_parts();
        // A rule that was just stored through another node must get the findings.
        let view = self.services.view(false).await?;
        Services::require_feature(&view, Feature::Findings)?;
        let origin = origin_of(&permit)?;
        let mut imports = Vec::new();
        for text in &request.findings {
            imports.push(Box::pin(self.import_finding(&permit, &view, &origin, text, request.validate_only)));
        }
        let failed = |refusal: Refusal| ImportedFinding {
            error_code: refusal.reason.name().to_owned(),
            error_message: refusal.message,
            ..ImportedFinding::default()
        };
        let entries: Vec<_> = join_all(imports).await.into_iter().map(|it| it.unwrap_or_else(failed)).collect();
        let failed_entry_count = entries.iter().filter(|it| !it.error_code.is_empty()).count() as u32;
        Ok(ImportFindingsResponse { failed_entry_count, entries, control_index: view.index.0 })
    }

    async fn import_finding(
        &self,
        permit: &Authorized,
        view: &View,
        origin: &Origin,
        text: &str,
        validate_only: bool,
    ) -> Result<ImportedFinding, Refusal> {
        let (finding, time) = import::parse(text).map_err(|why| Refusal::new(Reason::EntryInvalid, why))?;
        let (account, content) = (permit.account(), finding.original.to_string());
        // The whole content counts, so that an update of a finding is new, and one importer cannot suppress another's.
        let name = id::hash("imported finding", &[&account.number().to_be_bytes(), content.as_bytes()]);
        let entry = Finding { imported_by: origin.name.clone(), ..finding }.to_entry(time);
        let missing = || errors::write_error(&EntryError::NoBus(BusName::DEFAULT.to_owned()));
        let bus = permit.to_put(
            view,
            view.bus(account, BusName::DEFAULT).ok_or_else(missing)?.uid,
            Some(&(&entry).into()),
        )?;
        if validate_only {
            return Ok(ImportedFinding::default());
        }
        self.stack.check_bus_rate(permit.entry_arn(0), 1)?;
        self.stack.check_account_rate(permit.caller_account(), 1)?;
        let stored = self.services.put.put_once(view, bus, origin, &entry, name, TOKEN_LIMIT_MS).await;
        let (id, outcome) = stored.map_err(|error| errors::write_error(&error))?;
        let is_repeat = outcome == Transferred::Repeated;
        Ok(ImportedFinding { event_id: id.to_string(), is_repeat, ..ImportedFinding::default() })
    }
}

handlers! {
    ImportFindingsRequest: check => import_findings;
}
