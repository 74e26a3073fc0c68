//! Follows the audit logs.

use tonic::Streaming;

use crate::admin::v1::audit_client::AuditClient;
use crate::admin::v1::{AuditFilter, TailAuditRecordsRequest, TailAuditRecordsResponse};
use crate::client::Session;
use crate::error::Error;
use crate::limits::MESSAGE_MAX_BYTES;

impl Session {
    /// Streams new audit records. The stream has no deadline; drop it to stop.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] for a server error, or [`Error::Foreign`] for a transport or proxy error.
    pub async fn tail_audit_records(&self, filter: AuditFilter) -> Result<Streaming<TailAuditRecordsResponse>, Error> {
        let mut stub = AuditClient::new(self.connection.for_streams()).max_decoding_message_size(MESSAGE_MAX_BYTES);
        let request = TailAuditRecordsRequest { filter: Some(filter) };
        Ok(stub.tail_audit_records(request).await.map_err(Error::from)?.into_inner())
    }
}
