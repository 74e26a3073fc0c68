//! Checks, finishes, holds and resumes the upgrade to a higher feature level.

use bascule_api::admin::v1::{self as admin, FinishUpgradeRequest, FinishUpgradeResponse};
use bascule_api::status::Refusal;
use bascule_handlers::request_fields;
use bascule_ingress::errors;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::uid::NodeId;
use bascule_ports::cluster::Upgrade;
use bascule_statemachine::codec::control::{Kind, RaiseLevel};

use super::to_api;
use crate::Handlers;

pub(super) fn check_finish(_: &Authorized, request: FinishUpgradeRequest) -> Result<WriteOptions, Refusal> {
    request_fields::write_options(request.request_id, request.validate_only)
}

/// Returns the reason why the upgrade cannot be finished yet, if any.
fn obstacle(upgrade: &Upgrade) -> Option<String> {
    let listed = |nodes: &[NodeId]| nodes.iter().map(|node| node.0.to_string()).collect::<Vec<_>>().join(", ");
    if !upgrade.older.is_empty() {
        let nodes = listed(&upgrade.older);
        return Some(format!(
            "cannot finish the upgrade: these nodes run an older build, upgrade them first: {nodes}."
        ));
    }
    if !upgrade.silent.is_empty() {
        let nodes = listed(&upgrade.silent);
        return Some(format!(
            "cannot finish the upgrade: these nodes do not answer, start or remove them first: {nodes}."
        ));
    }
    None
}

impl Handlers {
    pub(super) async fn handle_finish_upgrade(
        &self,
        validated: Validated<WriteOptions>,
    ) -> Result<FinishUpgradeResponse, Refusal> {
        let (permit, write_options) = validated.into_parts();
        // Read the membership before the status: if a node joins in between, the placement index in the command no
        // longer matches.
        let view = self.services.view(false).await?;
        let upgrade = self.services.nodes.status().await.map_err(|error| errors::query_error(&error))?.upgrade;
        let cluster = Services::cluster(&view)?;
        if let Some(reason) = obstacle(&upgrade) {
            let name = cluster.id.to_string();
            return Err(errors::fault(Fault::invalid_state(Noun::Cluster, name, reason)));
        }
        let build = env!("CARGO_PKG_VERSION").to_owned();
        let raise = RaiseLevel { level: upgrade.next, build, placement_at: cluster.placement.0 };
        let changed = self.services.change(&permit, write_options, [0; 16], Kind::RaiseLevel(raise)).await?;
        let level = Services::cluster(&changed.view)?.level;
        Ok(FinishUpgradeResponse { level, control_index: changed.index.0 })
    }

    pub(super) async fn set_upgrade_hold(&self, held: bool) -> Result<admin::Upgrade, Refusal> {
        self.services.nodes.hold_upgrade(held).await;
        let status = self.services.nodes.status().await.map_err(|error| errors::query_error(&error))?;
        Ok(to_api::upgrade(&status.upgrade))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upgrade_finishes_only_if_every_node_supports_it() {
        let check = |older: &[u64], silent: &[u64], expected: Option<&str>| {
            let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
            let upgrade = Upgrade { older: ids(older), silent: ids(silent), ..Upgrade::default() };
            let said = obstacle(&upgrade);
            assert_eq!(said.is_some(), expected.is_some(), "{said:?}");
            assert!(said.unwrap_or_default().contains(expected.unwrap_or_default()));
        };
        check(&[], &[], None);
        check(&[2, 3], &[], Some("older build, upgrade them first: 2, 3."));
        check(&[], &[4], Some("start or remove them first: 4."));
        check(&[2], &[4], Some("upgrade them first: 2."));
    }
}
