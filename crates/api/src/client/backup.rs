//! Downloads a backup.

use tonic::Streaming;

use crate::admin::v1::backups_client::BackupsClient;
use crate::admin::v1::{
    CreateBackupRequest, CreateBackupResponse, CreateEmergencyBackupRequest, CreateEmergencyBackupResponse,
};
use crate::client::Session;
use crate::error::Error;
use crate::limits::MESSAGE_MAX_BYTES;

impl Session {
    /// Starts a backup and returns the parts of its file. The stream has no deadline; drop it to cancel the backup.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] for a server error, or [`Error::Foreign`] for a transport or proxy error.
    pub async fn create_backup(&self) -> Result<Streaming<CreateBackupResponse>, Error> {
        let mut stub = BackupsClient::new(self.connection.for_streams()).max_decoding_message_size(MESSAGE_MAX_BYTES);
        Ok(stub.create_backup(CreateBackupRequest {}).await.map_err(Error::from)?.into_inner())
    }

    /// Like [`Session::create_backup`], but works without a majority. The report says what the backup may lack.
    ///
    /// # Errors
    /// Fails like [`Session::create_backup`].
    pub async fn create_emergency_backup(&self) -> Result<Streaming<CreateEmergencyBackupResponse>, Error> {
        let mut stub = BackupsClient::new(self.connection.for_streams()).max_decoding_message_size(MESSAGE_MAX_BYTES);
        Ok(stub.create_emergency_backup(CreateEmergencyBackupRequest {}).await.map_err(Error::from)?.into_inner())
    }
}
