//! Handles CreateBackup, which streams a backup for as long as the caller is authorized.

use futures_util::stream;

use bascule_api::admin::v1::{CreateBackupRequest, CreateBackupResponse};
use bascule_api::status::Refusal;
use bascule_statemachine::level::Feature;

use crate::backup::RunningBackup;
use crate::handlers::{ApiService, StreamHandler};
use crate::services::Services;
use crate::stack::{Incoming, ResponseStream, StreamPermit, shutting_down};

struct Download {
    service: ApiService,
    permit: StreamPermit,
    backup: Option<Box<dyn RunningBackup>>,
}

impl Download {
    async fn next(mut self) -> Result<Option<(CreateBackupResponse, Self)>, Refusal> {
        let part = tokio::select! {
            biased;
            refusal = self.permit.ended() => Err(refusal),
            () = self.service.stack.drained() => Err(shutting_down()),
            part = next_part(&self.service.services, &mut self.backup) => part,
        }?;
        self.permit.recheck()?;
        Ok(part.map(|part| (part, self)))
    }
}

async fn next_part(
    services: &Services,
    backup: &mut Option<Box<dyn RunningBackup>>,
) -> Result<Option<CreateBackupResponse>, Refusal> {
    if let Some(backup) = backup {
        return backup.next_part().await;
    }
    let view = services.view(false).await?;
    Services::require_feature(&view, Feature::Backups)?;
    let started = services.backups.start(Services::cluster(&view)?.level).await?;
    backup.insert(started).next_part().await
}

impl StreamHandler<CreateBackupRequest> for ApiService {
    fn open(&self, request: Incoming<CreateBackupRequest>) -> Result<ResponseStream<CreateBackupResponse>, Refusal> {
        let handle = |permit, ()| {
            Ok(stream::try_unfold(Download { service: self.clone(), permit, backup: None }, Download::next))
        };
        self.stack.server_stream(request, |_, _| Ok(()), handle)
    }
}
