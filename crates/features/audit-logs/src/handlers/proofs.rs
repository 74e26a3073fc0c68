//! Signs the heads of all nodes' audit logs, and serves their records for verification.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use bascule_api::admin::v1::{
    AuditLogHead, GetAuditManifestRequest, GetAuditManifestResponse, GetAuditPublicKeyRequest,
    GetAuditPublicKeyResponse, ReadAuditLogRequest, ReadAuditLogResponse,
};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_audit::proof::acknowledgement;
use bascule_audit::proof::manifest::{Gap, ListedLog, LogState, Manifest, TreeHead, log_name};
use bascule_audit::proof::note::{self, SigningKey};
use bascule_audit::reader::{Filter, ReadError};
use bascule_audit::record::Log;
use bascule_ingress::audit_logs::EndedState;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_keyring::audit_seeds;
use bascule_model::fault::{Fault, Kind};
use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;
use bascule_view::View;

use crate::Handlers;
use crate::handlers::acknowledgements;
use crate::handlers::records::recorded_events;

const READ_LIMIT_RECORDS: u64 = 10_000;

fn check_read(_: &Authorized, request: ReadAuditLogRequest) -> Result<(Log, ReadAuditLogRequest), Refusal> {
    let log = Log::ALL.into_iter().find(|log| log.name() == request.log);
    let log = log.ok_or_else(|| errors::field("Log", "it must be `management` or `data`", &request.log))?;
    if request.end_index < request.start_index {
        return Err(errors::field("EndIndex", "it must be at least StartIndex", &request.end_index.to_string()));
    }
    Ok((log, request))
}

impl Handlers {
    /// Returns the permanent key and the current one.
    fn audit_signing_keys(&self, cluster: ClusterId) -> Result<[SigningKey; 2], Refusal> {
        let seeds = audit_seeds::derive(&self.services.root_keys, cluster);
        match seeds.each_ref().map(|seed| SigningKey::from_seed(&format!("bascule/{cluster}"), seed.expose())) {
            [Some(permanent), Some(current)] => Ok([permanent, current]),
            _ => Err(errors::internal("cannot derive the audit signing key")),
        }
    }

    async fn handle_get_audit_public_key(&self, _: Validated<()>) -> Result<GetAuditPublicKeyResponse, Refusal> {
        let keys = self.audit_signing_keys(Services::cluster(&self.services.view_store.current())?.id)?;
        let [public_key, current_public_key] = keys.map(|key| key.public.to_string());
        Ok(GetAuditPublicKeyResponse { public_key, current_public_key })
    }

    async fn handle_get_audit_manifest(&self, validated: Validated<bool>) -> Result<GetAuditManifestResponse, Refusal> {
        let (_, allow_stale) = validated.into_parts();
        // The view comes first, so that no anchor is newer than its log's head.
        let view = self.services.view(allow_stale).await?;
        let answers = self.list_audit_logs(&view).await;
        let id = Services::cluster(&view)?.id;
        let (keys, cluster) = (self.audit_signing_keys(id)?, format!("bascule/{id}/{}", view.index.incarnation()));
        let mut manifest = Manifest { cluster, time_ms: self.services.clock.wall().0, logs: Vec::new() };
        let mut logs = Vec::new();
        for (listed, head) in answers {
            if let Some(mut head) = head {
                if listed.state == LogState::Present {
                    head.checkpoint = note::sign(&manifest.checkpoint(&listed).to_string(), &keys);
                }
                logs.push(head);
            }
            manifest.logs.push(listed);
        }
        let losses = manifest.logs.iter().flat_map(ListedLog::losses);
        let acknowledged: Vec<_> = losses.filter_map(|loss| acknowledgements::find(&view, loss)).collect();
        let acknowledgements = match acknowledged.is_empty() {
            true => String::new(),
            false => note::sign(&acknowledgement::to_text(&manifest, &acknowledged), &keys),
        };
        Ok(GetAuditManifestResponse { manifest: note::sign(&manifest.to_string(), &keys), logs, acknowledgements })
    }

    /// Asks for the heads of the logs of all present and former nodes.
    pub(super) async fn list_audit_logs(&self, view: &View) -> Vec<(ListedLog, Option<AuditLogHead>)> {
        let members = self.services.audit_logs.nodes().into_iter();
        let mut all: BTreeMap<_, _> = members.flat_map(|node| Log::ALL.map(|log| ((node, log), None))).collect();
        all.extend(self.services.audit_logs.ended().await.iter().map(|it| ((it.node, it.log), Some(it.state))));
        let mut asked = Vec::new();
        for ((node, log), ended) in all {
            asked.push(self.list_audit_log(view, node, log, ended));
        }
        join_all(asked).await
    }

    async fn list_audit_log(
        &self,
        view: &View,
        node: NodeId,
        log: Log,
        ended: Option<EndedState>,
    ) -> (ListedLog, Option<AuditLogHead>) {
        let mut listed = ListedLog { name: log_name(node.0, log == Log::Data), ..ListedLog::default() };
        let mut problem = String::new();
        if let Some(anchor) = view.audit_anchor(node, log == Log::Data)
            && let Some(head) = &anchor.head
        {
            listed.anchor = TreeHead { size: head.size, root: head.root[..].try_into().unwrap_or_default() };
            listed.mismatch_size = anchor.mismatch_size;
        }
        if ended == Some(EndedState::Expired) {
            (listed.state, listed.first, listed.head) = (LogState::Removed, listed.anchor.size, listed.anchor);
        } else {
            match self.services.audit_logs.head(node, log).await {
                Ok(head) => {
                    (listed.first, listed.head) = (head.first, TreeHead { size: head.size, root: head.root });
                    // The log may have ended since `view` was taken.
                    let anchor = self.services.view_store.current().audit_anchor(node, log == Log::Data).cloned();
                    let lacks_end = ended.is_some() && !anchor.is_some_and(|anchor| anchor.proves_end(head.size));
                    listed.gaps = head.gaps.into_iter().map(Gap::Before).chain(lacks_end.then_some(Gap::End)).collect();
                }
                Err(error) => (listed.state, problem) = (LogState::Unavailable, error.to_string()),
            }
        }
        let (log, first_index, size) = (log.name().to_owned(), listed.first, listed.head.size);
        let (checkpoint, has_gaps) = (String::new(), !listed.gaps.is_empty());
        // An export does not fail for a log that can never be read again. The manifest names it.
        let is_read = listed.state == LogState::Present || matches!(ended, None | Some(EndedState::Kept));
        (
            listed,
            is_read.then_some(AuditLogHead { node_id: node.0, log, first_index, size, checkpoint, problem, has_gaps }),
        )
    }

    async fn handle_read_audit_log(
        &self,
        validated: Validated<(Log, ReadAuditLogRequest)>,
    ) -> Result<ReadAuditLogResponse, Refusal> {
        let (permit, (log, request)) = validated.into_parts();
        let (logs, node) = (&self.services.audit_logs, NodeId(request.node_id));
        if !logs.nodes().contains(&node) && !logs.ended().await.iter().any(|ended| ended.node == node) {
            return Err(errors::fault(Fault::not_found(Kind::Node, request.node_id.to_string())));
        }
        let read = self.read_audit_range(log, &request).await;
        if let Ok(response) = &read {
            recorded_events::check(&permit, &response.records)?;
        }
        read.or_else(|error| match error {
            ReadError::Expired { first: next_index } | ReadError::Damaged { next: next_index, .. } => {
                Ok(ReadAuditLogResponse { next_index, problem: error.to_string(), ..ReadAuditLogResponse::default() })
            }
            ReadError::PastEnd { .. } => {
                Err(errors::field("EndIndex", error.to_string(), &request.end_index.to_string()))
            }
            ReadError::Unavailable(_) => {
                Err(Refusal::new(Reason::AuditUnavailable, format!("node {}: {error}", request.node_id)))
            }
        })
    }

    async fn read_audit_range(
        &self,
        log: Log,
        request: &ReadAuditLogRequest,
    ) -> Result<ReadAuditLogResponse, ReadError> {
        let (logs, node, start) = (&self.services.audit_logs, NodeId(request.node_id), request.start_index);
        let size = logs.head(node, log).await?.size;
        if request.end_index > size {
            return Err(ReadError::PastEnd { size });
        }
        let mut response = ReadAuditLogResponse { next_index: start, ..ReadAuditLogResponse::default() };
        if request.include_tree {
            response.tree = logs.tree_at(node, log, start).await?.to_bytes();
        }
        let limit = (request.end_index - start).min(READ_LIMIT_RECORDS) as usize;
        if limit > 0 {
            let records = logs.read(node, log, Filter::default(), start, limit).await?.records;
            response.next_index += records.len() as u64;
            response.records =
                records.iter().map(|record| String::from_utf8_lossy(&record.json).into_owned()).collect();
        }
        Ok(response)
    }
}

handlers! {
    GetAuditPublicKeyRequest: |_, _| Ok(()) => handle_get_audit_public_key;
    GetAuditManifestRequest: |_, request| Ok(request.allow_stale) => handle_get_audit_manifest;
    ReadAuditLogRequest: check_read => handle_read_audit_log;
}
