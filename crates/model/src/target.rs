//! A rule's target: its destination, input and retry policy.

use crate::arn::Arn;
use crate::fault::Fault;
use crate::limits::{
    CALL_TIMEOUT_LIMIT_MS, CALL_TIMEOUT_MIN_MS, CONCURRENT_LIMIT_CALLS, EVENT_AGE_LIMIT_SECONDS, EVENT_AGE_MIN_SECONDS,
    HTTP_PARAMETERS_LIMIT_PARAMETERS, INPUT_LIMIT_CHARS, INPUT_PATH_LIMIT_CHARS, INPUT_PATHS_LIMIT_PATHS,
    MESSAGE_GROUP_LIMIT_CHARS, RETRY_ATTEMPTS_LIMIT_ATTEMPTS,
};
use crate::name::{AccountId, QueueName, TargetId};
use crate::uid::Uid;

/// How often and how long a delivery is tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryPolicy {
    attempts: u32,
    age_s: u32,
    given: (bool, bool),
}

impl RetryPolicy {
    /// A policy of at most `attempts` retries (0 to 185) within `age_s` seconds (60 to 86,400).
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn new(attempts: u32, age_s: u32) -> Result<Self, Fault> {
        if attempts > RETRY_ATTEMPTS_LIMIT_ATTEMPTS {
            let reason = format!("it must be 0 to {RETRY_ATTEMPTS_LIMIT_ATTEMPTS}");
            return Err(Fault::invalid("MaximumRetryAttempts", reason, &attempts.to_string()));
        }
        if !(EVENT_AGE_MIN_SECONDS..=EVENT_AGE_LIMIT_SECONDS).contains(&age_s) {
            let reason = format!("it must be {EVENT_AGE_MIN_SECONDS} to {EVENT_AGE_LIMIT_SECONDS}");
            return Err(Fault::invalid("MaximumEventAgeInSeconds", reason, &age_s.to_string()));
        }
        Ok(Self { attempts, age_s, given: (false, false) })
    }

    /// Notes whether the request gave the attempts and the age, or left them to their defaults.
    #[must_use]
    pub const fn with_given(self, given: (bool, bool)) -> Self {
        Self { given, ..self }
    }

    /// Whether the request gave the attempts and the age. Both are false if that was not noted.
    #[must_use]
    pub const fn given(self) -> (bool, bool) {
        self.given
    }

    /// Retries after the first attempt.
    #[must_use]
    pub const fn attempts(self) -> u32 {
        self.attempts
    }

    /// The event age, in seconds since acceptance, at which retries stop.
    #[must_use]
    pub const fn age_s(self) -> u32 {
        self.age_s
    }
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self { attempts: RETRY_ATTEMPTS_LIMIT_ATTEMPTS, age_s: EVENT_AGE_LIMIT_SECONDS, given: (false, false) }
    }
}

/// The payload sent to a target.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Input {
    /// The whole event.
    #[default]
    Event,
    /// Constant JSON.
    Constant(String),
    /// The part of the event at this path.
    Path(String),
    /// A template with values taken from paths.
    Template {
        /// Pairs of variable and path, sorted by variable.
        paths: Vec<(String, String)>,
        /// The template.
        template: String,
    },
}

/// Parameters added to an API destination's request. The connection's parameters take precedence.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HttpParameters {
    /// Values for the `*` placeholders in the endpoint's path, in order.
    pub path_values: Vec<String>,
    /// Header names and values.
    pub headers: Vec<(String, String)>,
    /// Query names and values.
    pub query: Vec<(String, String)>,
}

/// The settings that only one kind of target has.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum KindSettings {
    /// No such settings.
    #[default]
    None,
    /// `SqsParameters`.
    Sqs {
        /// The message group: text, or a path into the event. Empty for none.
        message_group_id: String,
    },
    /// `KinesisParameters`.
    Kinesis {
        /// The path of the partition key in the event.
        partition_key_path: String,
    },
}

/// Limits on the calls to a target. `None` stands for the default of the target's kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CallSettings {
    /// Time for one call.
    pub timeout_ms: Option<u32>,
    /// Calls that one node has open at the same time.
    pub max_concurrent: Option<u32>,
    /// Events per call.
    pub max_batch: Option<u32>,
}

/// What a target's ARN refers to. `PutTargets` decides and stores it, so that a later connection reroutes no target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Route {
    /// A resource of this cluster.
    #[default]
    Local,
    /// A resource in AWS or at a compatible server.
    Aws {
        /// The connection that says how to reach it.
        connection: Uid,
    },
    /// A resource in AWS whose events the emulator records instead of sending them.
    Recorded,
    /// A bus in another region, reached through the link that is named after the ARN's region.
    Region,
}

impl Route {
    /// The connection of a target in AWS.
    #[must_use]
    pub const fn connection(self) -> Option<Uid> {
        match self {
            Self::Aws { connection } => Some(connection),
            Self::Local | Self::Recorded | Self::Region => None,
        }
    }
}

/// A target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The id, unique in its rule.
    pub id: TargetId,
    /// The destination. The `targets` crate determines its type and the settings that it accepts.
    pub arn: Arn,
    /// The role used for delivery; defaults to the rule's role.
    pub role: Option<Arn>,
    /// The payload to send.
    pub input: Input,
    /// The retry policy.
    pub retry: RetryPolicy,
    /// The standard queue for undeliverable events.
    pub dead_letter: Option<Arn>,
    /// HTTP parameters, for API destinations and API Gateway.
    pub http: HttpParameters,
    /// The settings of its kind.
    pub settings: KindSettings,
    /// Limits on its calls.
    pub calls: CallSettings,
    /// What its ARN refers to.
    pub route: Route,
    /// The account that put it on its rule, and for which it acts. Unknown for targets from before feature level 3.
    pub put_by: Option<AccountId>,
    /// Whether it was asked to get the events of each ordering key in order. See [`Target::is_ordered`].
    pub ordered: bool,
}

impl Target {
    /// Creates a target with default settings.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] for an ARN without region or account.
    pub fn new(id: TargetId, arn: Arn) -> Result<Self, Fault> {
        if arn.scope().is_none() {
            return Err(Fault::invalid("Arn", "a target's ARN must include a region and an account", &arn.to_string()));
        }
        Ok(Self {
            id,
            arn,
            role: None,
            input: Input::default(),
            retry: RetryPolicy::default(),
            dead_letter: None,
            http: HttpParameters::default(),
            settings: KindSettings::None,
            calls: CallSettings::default(),
            route: Route::Local,
            put_by: None,
            ordered: false,
        })
    }

    /// The ARN, if it names a resource of this cluster. A resource in AWS can have the same ARN as a built-in one.
    #[must_use]
    pub fn local_arn(&self) -> Option<&Arn> {
        (self.route == Route::Local).then_some(&self.arn)
    }

    /// Validates the constraints common to all target types. Paths and templates are compiled elsewhere.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn check(&self) -> Result<(), Fault> {
        self.check_input()?;
        self.check_settings()?;
        let HttpParameters { path_values, headers, query } = &self.http;
        for (field, count) in [
            ("PathParameterValues", path_values.len()),
            ("HeaderParameters", headers.len()),
            ("QueryStringParameters", query.len()),
        ] {
            if count > HTTP_PARAMETERS_LIMIT_PARAMETERS {
                let reason = format!("at most {HTTP_PARAMETERS_LIMIT_PARAMETERS} parameters are allowed");
                return Err(Fault::invalid(field, reason, &count.to_string()));
            }
        }
        if let Some(arn) = &self.dead_letter
            && !matches!(arn.queue_name(), Ok(Some(name)) if !name.is_fifo())
        {
            return Err(Fault::invalid("DeadLetterConfig.Arn", "it must be a standard queue", &arn.to_string()));
        }
        Ok(())
    }

    fn check_settings(&self) -> Result<(), Fault> {
        let CallSettings { timeout_ms, max_concurrent, max_batch: _ } = self.calls;
        for (field, given, least, most) in [
            ("CallSettings.TimeoutMs", timeout_ms, CALL_TIMEOUT_MIN_MS, CALL_TIMEOUT_LIMIT_MS),
            ("CallSettings.MaxConcurrentCalls", max_concurrent, 1, CONCURRENT_LIMIT_CALLS),
        ] {
            if let Some(value) = given.filter(|value| !(least..=most).contains(value)) {
                return Err(Fault::invalid(field, format!("it must be {least} to {most}"), &value.to_string()));
            }
        }
        match &self.settings {
            KindSettings::None => Ok(()),
            KindSettings::Sqs { message_group_id } => {
                Fault::check_max_chars("SqsParameters.MessageGroupId", message_group_id, MESSAGE_GROUP_LIMIT_CHARS)
            }
            KindSettings::Kinesis { partition_key_path } => {
                Fault::check_max_chars("KinesisParameters.PartitionKeyPath", partition_key_path, INPUT_PATH_LIMIT_CHARS)
            }
        }
    }

    fn check_input(&self) -> Result<(), Fault> {
        match &self.input {
            Input::Event => Ok(()),
            Input::Constant(text) => Fault::check_max_chars("Input", text, INPUT_LIMIT_CHARS),
            Input::Path(path) => Fault::check_max_chars("InputPath", path, INPUT_PATH_LIMIT_CHARS),
            Input::Template { paths, template } => {
                if paths.len() > INPUT_PATHS_LIMIT_PATHS {
                    let reason = format!("at most {INPUT_PATHS_LIMIT_PATHS} paths are allowed");
                    return Err(Fault::invalid("InputPathsMap", reason, &paths.len().to_string()));
                }
                for (variable, path) in paths {
                    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
                    if variable.is_empty() || !variable.bytes().all(plain) {
                        return Err(Fault::invalid("InputPathsMap", r"a key must match `[A-Za-z0-9\_\-]+`", variable));
                    }
                    Fault::check_max_chars("InputPathsMap", path, INPUT_PATH_LIMIT_CHARS)?;
                }
                if template.is_empty() {
                    return Err(Fault::invalid("InputTemplate", "it must not be empty", ""));
                }
                Fault::check_max_chars("InputTemplate", template, INPUT_LIMIT_CHARS)
            }
        }
    }

    /// Whether it is a FIFO queue or topic.
    #[must_use]
    pub fn is_fifo(&self) -> bool {
        matches!(self.arn.service(), "sns" | "sqs") && self.arn.resource().ends_with(QueueName::FIFO_SUFFIX)
    }

    /// Whether it gets the events of each ordering key in order.
    #[must_use]
    pub fn is_ordered(&self) -> bool {
        self.ordered || self.is_fifo()
    }
}

/// Whether a target's waiting events follow it when the account `by` gives it another ARN. A guest gets none of those
/// that wait for another account's target. `before` is the account that put it last, and `owner` that of the bus.
#[must_use]
pub fn may_redirect<Account: PartialEq>(owner: &Account, before: Option<&Account>, by: Option<&Account>) -> bool {
    by.is_none_or(|by| by == owner) || by == before
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(resource: &str) -> Target {
        let arn = Arn::parse("Arn", &format!("arn:aws:{resource}")).unwrap();
        Target::new(TargetId::parse("t").unwrap(), arn).unwrap()
    }

    #[test]
    fn retry_policy_limits_are_enforced() {
        for (attempts, age_s, good) in
            [(0, 60, true), (185, 86_400, true), (186, 60, false), (0, 59, false), (0, 86_401, false)]
        {
            assert_eq!(RetryPolicy::new(attempts, age_s).is_ok(), good, "{attempts} {age_s}");
        }
        assert_eq!(RetryPolicy::default(), RetryPolicy::new(185, 86_400).unwrap());
    }

    #[test]
    fn target_limits_are_enforced() {
        let at = "us-east-1:000000000000";
        let queue = target(&format!("sqs:{at}:q"));
        let bus = target(&format!("events:{at}:event-bus/b"));
        let of = |length: usize| "p".repeat(length);
        let template = |count: usize, key: &str, path: usize, length: usize| Input::Template {
            paths: vec![(key.to_owned(), of(path)); count],
            template: of(length),
        };
        let many = |count: usize| HttpParameters { path_values: vec![of(1); count], ..HttpParameters::default() };
        let calls = |timeout_ms, max_concurrent| CallSettings { timeout_ms, max_concurrent, max_batch: None };
        for (target, good) in [
            (Target { calls: calls(Some(100), Some(1)), ..queue.clone() }, true),
            (Target { calls: calls(Some(60_000), Some(128)), ..queue.clone() }, true),
            (Target { calls: calls(Some(99), None), ..queue.clone() }, false),
            (Target { calls: calls(Some(60_001), None), ..queue.clone() }, false),
            (Target { calls: calls(None, Some(0)), ..queue.clone() }, false),
            (Target { calls: calls(None, Some(129)), ..queue.clone() }, false),
            (Target { settings: KindSettings::Sqs { message_group_id: of(100) }, ..queue.clone() }, true),
            (Target { settings: KindSettings::Sqs { message_group_id: of(101) }, ..queue.clone() }, false),
            (Target { settings: KindSettings::Kinesis { partition_key_path: of(257) }, ..queue.clone() }, false),
            (Target { input: Input::Constant(of(8_192)), ..queue.clone() }, true),
            (Target { input: Input::Constant(of(8_193)), ..queue.clone() }, false),
            (Target { input: Input::Path(of(256)), ..queue.clone() }, true),
            (Target { input: Input::Path(of(257)), ..queue.clone() }, false),
            (Target { input: template(100, "a-_9", 256, 8_192), ..queue.clone() }, true),
            (Target { input: template(101, "a", 1, 1), ..queue.clone() }, false),
            (Target { input: template(1, "a.b", 1, 1), ..queue.clone() }, false),
            (Target { input: template(1, "a", 257, 1), ..queue.clone() }, false),
            (Target { input: template(0, "a", 1, 0), ..queue.clone() }, false),
            (Target { input: template(0, "a", 1, 8_193), ..queue.clone() }, false),
            (Target { http: many(100), ..queue.clone() }, true),
            (Target { http: many(101), ..queue.clone() }, false),
            (Target { dead_letter: Some(queue.arn.clone()), ..queue.clone() }, true),
            (Target { dead_letter: Some(bus.arn), ..queue }, false),
        ] {
            assert_eq!(target.check().is_ok(), good, "{target:?}");
        }
    }
}
