//! Reads `CreatePipe` and `UpdatePipe`.
//!
//! Both are read as an update, in which a setting that is absent stays as it is. A block of parameters that is given
//! sets all of its settings, so those that it lacks return to their defaults.

use bascule_api::fields::Fields;
use bascule_api::status::Refusal;
use bascule_api::v1::{CreatePipeRequest, PipeState, UpdatePipeRequest};

use super::{sources, targets};
use crate::query::{Params, invalid, missing};

pub(super) const STATES: &[&str] = &["RUNNING", "STOPPED"];

pub(super) fn create(name: String, mut params: Params) -> Result<CreatePipeRequest, Refusal> {
    let (source, tags) = (params.required("Source")?, params.structure("Tags")?.into_texts()?);
    let mut of_source = params.structure("SourceParameters")?;
    let mut settings = settings(name, params)?;
    if settings.target.is_none() {
        return Err(missing("Target"));
    }
    let mut pipe = CreatePipeRequest { source, tags, ..Default::default() };
    sources::read(&mut of_source, &mut settings, Some(&mut pipe))?;
    let mut all = Fields::of(&pipe);
    all.take(&Fields::of(&settings));
    Ok(all.message())
}

pub(super) fn update(name: String, mut params: Params) -> Result<UpdatePipeRequest, Refusal> {
    let mut of_source = params.structure("SourceParameters")?;
    let mut settings = settings(name, params)?;
    sources::read(&mut of_source, &mut settings, None).map(|()| settings)
}

/// Reads all remaining parameters.
fn settings(name: String, mut params: Params) -> Result<UpdatePipeRequest, Refusal> {
    if !params.text_or_empty("KmsKeyIdentifier")?.is_empty() {
        let problem = "is not supported: a pipe stores no records, and the cluster's own key encrypts its settings. \
                       Leave it out";
        return Err(invalid("KmsKeyIdentifier", problem));
    }
    check_log_is_off(params.structure("LogConfiguration")?)?;
    let state = |name| if name == "STOPPED" { PipeState::Stopped } else { PipeState::Running };
    let mut settings = UpdatePipeRequest {
        name,
        description: params.text("Description")?,
        desired_state: params.choice("DesiredState", STATES)?.map(|name| state(name).into()),
        role_arn: Some(params.required("RoleArn")?),
        enrichment: params.text("Enrichment")?,
        target: params.text("Target")?,
        ..Default::default()
    };
    targets::read_enrichment(params.structure("EnrichmentParameters")?, &mut settings)?;
    targets::read_target(params.structure("TargetParameters")?, &mut settings)?;
    params.finish().map(|()| settings)
}

fn check_log_is_off(mut log: Params) -> Result<(), Refusal> {
    if log.choice("Level", &["OFF", "ERROR", "INFO", "TRACE"])?.is_some_and(|level| level != "OFF") {
        let problem = "is not supported, except with the level OFF. DescribePipe's StateReason says what is wrong with \
                       a pipe";
        return Err(invalid("LogConfiguration", problem));
    }
    log.reject_items("IncludeExecutionData")?;
    log.finish()
}
