//! The steps of a node's start, from the admin listener to the checks that run while it serves.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::Counter;
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use bascule_keyring::seal::Seal;
use bascule_model::ambient::TaskKind;

use crate::audit::copies;
use crate::disk::databases::Databases;
use crate::disk::node_audit::NodeAudit;
use crate::disk::scrub::Scrub;
use crate::disk::{file_copies, log_format};
use crate::limits::ADMIN_STOP_LIMIT_MS;
use crate::maintenance::repair::monitor::RepairMonitor;
use crate::process::error::Error;
use crate::services::admin::{self, Admin};
use crate::services::admin_access::AdminAccess;
use crate::services::bootstrap::{self, Bootstrap};
use crate::services::{file_watch, own_audit_logs, seal_watch, watchdog};
use crate::startup::node::RunningNode;
use crate::startup::node_run::{NodeRun, ProcessContext};
use crate::startup::run::RunOptions;
use crate::telemetry::metrics;
use crate::trust::cert_watcher::CertWatcher;
use crate::trust::listener_certificates::{self, Reloader};
use crate::trust::seal;
use crate::trust::seal::proof::SealedNode;

/// The result of a successful start.
pub(super) struct StartedNode {
    pub(super) bootstrap: Bootstrap,
    pub(super) running_node: RunningNode,
    pub(super) reload_failures: Counter<u64>,
    _scrub: Scrub,
}

/// Triggers the checks that the node could start again.
pub(super) struct RestartChecks {
    pub(super) seal: Arc<Notify>,
    pub(super) files: file_watch::FileWatch,
}

impl NodeRun<'_> {
    /// Starts the admin listener. It starts first so that a long recovery can be monitored.
    pub(super) async fn start_admin(&mut self, context: &ProcessContext) -> Result<(SocketAddr, AdminHandle), Error> {
        let address = self.options.settings.listen.admin;
        let failed = |source| Error::Socket { key: "listen.admin", address, source };
        let socket = TcpListener::bind(address).await.map_err(failed)?;
        let bound = socket.local_addr().map_err(failed)?;
        let RunOptions { settings, sources, .. } = &mut *self.options;
        if settings.dev_folder.is_some() && settings.delivery.token_issuer.is_none() {
            // The port may be known only now. As a default, it is also in the settings that a reload reads.
            settings.delivery.token_issuer = Some(format!("http://{bound}"));
            sources.defaults.push(("delivery.token_issuer", format!("http://{bound}")));
        }
        let (stop, stopped) = watch::channel(false);
        let (done, ended) = tokio::sync::oneshot::channel();
        let (readiness, metrics) = (Arc::clone(&context.readiness), Arc::clone(&context.metrics));
        let access = AdminAccess::load(&self.options.settings)?;
        access.watch(&context.metrics.meter(), &self.reloader(context));
        let admin = Admin {
            access,
            readiness,
            metrics,
            revocations: Arc::clone(&context.revocations),
            auditor: Arc::clone(&context.auditor),
        };
        let work = async move {
            if let Err(error) = admin::serve(socket, admin, stopped).await {
                tracing::error!(%error, "the admin listener failed");
            }
            let _ = done.send(());
        };
        self.runtimes.tasks().spawn(TaskKind::Listener, Box::pin(work));
        Ok((bound, AdminHandle { stop, ended }))
    }

    /// If the seal needs a wait, `/readyz` and systemd show the reason.
    pub(super) async fn open_seal(&self, context: &ProcessContext) -> Result<Seal, Error> {
        context
            .showing_waits(async |waiting| {
                seal::open_at_start(&self.options.settings, self.runtimes.tasks(), waiting).await
            })
            .await
    }

    fn reloader(&self, context: &ProcessContext) -> Reloader {
        Reloader { spawn: self.runtimes.tasks(), failures: metrics::reload_failures(&context.metrics.meter()) }
    }

    pub(super) async fn start(
        &self,
        context: &ProcessContext,
        kept: &mut Option<Databases>,
    ) -> Result<StartedNode, Error> {
        let (settings, tasks) = (&self.options.settings, self.runtimes.tasks());
        let meter = context.metrics.meter();
        let bootstrap = bootstrap::load(
            settings,
            &self.options.folder,
            None,
            &context.env,
            self.options.injected_fault,
            Arc::clone(&tasks),
        )?;
        let clock = Arc::clone(&context.env.clock);
        let reload_failures =
            metrics::watch_certificates(&meter, &bootstrap.tls, &bootstrap.renewal, Arc::clone(&clock));
        tasks.spawn(TaskKind::Maintenance, Box::pin(Arc::clone(&bootstrap.renewal).run(Arc::clone(&tasks))));
        let (tls, failures) = (Arc::clone(&bootstrap.tls), reload_failures.clone());
        let watcher = CertWatcher { tls, clock, spawn: Arc::clone(&tasks), failures };
        // This is a critical task: without it, the listener would miss updated revocation lists.
        tasks.spawn(TaskKind::Listener, Box::pin(watcher.watch()));
        let own = bootstrap.listener_certificates.clone();
        for (listener, certificate) in [("aws", own.https), ("console", own.browsers)] {
            let Some(certificate) = certificate else { continue };
            listener_certificates::watch(listener, certificate, &meter, &self.reloader(context));
        }
        let identity = &bootstrap.identity;
        tracing::info!(cluster = %identity.cluster, groups = identity.groups, "loaded keys and certificates");
        self.complete_audit_logs(context, &bootstrap).await?;
        let how =
            (self.options.loss, self.options.injected_fault.sync(), settings.compression, settings.row_memory_bytes);
        let clock = Arc::clone(&context.env.clock);
        let databases = kept.insert(Databases::open(
            (&self.options.folder, identity),
            &bootstrap.cipher,
            clock,
            how,
            meter.clone(),
            &tasks,
            || {
                NodeAudit::open(
                    identity.node,
                    &settings.audit,
                    &bootstrap.keys.at_rest,
                    &context.env,
                    Arc::clone(&tasks),
                )
            },
        )?);
        tracing::info!("the databases are open");
        if let Err(error) = log_format::mark_keys_file(&self.options.folder, identity.cluster) {
            tracing::warn!(%error, "cannot update the format of the file `keys`; the next start tries again");
        }
        let storage = (&bootstrap, &*databases);
        let (folder, metrics) = (&self.options.folder, &context.metrics);
        let build = context.showing_waits(async |waiting| {
            RunningNode::build(settings, folder, storage, &context.env, metrics, &self.runtimes, waiting).await
        });
        let running_node = build.await?;
        let scrub = self.watch_for_damage(context, storage, &running_node);
        Ok(StartedNode { bootstrap, running_node, reload_failures, _scrub: scrub })
    }

    /// Fetches what the audit logs lack. If that needs a wait, `/readyz` and systemd show the reason.
    async fn complete_audit_logs(&self, context: &ProcessContext, bootstrap: &Bootstrap) -> Result<(), Error> {
        let (settings, env) = (&self.options.settings, &context.env);
        context
            .showing_waits(async |waiting| {
                own_audit_logs::complete_own_logs(settings, bootstrap, env, &self.runtimes, waiting).await
            })
            .await
    }

    /// Ends the startup phase of readiness, and starts the watchdog.
    pub(super) fn watch_readiness(&self, context: &ProcessContext, started: &StartedNode) -> RestartChecks {
        let (services, clock) = (started.running_node.services(), Arc::clone(&context.env.clock));
        context.readiness.serving(services, Arc::clone(&clock));
        let node = SealedNode {
            settings: self.options.settings.clone(),
            renewal: Arc::clone(&started.bootstrap.renewal),
            key_folder: started.bootstrap.key_providers.folder(),
            spawn: self.runtimes.tasks(),
        };
        let seal = seal_watch::start(node, &context.readiness, Arc::clone(&clock), &context.metrics.meter());
        let settings = &self.options.settings;
        let watched = (&context.readiness, Arc::downgrade(&started.bootstrap.payload_crypto));
        let files = file_watch::start(settings, watched, &context.metrics.meter(), &self.runtimes.tasks());
        crate::services::load::start(
            services,
            &context.readiness,
            clock,
            &context.metrics.meter(),
            &*self.runtimes.tasks(),
        );
        let folders = (&self.options.settings, &self.options.folder);
        watchdog::start(folders, services, &context.readiness, &context.metrics.meter(), &*self.runtimes.tasks());
        RestartChecks { seal, files }
    }

    /// Starts the scrub, and the task that acts on its findings.
    fn watch_for_damage(
        &self,
        context: &ProcessContext,
        (bootstrap, databases): (&Bootstrap, &Databases),
        node: &RunningNode,
    ) -> Scrub {
        let (data, tasks, meter) = (self.options.folder.path(), self.runtimes.tasks(), context.metrics.meter());
        let mut parts = databases.scrubbed_parts();
        let mut files = Arc::clone(&bootstrap.renewal)
            .with_files_locked(file_copies::check(data.to_owned(), Arc::clone(&databases.tables)));
        // The copies must exist even if the scrub is off, or the node stops before its first pass.
        files(&mut |_| true);
        parts.push(("files", files));
        parts.push(copies::scrubbing::part(&databases.audit.folder));
        let clock = &context.env.clock;
        let scrub = Scrub::start(self.options.settings.scrub, parts, Arc::clone(clock), &meter, &*tasks);
        let (watched, findings) = ((&node.services().groups, databases), scrub.findings.clone());
        let monitor =
            RepairMonitor::start(data.to_owned(), watched, findings, Arc::clone(clock), Arc::clone(&tasks), &meter);
        tasks.spawn(TaskKind::Maintenance, Box::pin(monitor.run()));
        scrub
    }
}

/// A handle for stopping the admin listener, which stops last.
pub(super) struct AdminHandle {
    stop: watch::Sender<bool>,
    ended: tokio::sync::oneshot::Receiver<()>,
}

impl AdminHandle {
    pub(super) async fn stop(self) {
        self.stop.send_replace(true);
        // Use a timeout so that a scraper's open connection cannot delay the exit.
        let _ = timeout(Duration::from_millis(ADMIN_STOP_LIMIT_MS), self.ended).await;
    }
}
