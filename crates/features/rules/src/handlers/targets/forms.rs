//! Converts targets between the API's form, the model's and the stored one.

use bascule_api::status::Refusal;
use bascule_api::v1;
use bascule_handlers::request_fields;
use bascule_ingress::errors;
use bascule_model::arn::Arn;
use bascule_model::name::TargetId;
use bascule_model::target::{CallSettings, HttpParameters, Input, KindSettings, RetryPolicy, Route, Target};
use bascule_statemachine::codec::control;
use bascule_view::transform::{self, Transform};
use bascule_view::{Lane, View};

/// A target of a request, which has no route yet.
pub struct GivenTarget {
    /// The target, with defaults.
    pub target: Target,
    /// Whether the request sets its retry policy.
    pub has_retry_policy: bool,
    /// What the request says of its order. EventBridge's API cannot say anything, and must not turn it off.
    pub ordered: Option<bool>,
}

/// Validates what does not depend on the target's kind.
pub fn from_api(given: v1::Target) -> Result<GivenTarget, Refusal> {
    let id = TargetId::parse(&given.id).map_err(errors::fault)?;
    let arn = Arn::parse("Arn", &given.arn).map_err(errors::fault)?;
    let mut target = Target::new(id, arn).map_err(errors::fault)?;
    target.input = input_of(&given)?;
    let has_retry_policy = given.retry_policy.is_some();
    let (retry, default) = (given.retry_policy.unwrap_or_default(), RetryPolicy::default());
    let attempts = retry.maximum_retry_attempts.unwrap_or(default.attempts());
    let age_s = retry.maximum_event_age_seconds.unwrap_or(default.age_s());
    let has_values = (retry.maximum_retry_attempts.is_some(), retry.maximum_event_age_seconds.is_some());
    target.retry = RetryPolicy::new(attempts, age_s).map_err(errors::fault)?.with_given(has_values);
    target.role = request_fields::arn("RoleArn", &given.role_arn)?;
    target.dead_letter = request_fields::dead_letter(given.dead_letter_config.as_ref())?;
    let http = given.http_parameters.unwrap_or_default();
    target.http = HttpParameters {
        path_values: http.path_parameter_values,
        headers: http.header_parameters.into_iter().collect(),
        query: http.query_string_parameters.into_iter().collect(),
    };
    target.settings = match (given.sqs_parameters, given.kinesis_parameters) {
        (None, None) => KindSettings::None,
        (Some(sqs), None) => KindSettings::Sqs { message_group_id: sqs.message_group_id },
        (None, Some(kinesis)) if !kinesis.partition_key_path.starts_with("$.") => {
            let reason = "it must be a path into the event, such as `$.detail.customer`";
            return Err(errors::field("KinesisParameters.PartitionKeyPath", reason, &kinesis.partition_key_path));
        }
        (None, Some(kinesis)) => KindSettings::Kinesis { partition_key_path: kinesis.partition_key_path },
        (Some(_), Some(_)) => {
            return Err(errors::field("SqsParameters", "a target cannot also have KinesisParameters", &given.id));
        }
    };
    let calls = given.call_settings.unwrap_or_default();
    target.calls = CallSettings {
        timeout_ms: calls.timeout_ms,
        max_concurrent: calls.max_concurrent_calls,
        max_batch: calls.max_batch_size,
    };
    target.check().map_err(errors::fault)?;
    Transform::compile(target.id.as_str(), &target.input).map_err(errors::fault)?;
    transform::check_parameters(&target.http).map_err(errors::fault)?;
    Ok(GivenTarget { target, has_retry_policy, ordered: given.ordered })
}

/// Reads a target's input setting. At most one of Input, InputPath and InputTransformer may be set.
fn input_of(given: &v1::Target) -> Result<Input, Refusal> {
    match (&given.input, &given.input_path, &given.input_transformer) {
        (None, None, None) => Ok(Input::Event),
        (Some(input), None, None) => Ok(Input::Constant(input.clone())),
        (None, Some(path), None) => Ok(Input::Path(path.clone())),
        (None, None, Some(transformer)) => Ok(Input::Template {
            paths: transformer.input_paths_map.clone().into_iter().collect(),
            template: transformer.input_template.clone(),
        }),
        _ => {
            let reason =
                format!("Only one of Input, InputPath, or InputTransformer must be provided for target {}.", given.id);
            Err(errors::field("Input", reason, ""))
        }
    }
}

/// Returns the form in which a command holds the target.
pub fn to_stored(target: &Target) -> control::Target {
    let pairs = |pairs: &[(String, String)]| {
        pairs.iter().cloned().map(|(name, value)| control::Pair { name, value }).collect::<Vec<_>>()
    };
    let mut stored = control::Target {
        id: target.id.as_str().to_owned(),
        arn: target.arn.to_string(),
        role: request_fields::text(target.role.as_ref()),
        retry_attempts: target.retry.attempts(),
        retry_age_s: target.retry.age_s(),
        has_retry_attempts: target.retry.given().0,
        has_retry_age: target.retry.given().1,
        dead_letter: request_fields::text(target.dead_letter.as_ref()),
        path_values: target.http.path_values.clone(),
        headers: pairs(&target.http.headers),
        query: pairs(&target.http.query),
        timeout_ms: target.calls.timeout_ms,
        max_concurrent: target.calls.max_concurrent,
        max_batch: target.calls.max_batch,
        connection_uid: target.route.connection().map_or(0, |uid| uid.0),
        ordered: target.ordered,
        is_recorded: target.route == Route::Recorded,
        is_forwarder: target.route == Route::Region,
        put_by: target.put_by.map(|account| account.number()),
        ..control::Target::default()
    };
    match target.input.clone() {
        Input::Event => {}
        Input::Constant(input) => stored.input = Some(input),
        Input::Path(path) => stored.input_path = Some(path),
        Input::Template { paths, template } => (stored.input_paths, stored.template) = (pairs(&paths), Some(template)),
    }
    match target.settings.clone() {
        KindSettings::None => {}
        KindSettings::Sqs { message_group_id } => stored.message_group_id = Some(message_group_id),
        KindSettings::Kinesis { partition_key_path } => stored.partition_key_path = Some(partition_key_path),
    }
    stored
}

/// Returns only the values that the target's request gave. Where that is not stored, a policy other than the default
/// counts as given whole.
pub(super) fn retry_policy_as_given(retry: RetryPolicy) -> Option<v1::RetryPolicy> {
    let (has_attempts, has_age) = match retry.given() {
        (false, false) if retry == RetryPolicy::default() => return None,
        (false, false) => (true, true),
        given => given,
    };
    Some(v1::RetryPolicy {
        maximum_retry_attempts: has_attempts.then_some(retry.attempts()),
        maximum_event_age_seconds: has_age.then_some(retry.age_s()),
    })
}

pub(super) fn to_api(view: &View, lane: &Lane) -> v1::Target {
    let target = &lane.target;
    let (http, calls) = (&target.http, target.calls);
    let connection = target.route.connection().and_then(|uid| view.connection_by_uid(uid)).zip(view.cluster.as_ref());
    let connection = connection.map(|(it, cluster)| Arn::connection(&cluster.scope.of_account(it.account), &it.name));
    let mut shown = v1::Target {
        id: target.id.as_str().to_owned(),
        arn: target.arn.to_string(),
        role_arn: request_fields::text(target.role.as_ref()),
        // A forwarder's events wait for the maximum age of its link.
        retry_policy: (target.route != Route::Region).then_some(v1::RetryPolicy {
            maximum_retry_attempts: Some(target.retry.attempts()),
            maximum_event_age_seconds: Some(target.retry.age_s()),
        }),
        dead_letter_config: target.dead_letter.as_ref().map(|arn| v1::DeadLetterConfig { arn: arn.to_string() }),
        http_parameters: (*http != HttpParameters::default()).then(|| v1::HttpParameters {
            header_parameters: http.headers.iter().cloned().collect(),
            query_string_parameters: http.query.iter().cloned().collect(),
            path_parameter_values: http.path_values.clone(),
        }),
        call_settings: (calls != CallSettings::default()).then_some(v1::CallSettings {
            timeout_ms: calls.timeout_ms,
            max_concurrent_calls: calls.max_concurrent,
            max_batch_size: calls.max_batch,
        }),
        connection_arn: request_fields::text(connection.as_ref()),
        paused: lane.paused,
        ordered: target.ordered.then_some(true),
        ..v1::Target::default()
    };
    match target.input.clone() {
        Input::Event => {}
        Input::Constant(input) => shown.input = Some(input),
        Input::Path(path) => shown.input_path = Some(path),
        Input::Template { paths, template } => {
            let input_paths_map = paths.into_iter().collect();
            shown.input_transformer = Some(v1::InputTransformer { input_paths_map, input_template: template });
        }
    }
    match target.settings.clone() {
        KindSettings::None => {}
        KindSettings::Sqs { message_group_id } => shown.sqs_parameters = Some(v1::SqsParameters { message_group_id }),
        KindSettings::Kinesis { partition_key_path } => {
            shown.kinesis_parameters = Some(v1::KinesisParameters { partition_key_path });
        }
    }
    shown
}
