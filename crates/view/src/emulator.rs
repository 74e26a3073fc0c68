//! What differs in the view of `basculed dev --emulator`.

use std::sync::Arc;

use bascule_model::arn::Scope;
use bascule_statemachine::codec::control::keys::KeyState;
use bascule_statemachine::codec::control::schedules::{DEFAULT_GROUP, GROUP_KIND};
use bascule_statemachine::control::topology::Cluster;
use bascule_statemachine::level::resources::{API_KINDS, OIDC_PROVIDER};

use crate::{Bus, View};

impl View {
    /// Marks the view as the emulator's, and shows its cluster in `region`.
    pub(crate) fn emulate(&mut self, region: &str) {
        self.is_emulator = true;
        if let Some(cluster) = self.cluster.as_deref().filter(|cluster| cluster.scope.region() != region)
            && let Ok(scope) = Scope::new(cluster.scope.partition(), region, cluster.scope.account())
        {
            self.cluster = Some(Arc::new(Cluster { scope, ..cluster.clone() }));
        }
    }

    /// Whether this is the emulator, and it has no role with this ARN.
    #[must_use]
    pub fn is_made_up_role(&self, arn: &str) -> bool {
        self.is_emulator && self.iam.role_of(arn).is_none()
    }

    /// Whether anybody has created something whose ARN has a region.
    #[must_use]
    pub fn has_regional_resources(&self) -> bool {
        let is_changed = |bus: &Bus| !bus.rules.is_empty() || bus.policy.is_some() || !bus.tags.is_empty();
        // A reset cannot remove a key, only destroy it.
        self.keys.all().any(|key| !matches!(key.spec.state(), KeyState::Destroying | KeyState::Destroyed))
            || self.iam.accounts().map(|account| account.id).any(|account| {
                let kinds = API_KINDS.iter().filter(|it| it.kind != OIDC_PROVIDER.kind);
                let mut resources = kinds.flat_map(|it| self.resources(it.kind, account));
                resources
                    .any(|it| (&*it.kind, &*it.name) != (GROUP_KIND, DEFAULT_GROUP) || self.schedule_count(it.uid) > 0)
                    || self.buses(account).any(|bus| is_changed(bus) || !(bus.name.is_default() || bus.is_audit_bus))
                    || self.queues(account).next().is_some()
                    || self.connections(account).next().is_some()
            })
    }
}
