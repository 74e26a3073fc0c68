//! Fourth stage: validates the request. Handlers accept only this stage's output, so they cannot run without a permit.

use bascule_api::status::Refusal;

use crate::stack::permitted::Permitted;

/// A validated request with its permit.
pub struct Checked<T> {
    permit: Permitted,
    input: T,
}

impl<T> Checked<T> {
    /// Validates a request.
    ///
    /// # Errors
    /// Fails if `check` rejects the request.
    pub(super) fn validate<Q>(
        permit: Permitted,
        request: Q,
        check: impl FnOnce(&Permitted, Q) -> Result<T, Refusal>,
    ) -> Result<Self, Refusal> {
        let input = check(&permit, request)?;
        Ok(Self { permit, input })
    }

    /// The permit.
    #[must_use]
    pub const fn permit(&self) -> &Permitted {
        &self.permit
    }

    /// The request.
    #[must_use]
    pub const fn input(&self) -> &T {
        &self.input
    }

    /// Permit and request.
    #[must_use]
    pub fn into_parts(self) -> (Permitted, T) {
        (self.permit, self.input)
    }
}
