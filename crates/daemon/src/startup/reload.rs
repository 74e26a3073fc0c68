//! Applies a changed configuration to a running node.

use std::sync::atomic::Ordering;

use crate::config::changes::changed_sections;
use crate::config::{self, Settings};
use crate::process::system::System;
use crate::services::bootstrap;
use crate::startup::node_run::{NodeRun, ProcessContext};
use crate::startup::start_steps::StartedNode;
use crate::trust::sandbox;

impl NodeRun<'_> {
    /// Reloads the log level and certificates. On an error, the previous values stay in use. Returns the settings
    /// that it has read, if they are valid.
    pub(super) fn reload(&mut self, context: &ProcessContext, started: &StartedNode) -> Option<Settings> {
        context.notify.reloading(System.monotonic_us());
        let tls = &started.bootstrap.tls;
        let (certificates, next) = match config::read(&self.options.sources) {
            Ok(mut next) => {
                next.tls.seal = self.options.settings.seal().clone();
                next.tls.signers = self.options.settings.tls.signers.clone();
                let rest = changed_sections(&self.options.settings, &next);
                context.levels.iter().for_each(|levels| levels.set(next.log.level));
                tracing::info!(from = %next.log.level, "log level set");
                let replaced = tls.replace(bootstrap::source(&next.tls));
                if replaced.is_ok() {
                    sandbox::check_reload(&self.options.settings, &next);
                    started.bootstrap.renewal.replace(next.tls.clone());
                    self.options.settings.tls.clone_from(&next.tls);
                }
                self.options.settings.log.level = next.log.level;
                if !rest.is_empty() {
                    tracing::warn!(
                        sections = rest.join(" "),
                        "changes in these configuration sections take effect only after a restart"
                    );
                }
                (replaced, Some(next))
            }
            Err(refused) => {
                for problem in &refused.0 {
                    tracing::error!(%problem, "the new configuration is invalid; keeping the previous one");
                }
                (tls.reload(), None)
            }
        };
        match certificates {
            Ok(()) => {
                tracing::info!(generation = tls.generation(), "certificate files were reloaded")
            }
            Err(error) => {
                started.reload_failures.add(1, &[]);
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    "cannot reload the certificates; keeping the previous ones"
                );
            }
        }
        if let Some(files) = &started.bootstrap.files {
            files.folder.reopen();
        }
        started.bootstrap.must_reopen_logs.store(true, Ordering::Relaxed);
        context.notify.ready();
        next
    }
}
