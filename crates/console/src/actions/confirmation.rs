//! Makes sure that a confirmation counts once, and only for the change that its page showed.

use std::collections::BTreeSet;

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_keyring::signature::sha256_hex;
use bascule_model::connection::Secret;

use crate::limits::OPEN_FORMS_LIMIT_COUNT;
use crate::params::invalid;
use crate::visit::Visit;

/// The forms of a session that were shown, but not confirmed yet.
pub(crate) struct OpenForms {
    last_id: u64,
    ids: BTreeSet<u64>,
}

impl OpenForms {
    /// Each node starts at a random id, so that a form that was confirmed on one node is not open on another.
    pub(crate) fn new(random: &Secret) -> Self {
        let last_id = random.reveal().get(..15).and_then(|digits| u64::from_str_radix(digits, 16).ok());
        Self { last_id: last_id.unwrap_or_default(), ids: BTreeSet::new() }
    }

    fn open(&mut self) -> u64 {
        self.last_id += 1;
        self.ids.insert(self.last_id);
        if self.ids.len() > OPEN_FORMS_LIMIT_COUNT {
            self.ids.pop_first();
        }
        self.last_id
    }
}

/// Whether htmx sent the form for a preview. That is no confirmation, even if the confirm button has the focus.
pub(super) fn is_typing(visit: &Visit<'_>) -> bool {
    visit.request.headers.contains_key("hx-request")
}

pub(super) fn hidden_fields(visit: &Visit<'_>, command: &str) -> Html {
    html! {
        @if !is_typing(visit) { input type="hidden" name="form_id" value=(visit.session.open_forms.lock().open()); }
        input type="hidden" name="shown" value=(sha256_hex(command.as_bytes()));
    }
}

/// Whether the request confirms a change. Fails for a form that was confirmed before, as by a double click.
pub(super) fn take(visit: &Visit<'_>) -> Result<bool, Refusal> {
    if visit.field("confirm", "") != "yes" || is_typing(visit) {
        return Ok(false);
    }
    let is_open = visit.field("form_id", "").parse().is_ok_and(|id| visit.session.open_forms.lock().ids.remove(&id));
    let message = "This form was already sent, or is too old. Check whether the change was made before you repeat it.";
    if is_open { Ok(true) } else { Err(invalid(message)) }
}

/// Refuses a change that differs from the one that its page showed. Some changes are computed from a rule or target,
/// which another user could edit before the confirmation arrives.
pub(super) fn ensure_as_shown(visit: &Visit<'_>, dry_run: bool, command: &str) -> Result<(), Refusal> {
    if dry_run || visit.field("shown", "") == sha256_hex(command.as_bytes()) {
        return Ok(());
    }
    Err(invalid("The resource has changed since you saw this page. Nothing was done. Read the page again."))
}
