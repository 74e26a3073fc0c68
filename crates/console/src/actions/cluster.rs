//! Drains and resumes nodes, and pauses and resumes the links between regions.

use bascule_api::admin::v1::{DrainNodeRequest, ResumeNodeRequest};
use bascule_api::status::Refusal;
use bascule_api::v1::{
    PauseRegionAcceptanceRequest, PauseRegionLinkRequest, ResumeRegionAcceptanceRequest, ResumeRegionLinkRequest,
};

use crate::actions::{Change, outcome};
use crate::html::format;
use crate::params::invalid;
use crate::visit::Visit;

const CLUSTER_PAGE: &str = "/cluster";

fn node_id(visit: &Visit<'_>) -> Result<u64, Refusal> {
    let text = visit.param("node");
    text.parse().map_err(|_| invalid(format!("The node `{text:.20}` is not a number.")))
}

pub(super) async fn drain_node(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let node_id = node_id(visit)?;
    let result = visit.call(DrainNodeRequest { node_id, validate_only, ..Default::default() }).await;
    let consequence = "It hands its leaderships over. Stop it only when `bascule node can-stop` allows that.";
    let result = result.map(|_| outcome(validate_only, "The node", "marked as draining", consequence));
    Ok(Change::new(
        format!("Drain node {node_id}"),
        format!("bascule cluster drain {node_id}"),
        result,
        CLUSTER_PAGE.to_owned(),
    ))
}

pub(super) async fn resume_node(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let node_id = node_id(visit)?;
    let result = visit.call(ResumeNodeRequest { node_id, validate_only, ..Default::default() }).await;
    let result = result.map(|_| outcome(validate_only, "The node", "resumed", "It may then lead groups again."));
    Ok(Change::new(
        format!("Resume node {node_id}"),
        format!("bascule cluster resume {node_id}"),
        result,
        CLUSTER_PAGE.to_owned(),
    ))
}

pub(super) async fn set_link_paused(
    visit: &Visit<'_>,
    is_paused: bool,
    validate_only: bool,
) -> Result<Change, Refusal> {
    let (region, is_incoming) = (visit.param("region"), visit.param("direction") == "incoming");
    let (name, request_id) = (region.clone(), String::new());
    let result = match (is_incoming, is_paused) {
        (false, true) => visit.call(PauseRegionLinkRequest { name, request_id, validate_only }).await.map(drop),
        (false, false) => visit.call(ResumeRegionLinkRequest { name, request_id, validate_only }).await.map(drop),
        (true, true) => visit.call(PauseRegionAcceptanceRequest { name, request_id, validate_only }).await.map(drop),
        (true, false) => visit.call(ResumeRegionAcceptanceRequest { name, request_id, validate_only }).await.map(drop),
    };
    let (verb, done) = if is_paused { ("Pause", "paused") } else { ("Resume", "resumed") };
    let (direction, flag) = if is_incoming { ("from", "--incoming") } else { ("to", "--outgoing") };
    let consequence = if is_paused { "Events wait in the sending region, up to the link's maximum age." } else { "" };
    let result = result.map(|()| outcome(validate_only, "The link", done, consequence));
    let command = format::command(&format!("region link {} {flag}", verb.to_lowercase()), &[&region], &[]);
    Ok(Change::new(format!("{verb} the link {direction} `{region}`"), command, result, CLUSTER_PAGE.to_owned()))
}
