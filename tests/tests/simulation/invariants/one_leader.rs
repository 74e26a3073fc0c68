//! Each term has at most one leader, and each voter votes at most once per term.

use super::super::run::SimState;

pub(super) fn check(sim: &SimState) -> Vec<String> {
    let mut wrong = sim.env.leads.twice();
    wrong.extend(sim.env.network.voted_twice());
    wrong
}
