//! Each term has at most one leader, and each voter votes at most once per term.

use super::super::run::Scene;

pub(super) fn check(scene: &Scene) -> Vec<String> {
    let mut wrong = scene.ground.leads.twice();
    wrong.extend(scene.ground.network.voted_twice());
    wrong
}
