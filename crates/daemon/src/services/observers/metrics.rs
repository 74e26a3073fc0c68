//! Sets up the metrics of accounts, buses and rules, and keeps their past in an encrypted file.
//!
//! Call [`start`] before the groups start, and make its result a reader of steps and the API's source of metrics. Call
//! [`connect`] once the groups run, and [`stop`] after the last call and delivery.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use prometheus::Registry;

use bascule_ports::node_queries::NodeQueries;
use bascule_storage::encryption::StorageCipher;
use bascule_telemetry::metrics::{self, MetricFile, Metrics};
use bascule_view::store::ViewStore;

use crate::disk::data_dir::{self, DataDir};
use crate::process::error::Error;
use crate::process::runtimes::Runtimes;
use crate::process::system::Env;
use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;

const FILE: &str = "metrics";
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// Loads past values, and adds the totals to the registry.
///
/// # Errors
/// Fails if the registry refuses them. An unreadable file only costs the past values.
pub fn start(
    folder: &DataDir,
    bootstrap: &Bootstrap,
    views: &Arc<ViewStore>,
    env: &Env,
    registry: &Registry,
    runtimes: &Runtimes,
) -> Result<Arc<Metrics>, Error> {
    // A copy of the file on another node would count everything twice.
    let context = format!("metrics 1 of node {}", bootstrap.identity.node.0);
    let file = EncryptedFile { path: folder.path().join(FILE), cipher: Arc::clone(&bootstrap.cipher), context };
    let started = Arc::new(Metrics::new(Box::new(file), Arc::clone(views), Arc::clone(&env.clock), runtimes.tasks()));
    metrics::register(&started, registry).map_err(|error| Error::Metrics { why: error.to_string() })?;
    Ok(started)
}

/// Answers other nodes, and starts to close periods and to sample backlogs.
pub fn connect(metrics: &Arc<Metrics>, services: &BaseServices) {
    let nodes: Arc<dyn NodeQueries> = Arc::clone(&services.groups) as _;
    metrics.connect(&nodes, Arc::clone(&services.leads) as _);
}

/// Writes the file.
pub async fn stop(metrics: &Arc<Metrics>) {
    if tokio::time::timeout(STOP_LIMIT, metrics.stop()).await.is_err() {
        tracing::warn!("saving the metrics takes too long; the last minutes may be missing after the next start");
    }
}

struct EncryptedFile {
    path: PathBuf,
    cipher: Arc<dyn StorageCipher>,
    context: String,
}

impl MetricFile for EncryptedFile {
    fn read(&self) -> Option<Vec<u8>> {
        let content = match fs::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => Err(error.to_string()),
            Ok(encrypted) => {
                self.cipher.decrypt(self.context.as_bytes(), &encrypted).map_err(|error| error.to_string())
            }
        };
        if let Err(error) = &content {
            tracing::warn!(path = %self.path.display(), %error, "cannot read the saved metrics; starting without them");
        }
        content.ok()
    }

    fn write(&self, content: &[u8]) {
        let next = self.path.with_extension("next");
        let encrypted = self.cipher.encrypt(self.context.as_bytes(), content).map_err(|error| error.to_string());
        let written =
            encrypted.and_then(|it| data_dir::replace(&self.path, &next, &it).map_err(|error| error.to_string()));
        if let Err(error) = written {
            // The disk may be full.
            let _ = fs::remove_file(&next);
            tracing::warn!(path = %self.path.display(), %error, "cannot save the metrics; a restart would lose the newest");
        }
    }
}
