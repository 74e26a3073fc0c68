//! Pipes. `apply` writes them after rules and targets, because a bus without a rule would drop their records.

use bascule_api::fields::Fields;
use bascule_api::v1::{self, PipeStartingPosition, PipeState};
use bascule_cli_io::client::operation::Operations;
use bascule_cli_io::inputs::Problem;
use bascule_cli_io::inputs::yaml::Node;
use bascule_model::arn::Scope;
use bascule_model::id;
use bascule_model::limits::RETRY_ATTEMPTS_LIMIT_ATTEMPTS;
use bascule_model::outbox::OutboxTable;

use crate::parse::check_pattern;
use crate::resource_type::ResourceType;

/// The key of a pipe's filters.
pub const FILTER_CRITERIA: &str = "FilterCriteria";
/// What a pipe does with the queue that it reads.
pub const QUEUE_ACTIONS: [&str; 4] =
    ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes", "sqs:ChangeMessageVisibility"];
const NAME_LIMIT_CHARS: usize = 64;

/// Pipes.
pub static PIPE: ResourceType = ResourceType {
    required: &["source", "target", "role_arn"],
    check,
    normalize,
    adjust_update,
    ..ResourceType::new(
        "pipe",
        "pipes",
        "pipe",
        Operations::of::<
            v1::CreatePipeRequest,
            v1::DescribePipeRequest,
            v1::UpdatePipeRequest,
            v1::DeletePipeRequest,
            v1::ListPipesRequest,
        >(),
    )
};

/// The name of a resource that is made for the pipe with this name.
pub fn own_name(pipe: &str) -> String {
    shortened(format!("pipe-{pipe}"))
}

/// Replaces the end of a name that is too long with a hash, so that different names stay different.
pub fn shortened(name: String) -> String {
    let hash = u128::from_be_bytes(id::hash("pipe name", &[name.as_bytes()])) >> 96;
    if name.len() <= NAME_LIMIT_CHARS { name } else { format!("{name:.55}-{hash:08x}") }
}

fn check(pipe: &Node) -> Result<(), Problem> {
    if let Some(source) = pipe.get("Source")
        && source.read::<String>()?.contains(['@', '?', '='])
    {
        return Err(Problem::new(source.line, "`Source` must have no login and no parameters")
            .with_hint("put the login and the TLS settings in a connection"));
    }
    if let Some(retries) = pipe.get("MaximumRetryAttempts").filter(|_| pipe.get("DeadLetterQueueArn").is_none()) {
        return Err(Problem::new(retries.line, "`MaximumRetryAttempts` needs `DeadLetterQueueArn`")
            .with_hint("without that queue, a pipe retries a record until it succeeds"));
    }
    let filters = pipe.get(FILTER_CRITERIA).map(|it| it.items("Filters")).unwrap_or_default();
    filters.iter().filter_map(|filter| filter.get("Pattern")).try_for_each(check_pattern)
}

/// A setting that cannot be changed must not differ only in how its default is written.
fn normalize(mut settings: Fields, _: Option<&Scope>) -> Fields {
    settings.clear_equal(&Fields::of(&v1::CreatePipeRequest {
        desired_state: PipeState::Running.into(),
        starting_position: PipeStartingPosition::TrimHorizon.into(),
        virtual_host: "/".to_owned(),
        table: OutboxTable::DEFAULT.to_owned(),
        filter_criteria: Some(v1::PipeFilterCriteria::default()),
        event_resources: Some(v1::PipeResources::default()),
        http_parameters: Some(v1::HttpParameters::default()),
        enrichment_http_parameters: Some(v1::HttpParameters::default()),
        ..Default::default()
    }));
    let mut pipe: v1::CreatePipeRequest = settings.message();
    // An update cannot unset the retries, and would take an absent number for 0.
    let retries = pipe.maximum_retry_attempts.unwrap_or(RETRY_ATTEMPTS_LIMIT_ATTEMPTS);
    pipe.maximum_retry_attempts = (!pipe.dead_letter_queue_arn.is_empty()).then_some(retries);
    Fields::of(&pipe)
}

/// The retries have no effect without a dead-letter queue, and a pipe from a queue refuses them.
fn adjust_update(mut request: Fields) -> Fields {
    if request.text("dead_letter_queue_arn").is_empty() {
        request.clear(&["maximum_retry_attempts"]);
    }
    request
}
