//! Checks regularly that this node can sign with each key at a signer, so that an outage shows long before a renewal.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use opentelemetry::metrics::Meter;

use bascule_keyring::signer::{ExternalKey, PROBE, Signers};
use bascule_model::ambient::{Spawn, TaskKind};
use bascule_targets::role_tokens::{documents, schedule, stored_keys};
use bascule_view::View;
use bascule_view::store::ViewStore;

use super::files::RotatedFiles;

/// The pause between two checks. Providers log and bill each signature.
const CHECK_INTERVAL_MS: u64 = 60_000;
/// The same after a failure.
const RETRY_INTERVAL_MS: u64 = 5_000;
/// How often to look for other keys, which are checked at once.
const POLL_MS: u64 = 1_000;

/// The outcome of the last check.
#[derive(Default)]
pub(super) struct SignerWatch(Mutex<Checked>);

#[derive(Default, Clone, PartialEq)]
enum Checked {
    #[default]
    NotYet,
    NoSigner,
    Signs,
    Fails(String),
}

impl SignerWatch {
    /// Starts the checks, which end with the returned value.
    pub(super) fn start(
        files: &Arc<RotatedFiles>,
        views: &Arc<ViewStore>,
        meter: &Meter,
        spawn: &Arc<dyn Spawn>,
    ) -> Arc<Self> {
        let watch = Arc::new(Self::default());
        let weak = Arc::downgrade(&watch);
        meter
            .u64_observable_gauge("bascule_signer_up")
            .with_description(
                "1 if this node could sign with all keys at the signer in its last check, else 0. Absent without a signer.",
            )
            .with_callback(move |observer| match weak.upgrade().map(|watch| watch.last()) {
                Some(Checked::Signs) => observer.observe(1, &[]),
                Some(Checked::Fails(_)) => observer.observe(0, &[]),
                _ => {}
            })
            .build();
        let work = run(Arc::downgrade(&watch), Arc::downgrade(files), Arc::downgrade(views), Arc::clone(spawn));
        spawn.spawn(TaskKind::Maintenance, Box::pin(work));
        watch
    }

    fn last(&self) -> Checked {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns what follows the node's name in the cluster's status, which is empty if all is well. Returns `None`
    /// before the first check.
    pub(super) fn problem(&self, files: &RotatedFiles, view: &View) -> Option<String> {
        let (state, keys) = (&view.cluster.as_ref()?.rotation, files.status.summary());
        let is_elsewhere = keys.authorities.iter().any(|it| it.active && it.signer() != state.signer);
        Some(match self.last() {
            Checked::NotYet => return None,
            Checked::Fails(why) => format!(
                "cannot sign with {why}. The certificates or role tokens of that key are not issued or renewed \
                 (docs/security/signer.md)"
            ),
            _ if is_elsewhere && !state.signer.is_empty() && state.step().is_none() => format!(
                "has a CA whose key is not at the signer `{}`, as after a restore or recovery: run `bascule cluster \
                 rotation start ca`, and retire the old keys",
                state.signer
            ),
            _ => String::new(),
        })
    }
}

async fn run(watch: Weak<SignerWatch>, files: Weak<RotatedFiles>, views: Weak<ViewStore>, spawn: Arc<dyn Spawn>) {
    let (mut checked_keys, mut waited_ms) = (None, 0);
    while let (Some(watch), Some(files), Some(view)) =
        (watch.upgrade(), files.upgrade(), views.upgrade().map(|it| it.current()))
    {
        let (keys, before) = (external_keys(&files, &view), watch.last());
        drop(view);
        let was_failing = matches!(before, Checked::Fails(_));
        if checked_keys.as_ref() != Some(&keys)
            || waited_ms >= if was_failing { RETRY_INTERVAL_MS } else { CHECK_INTERVAL_MS }
        {
            let now = check(&files.signers, &keys).await;
            match &now {
                Checked::Fails(why) if now != before => {
                    tracing::error!(why, "this node cannot sign certificates or role tokens (docs/security/signer.md)");
                }
                Checked::Signs if was_failing => {
                    tracing::info!("the signer works again");
                    // A node that started during the outage lacks its certificates for joining nodes.
                    let files = Arc::clone(&files);
                    spawn.block(TaskKind::Maintenance, Box::new(move || drop(files.publish())));
                }
                _ => {}
            }
            *watch.0.lock().unwrap_or_else(PoisonError::into_inner) = now;
            (checked_keys, waited_ms) = (Some(keys), 0);
        }
        drop((watch, files));
        tokio::time::sleep(Duration::from_millis(POLL_MS)).await;
        waited_ms += POLL_MS;
    }
}

/// The keys of the CAs, and those of role tokens that sign now or later.
fn external_keys(files: &RotatedFiles, view: &View) -> Vec<ExternalKey> {
    let mut keys = files.external_keys.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let of_tokens = stored_keys(view).map(|(keys, _)| keys).unwrap_or_default();
    let signing = schedule::signing(&of_tokens, files.env.clock.wall());
    keys.extend(of_tokens.iter().skip(signing).filter_map(documents::external));
    keys
}

async fn check(signers: &dyn Signers, keys: &[ExternalKey]) -> Checked {
    for key in keys {
        if let Err(error) = signers.sign(key, PROBE).await {
            return Checked::Fails(format!("the key `{}`: {error}", key.identifier));
        }
    }
    if keys.is_empty() { Checked::NoSigner } else { Checked::Signs }
}
