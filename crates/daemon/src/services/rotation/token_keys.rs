//! Replaces and withdraws the keys of role tokens during a rotation.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bascule_statemachine::codec::control::Kind;
use bascule_statemachine::level::Feature;
use bascule_targets::limits::ROLE_TOKEN_KEY_DELAY_DEFAULT_SECONDS;
use bascule_targets::role_tokens::rotation::{self, KeyMaker};
use bascule_targets::role_tokens::{KeysError, stored_keys};
use bascule_view::View;

use super::{BUSY_POLL_MS, RotationWorker};

/// How long a node waits for the leader to create a key, before it reports that.
const LEADER_LIMIT_MS: u64 = 20_000;

fn failed(why: impl Display) -> String {
    format!("cannot replace the key of role tokens: {why}")
}

fn has_tokens(view: &View) -> bool {
    view.cluster.as_ref().is_some_and(|cluster| cluster.has(Feature::RoleTokens))
}

impl RotationWorker {
    /// Adds a key if `is_due`. Every node tries, so that it is also added while the leader runs an older build. At a
    /// signer only the leader does, because each other node would leave an unused key there.
    pub(super) async fn replace_token_key(
        &self,
        step_at: u64,
        is_due: impl Fn(&View) -> Result<bool, KeysError>,
    ) -> Result<(), String> {
        for _ in 0..LEADER_LIMIT_MS / BUSY_POLL_MS {
            let view = self.view_store.current();
            if !has_tokens(&view) || !is_due(&view).map_err(failed)? {
                return Ok(());
            }
            if rotation::signer(&view).is_empty() || self.is_leader() {
                let kind = self.next_token_key(step_at, &view).await.map_err(failed)?;
                return self.change_token_keys(kind, &view, &is_due).await;
            }
            tokio::time::sleep(Duration::from_millis(BUSY_POLL_MS)).await;
        }
        Err(failed("the control group's leader has not created it at the signer yet"))
    }

    async fn next_token_key(&self, step_at: u64, view: &View) -> Result<Kind, KeysError> {
        let (files, mut candidate) = (&self.files, self.token_candidate.lock().await);
        let key = match candidate.take().filter(|(made_at, key)| *made_at == step_at && !key.signer.is_empty()) {
            Some((_, key)) => key,
            None => {
                let (root, entropy) = (Arc::clone(&files.keys.root), Arc::clone(&files.env.entropy));
                let maker = KeyMaker { root, signers: Arc::new(files.signers.clone()), entropy };
                maker.make(view, rotation::signer(view), None).await?
            }
        };
        *candidate = Some((step_at, key.clone()));
        let delay_ms = u64::from(ROLE_TOKEN_KEY_DELAY_DEFAULT_SECONDS) * 1_000;
        rotation::add_key(view, key, Some(delay_ms), files.env.clock.wall())
    }

    pub(super) async fn retire_token_keys(&self) -> Result<(), String> {
        let view = self.view_store.current();
        let change = |view: &View| rotation::retire(view, self.files.env.clock.wall());
        if !has_tokens(&view) {
            return Ok(());
        }
        let Some(kind) = change(&view).map_err(failed)? else { return Ok(()) };
        self.change_token_keys(kind, &view, &|view: &View| Ok(change(view)?.is_some())).await
    }

    /// Proposes a change that was built from `view`. It is no failure if another node was faster.
    async fn change_token_keys(
        &self,
        kind: Kind,
        view: &View,
        is_due: &impl Fn(&View) -> Result<bool, KeysError>,
    ) -> Result<(), String> {
        match self.propose_if(kind, stored_keys(view).map_err(failed)?.1).await {
            Err(why) if is_due(&self.view_store.current()).map_err(failed)? => Err(failed(why)),
            _ => Ok(()),
        }
    }
}
