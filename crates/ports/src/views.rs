//! The port through which the control group updates or rebuilds a node's view.

use bascule_model::uid::ControlIndex;
use bascule_statemachine::control::state::{Effect, State};

/// Maintains the view. Called from apply in index order, so methods must not block.
pub trait Views: Send + Sync {
    /// Replaces the view with the state at `index`, at startup or after installing a snapshot.
    fn rebuild(&self, index: ControlIndex, state: State);

    /// Applies the effects of the entries up to `index`.
    fn applied(&self, index: ControlIndex, effects: Vec<Effect>);
}
