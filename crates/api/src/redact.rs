//! `Debug` implementations that redact secrets and user content.

use std::fmt;

use crate::admin::v1::{AuditRecord, BlockedKey, CreateJoinTokenResponse, DeadLetter};
use crate::iam::v1::{AssumeRoleRequest, AssumeRoleResponse};
use crate::peer::v1::{AuditLogRecord, JoinAnswer, JoinRequest, KeyFileAnswer, KeyFileRequest, NodeQueryAnswer};
use crate::receiver::ReceiverEvent;
use crate::region::v1::{HelloResponse, TransferEvent};
use crate::v1::{
    ArchivedEvent, LogEvent, MessageAttribute, PatternTrialExample, PutEventsRequestEntry, QueueMessage, Secret,
    SendMessageEntry, TestEventPatternRequest,
};

/// Prints a string's length instead of its content.
struct RedactedLength(usize);

impl fmt::Debug for RedactedLength {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{} bytes>", self.0)
    }
}

impl fmt::Debug for ArchivedEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArchivedEvent")
            .field("event_id", &self.event_id)
            .field("event", &RedactedLength(self.event.len()))
            .field("archived_time", &self.archived_time)
            .finish()
    }
}

impl fmt::Debug for crate::v1::FailMessageRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FailMessageRequest")
            .field("queue_name", &self.queue_name)
            .field("error", &RedactedLength(self.error.len()))
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for BlockedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlockedKey").field("event_id", &self.event_id).finish_non_exhaustive()
    }
}

impl fmt::Debug for LogEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogEvent").field("event_id", &self.event_id).finish_non_exhaustive()
    }
}

impl fmt::Debug for AuditRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditRecord")
            .field("event_id", &self.event_id)
            .field("node_ids", &self.node_ids)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for AuditLogRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditLogRecord").field("index", &self.index).finish_non_exhaustive()
    }
}

impl fmt::Debug for PatternTrialExample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PatternTrialExample").field("event_id", &self.event_id).finish_non_exhaustive()
    }
}

impl fmt::Debug for ReceiverEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReceiverEvent").field("delivery_id", &self.delivery_id).finish_non_exhaustive()
    }
}

impl fmt::Debug for crate::v1::ScheduleTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScheduleTarget")
            .field("arn", &self.arn)
            .field("input", &RedactedLength(self.input.len()))
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Secret {
    // Omit the length too, since it helps to guess a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl fmt::Debug for JoinRequest {
    // Omit the token, which lets anyone join the cluster.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinRequest")
            .field("token_id", &self.token_id)
            .field("zone", &self.zone)
            .field("address", &self.address)
            .field("api_address", &self.api_address)
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for JoinAnswer {
    // Omit the keys, which give full control of the cluster.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinAnswer").field("node", &self.node).field("members", &self.members).finish_non_exhaustive()
    }
}

impl fmt::Debug for HelloResponse {
    // Omit the link token's secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HelloResponse").field("refusal", &self.refusal).finish_non_exhaustive()
    }
}

impl fmt::Debug for TransferEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransferEvent").field("sequence", &self.sequence).finish_non_exhaustive()
    }
}

impl fmt::Debug for KeyFileRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyFileRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

impl fmt::Debug for KeyFileAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyFileAnswer").field("present", &self.present).finish_non_exhaustive()
    }
}

impl fmt::Debug for NodeQueryAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeQueryAnswer").field("error", &self.error).finish_non_exhaustive()
    }
}

impl fmt::Debug for AssumeRoleRequest {
    // Omit the external id, which only the role's owner and the caller should know.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AssumeRoleRequest")
            .field("role_arn", &self.role_arn)
            .field("role_session_name", &self.role_session_name)
            .field("duration_seconds", &self.duration_seconds)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for CreateJoinTokenResponse {
    // Omit the token, which lets anyone join the cluster.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreateJoinTokenResponse")
            .field("join_token", &self.join_token)
            .field("control_index", &self.control_index)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for AssumeRoleResponse {
    // Omit the token, which together with the certificate grants the role's permissions.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AssumeRoleResponse")
            .field("assumed_role_arn", &self.assumed_role_arn)
            .field("expiration", &self.expiration)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for PutEventsRequestEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PutEventsRequestEntry")
            .field("source", &self.source)
            .field("detail_type", &self.detail_type)
            .field("detail", &RedactedLength(self.detail.len()))
            .field("resources", &self.resources.len())
            .field("time", &self.time)
            .field("event_bus_name", &self.event_bus_name)
            .field("trace_header", &self.trace_header)
            .finish()
    }
}

impl fmt::Debug for crate::v1::PutPartnerEventsRequestEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PutPartnerEventsRequestEntry").field("source", &self.source).finish_non_exhaustive()
    }
}

impl fmt::Debug for crate::v1::GetDiscoveredSchemaRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let events = RedactedLength(self.events.iter().map(String::len).sum());
        f.debug_struct("GetDiscoveredSchemaRequest").field("events", &events).field("type", &self.r#type).finish()
    }
}

impl fmt::Debug for TestEventPatternRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestEventPatternRequest")
            .field("event_pattern", &self.event_pattern)
            .field("event", &RedactedLength(self.event.len()))
            .finish()
    }
}

impl fmt::Debug for QueueMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The receipt handle lets its holder delete the message, so it is left out like the body.
        f.debug_struct("QueueMessage")
            .field("message_id", &self.message_id)
            .field("body", &RedactedLength(self.body.len()))
            .field("receive_count", &self.receive_count)
            .field("sent_time", &self.sent_time)
            .field("first_received_time", &self.first_received_time)
            .field("attributes", &self.attributes)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for DeadLetter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeadLetter")
            .field("event_id", &self.event_id)
            .field("rule_arn", &self.rule_arn)
            .field("target_id", &self.target_id)
            .field("target_arn", &self.target_arn)
            .field("error_code", &self.error_code)
            .field("error_message", &self.error_message)
            .field("exhausted_retry_condition", &self.exhausted_retry_condition())
            .field("retry_attempts", &self.retry_attempts)
            .field("event", &RedactedLength(self.event.len()))
            .field("dead_lettered_time", &self.dead_lettered_time)
            .finish()
    }
}

impl fmt::Debug for SendMessageEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SendMessageEntry")
            .field("body", &RedactedLength(self.body.len()))
            .field("delay_seconds", &self.delay_seconds)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for MessageAttribute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessageAttribute").field("data_type", &self.data_type).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use crate::iam::v1::CreateAccessKeyResponse;
    use crate::v1::{ApiKeyAuthorization, ConnectionAuthorization, CreateConnectionRequest, PutEventsRequest};
    use crate::v1::{ConnectionParameter, SigningSecrets};
    use crate::v1::{connection_authorization::Method, connection_parameter::Value};

    use super::*;

    const HIDDEN: &str = "hunter2-and-more";

    fn check(shown: &impl fmt::Debug) {
        let shown = format!("{shown:?} {shown:#?}");
        assert!(!shown.contains(HIDDEN), "{shown}");
    }

    #[test]
    fn debug_output_redacts_sensitive_fields() {
        let secret = || Some(Secret { value: HIDDEN.into() });
        let text = || HIDDEN.to_owned();
        let key = ApiKeyAuthorization { api_key_name: "x-key".into(), api_key_value: secret() };
        let parameter = ConnectionParameter { value: secret().map(Value::Secret), ..Default::default() };
        let authorization = ConnectionAuthorization {
            method: Some(Method::ApiKey(key)),
            invocation_parameters: vec![parameter],
            tls: None,
        };
        check(&CreateConnectionRequest { authorization: Some(authorization), ..Default::default() });
        check(&SigningSecrets { secrets: secret().into_iter().collect() });
        let entry = PutEventsRequestEntry { detail: text(), ..Default::default() };
        check(&PutEventsRequest { entries: vec![entry], ..Default::default() });
        check(&TestEventPatternRequest { event: text(), ..Default::default() });
        check(&crate::v1::GetDiscoveredSchemaRequest { events: vec![text()], r#type: 0 });
        check(&QueueMessage { body: text(), receipt_handle: text(), ..Default::default() });
        check(&DeadLetter { event: text(), ..Default::default() });
        check(&CreateAccessKeyResponse { secret_access_key: secret(), ..Default::default() });
    }
}
