//! Reads targets from a JSON file in the format that `target list -o json` prints, which uses EventBridge's field
//! names.

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use bascule_api::v1::{
    CallSettings, DeadLetterConfig, HttpParameters, InputTransformer, KinesisParameters, RetryPolicy, SqsParameters,
    Target,
};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::{Inputs, Problem, json, yaml};
use bascule_cli_io::output::yaml::Verbatim;

/// The service's defaults.
const RETRY_DEFAULT_ATTEMPTS: u32 = 185;
const RETRY_DEFAULT_AGE_SECONDS: u32 = 86_400;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct TargetsFile {
    targets: Vec<TargetDocument>,
}

/// A target as written in a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct TargetDocument {
    /// Id within the rule.
    pub id: String,
    /// ARN of the target.
    pub arn: String,
    /// The role with which it is invoked.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub role_arn: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retry_policy: Option<RetryDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dead_letter_config: Option<TargetDeadLetterDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    http_parameters: Option<HttpDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    input: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    input_path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    input_transformer: Option<TransformerDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sqs_parameters: Option<SqsDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kinesis_parameters: Option<KinesisDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    call_settings: Option<CallsDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ordered: Option<bool>,
    #[serde(default, skip_serializing, rename = "ConnectionArn")]
    _connection_arn: Ignored,
    #[serde(default, skip_serializing, rename = "Paused")]
    _paused: Ignored,
}

/// A field that `target list` prints, but that cannot be set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Ignored;

impl<'de> Deserialize<'de> for Ignored {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(from).map(|_| Self)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct SqsDocument {
    #[serde(default)]
    message_group_id: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct KinesisDocument {
    partition_key_path: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "PascalCase")]
struct CallsDocument {
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_ms: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_concurrent_calls: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_batch_size: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "PascalCase")]
struct TransformerDocument {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    input_paths_map: BTreeMap<String, String>,
    #[serde(serialize_with = "verbatim")]
    input_template: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct RetryDocument {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    maximum_retry_attempts: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    maximum_event_age_in_seconds: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct TargetDeadLetterDocument {
    #[serde(default)]
    arn: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "PascalCase")]
struct HttpDocument {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    header_parameters: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    query_string_parameters: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    path_parameter_values: Vec<String>,
}

fn verbatim<S: Serializer>(text: &str, to: S) -> Result<S::Ok, S::Error> {
    Verbatim(text).serialize(to)
}

impl TargetDocument {
    /// The target's ARN.
    pub fn arn(&self) -> &str {
        &self.arn
    }

    /// The ARN of the delivery role, or an empty string.
    pub fn role_arn(&self) -> &str {
        &self.role_arn
    }

    /// The ARN of the dead-letter queue, or an empty string.
    pub fn dead_letters(&self) -> &str {
        self.dead_letter_config.as_ref().map_or("", |config| &config.arn)
    }
}

impl From<TargetDocument> for Target {
    fn from(one: TargetDocument) -> Self {
        Self {
            id: one.id,
            arn: one.arn,
            role_arn: one.role_arn,
            retry_policy: one.retry_policy.map(|it| RetryPolicy {
                maximum_retry_attempts: it.maximum_retry_attempts,
                maximum_event_age_seconds: it.maximum_event_age_in_seconds,
            }),
            dead_letter_config: one.dead_letter_config.map(|it| DeadLetterConfig { arn: it.arn }),
            http_parameters: one.http_parameters.map(|it| HttpParameters {
                header_parameters: it.header_parameters,
                query_string_parameters: it.query_string_parameters,
                path_parameter_values: it.path_parameter_values,
            }),
            input: one.input,
            input_path: one.input_path,
            input_transformer: one
                .input_transformer
                .map(|it| InputTransformer { input_paths_map: it.input_paths_map, input_template: it.input_template }),
            sqs_parameters: one.sqs_parameters.map(|it| SqsParameters { message_group_id: it.message_group_id }),
            kinesis_parameters: one
                .kinesis_parameters
                .map(|it| KinesisParameters { partition_key_path: it.partition_key_path }),
            ordered: one.ordered,
            call_settings: one.call_settings.map(|it| CallSettings {
                timeout_ms: it.timeout_ms,
                max_concurrent_calls: it.max_concurrent_calls,
                max_batch_size: it.max_batch_size,
            }),
            ..Self::default()
        }
    }
}

impl From<Target> for TargetDocument {
    fn from(target: Target) -> Self {
        Self {
            id: target.id,
            arn: target.arn,
            role_arn: target.role_arn,
            retry_policy: target.retry_policy.map(|it| RetryDocument {
                maximum_retry_attempts: it.maximum_retry_attempts,
                maximum_event_age_in_seconds: it.maximum_event_age_seconds,
            }),
            dead_letter_config: target.dead_letter_config.map(|it| TargetDeadLetterDocument { arn: it.arn }),
            http_parameters: target.http_parameters.map(|it| HttpDocument {
                header_parameters: it.header_parameters,
                query_string_parameters: it.query_string_parameters,
                path_parameter_values: it.path_parameter_values,
            }),
            input: target.input,
            input_path: target.input_path,
            input_transformer: target.input_transformer.map(|it| TransformerDocument {
                input_paths_map: it.input_paths_map,
                input_template: it.input_template,
            }),
            sqs_parameters: target.sqs_parameters.map(|it| SqsDocument { message_group_id: it.message_group_id }),
            kinesis_parameters: target
                .kinesis_parameters
                .map(|it| KinesisDocument { partition_key_path: it.partition_key_path }),
            ordered: target.ordered,
            call_settings: target.call_settings.map(|it| CallsDocument {
                timeout_ms: it.timeout_ms,
                max_concurrent_calls: it.max_concurrent_calls,
                max_batch_size: it.max_batch_size,
            }),
            _connection_arn: Ignored,
            _paused: Ignored,
        }
    }
}

impl TargetDocument {
    /// Removes values that equal the service's defaults.
    pub fn normalise(&mut self) {
        if let Some(retry) = &mut self.retry_policy {
            retry.maximum_retry_attempts.take_if(|attempts| *attempts == RETRY_DEFAULT_ATTEMPTS);
            retry.maximum_event_age_in_seconds.take_if(|age| *age == RETRY_DEFAULT_AGE_SECONDS);
        }
        self.retry_policy
            .take_if(|it| it.maximum_retry_attempts.is_none() && it.maximum_event_age_in_seconds.is_none());
        self.dead_letter_config.take_if(|it| it.arn.is_empty());
        self.http_parameters.take_if(|it| *it == HttpDocument::default());
        self.ordered.take_if(|ordered| !*ordered);
        self.call_settings.take_if(|it| *it == CallsDocument::default());
    }
}

/// Reads the targets of a file, or of stdin for `-`.
///
/// # Errors
/// Fails if the file is unreadable or invalid. Errors give the line but never quote a value.
pub fn read(inputs: &mut Inputs, path: &Path) -> Result<Vec<Target>, Error> {
    let form = r#"give a list of targets in JSON or YAML, such as [{"Id":"a","Arn":"arn:..."}]"#;
    parse(&inputs.document_text("--file", path)?).map_err(|problem| problem.in_file(path, form))
}

fn parse(text: &str) -> Result<Vec<Target>, Problem> {
    // The YAML parser would accept some invalid JSON and misread it.
    if text.trim_start().starts_with(['[', '{'])
        && let Some(error) = json::syntax_error(text)
    {
        return Err(Problem::new(
            error.line as u64,
            format!("invalid JSON at column {}: {}", error.column, error.problem),
        ));
    }
    let mut targets: Vec<TargetDocument> = Vec::new();
    for document in yaml::documents(text)? {
        match document.value {
            yaml::Value::List(_) => targets.extend(document.read::<Vec<TargetDocument>>()?),
            _ if document.get("Id").or(document.get("Arn")).is_some() => targets.push(document.read()?),
            _ => targets.extend(document.read::<TargetsFile>()?.targets),
        }
    }
    if targets.is_empty() {
        return Err(Problem::new(1, "the file contains no targets"));
    }
    Ok(targets.into_iter().map(Target::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bascule_cli_io::output::{OutputFormat, target};

    fn told(text: &str) -> String {
        match parse(text) {
            Ok(targets) => targets.iter().map(|target| format!("{}={} ", target.id, target.arn)).collect(),
            Err(problem) => format!("error: {problem}"),
        }
    }

    #[test]
    fn target_files_parse_as_list_or_object_or_report_the_problem() {
        let rows = [
            (r#"[{"Id": "a", "Arn": "x"}]"#, "a=x "),
            (r#"{"Targets": [{"Id": "a", "Arn": "x"}, {"Id": "b", "Arn": "y"}]}"#, "a=x b=y "),
            (r#"{"Id": "a", "Arn": "x", "RoleArn": null}"#, "a=x "),
            ("Targets:\n- Id: 1\n  Arn: x", "1=x "),
            ("[]", "error: line 1: the file contains no targets"),
            ("", "error: line 1: the file contains no targets"),
            ("[{\"Id\": \"a\",\n\"Arm\": \"x\"}]", "error: line 2: unknown key `Arm`"),
            (r#"[{"Id": "a"}]"#, "error: line 1: `Arn` is missing"),
            (r#"[{"Id": None}]"#, "error: line 1: invalid JSON at column 9: unexpected `N` (expected value)"),
            (
                r#"[{"RetryPolicy": {"MaximumRetryAttempts": -1}}]"#,
                "error: line 1: `MaximumRetryAttempts`: expected a whole number, found `-1`",
            ),
            (
                r#"[{"HttpParameters": {"HeaderParameters": "a: hunter2"}}]"#,
                "error: line 1: `HeaderParameters`: expected a mapping, found a single value",
            ),
        ];
        for (text, expected) in rows {
            assert_eq!(told(text), expected, "{text}");
        }
    }

    #[test]
    fn printed_target_list_can_be_read_as_input() {
        let whole = Target {
            id: "a".into(),
            arn: "arn:q".into(),
            role_arn: "arn:role".into(),
            retry_policy: Some(RetryPolicy { maximum_retry_attempts: Some(0), maximum_event_age_seconds: Some(60) }),
            dead_letter_config: Some(DeadLetterConfig { arn: "arn:d".into() }),
            http_parameters: Some(HttpParameters {
                header_parameters: [("h".to_owned(), "1".to_owned())].into(),
                query_string_parameters: [("q".to_owned(), String::new())].into(),
                path_parameter_values: vec!["p".into()],
            }),
            input: Some("{}".into()),
            input_path: Some("$.detail".into()),
            input_transformer: Some(InputTransformer {
                input_paths_map: [("a".to_owned(), "$.id".to_owned())].into(),
                input_template: "<a>".into(),
            }),
            sqs_parameters: Some(SqsParameters { message_group_id: "g".into() }),
            kinesis_parameters: Some(KinesisParameters { partition_key_path: "$.id".into() }),
            call_settings: Some(CallSettings {
                timeout_ms: Some(100),
                max_concurrent_calls: Some(2),
                max_batch_size: Some(3),
            }),
            ..Target::default()
        };
        let targets = vec![whole, Target { id: "b".into(), arn: "arn:r".into(), ..Default::default() }];
        let mut out = Vec::new();
        let listed = targets.iter().cloned().map(|it| Target { connection_arn: "arn:c".into(), paused: true, ..it });
        target::list(&listed.collect::<Vec<_>>()).write(OutputFormat::Json, false, &mut out).unwrap();
        assert_eq!(parse(&String::from_utf8(out).unwrap()).unwrap(), targets);
    }
}
