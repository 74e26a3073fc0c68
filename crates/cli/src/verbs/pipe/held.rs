//! Looks for an event among the records that pipes fail to deliver, for `bascule event explain`.

use futures_util::{StreamExt, stream};

use bascule_api::v1::{GetPipeStatusRequest, GetPipeStatusResponse, ListPipesRequest, PipeState};
use bascule_cli_io::client::{ApiClient, list_all};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::pipe;

use crate::verbs::CliOutcome;

/// The pipes that are asked at once.
const IN_FLIGHT_COUNT: usize = 16;

/// Asks one pipe.
///
/// # Errors
/// Fails if the API call fails.
pub async fn in_one(client: &ApiClient, name: String, id: &str) -> Result<CliOutcome, Error> {
    let status = client.read(GetPipeStatusRequest { name }).await?;
    Ok(match pipe::held(id, &status) {
        Some(view) => CliOutcome::done(view),
        None => CliOutcome { exit: Exit::Negative, ..CliOutcome::done(pipe::not_held(id, &status)) },
    })
}

/// Asks the caller's pipes, and notes those that may hold the record without naming it. Failures are ignored, because
/// many callers have no rights on pipes, and older clusters have none.
pub async fn in_any(client: &ApiClient, id: &str, notes: &mut Vec<String>) -> Option<CliOutcome> {
    let all = statuses(client).await.unwrap_or_default();
    notes.extend(all.iter().filter_map(pipe::may_hold));
    all.iter().find_map(|status| pipe::held(id, status)).map(CliOutcome::done)
}

async fn statuses(client: &ApiClient) -> Result<Vec<GetPipeStatusResponse>, Error> {
    let pipes = list_all!(
        client,
        ListPipesRequest { name_prefix: String::new(), connection_arn: String::new(), allow_stale: false },
        pipes
    );
    let running = pipes.into_iter().filter(|it| it.desired_state() != PipeState::Stopped);
    let calls =
        stream::iter(running).map(|it| async move { client.read(GetPipeStatusRequest { name: it.name }).await });
    let answers: Vec<_> = calls.buffered(IN_FLIGHT_COUNT).collect().await;
    Ok(answers.into_iter().flatten().collect())
}
