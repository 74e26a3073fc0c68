//! Starts and stops pipes.

use bascule_api::status::Refusal;
use bascule_api::v1::{StartPipeRequest, StopPipeRequest};

use crate::actions::{Change, outcome};
use crate::html::{format, links};
use crate::visit::Visit;

pub(super) async fn start(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let request = StartPipeRequest { name: visit.param("name"), validate_only, ..Default::default() };
    let consequence = "It reads the records that wait in its source.";
    let result = visit.call(request).await.map(|_| outcome(validate_only, "The pipe", "started", consequence));
    Ok(change(visit, "Start", result))
}

pub(super) async fn stop(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let request = StopPipeRequest { name: visit.param("name"), validate_only, ..Default::default() };
    let consequence = "Records wait in its source, for as long as the source keeps them.";
    let result = visit.call(request).await.map(|_| outcome(validate_only, "The pipe", "stopped", consequence));
    Ok(change(visit, "Stop", result))
}

fn change(visit: &Visit<'_>, verb: &str, result: Result<String, Refusal>) -> Change {
    let name = visit.param("name");
    let command = format::command(&format!("pipe {}", verb.to_lowercase()), &[&name], &[]);
    Change::new(format!("{verb} pipe `{name}`"), command, result, links::named("/pipe", &name))
}
