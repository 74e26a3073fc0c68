//! Fourth stage: validates the request. Handlers accept only this stage's output, so they cannot run without a permit.

use bascule_api::status::Refusal;

use crate::stack::authorized::Authorized;

/// A validated request with its permit.
pub struct Validated<T> {
    permit: Authorized,
    input: T,
}

impl<T> Validated<T> {
    /// Validates a request.
    ///
    /// # Errors
    /// Fails if `check` rejects the request.
    pub(super) fn validate<Q>(
        permit: Authorized,
        request: Q,
        check: impl FnOnce(&Authorized, Q) -> Result<T, Refusal>,
    ) -> Result<Self, Refusal> {
        let input = check(&permit, request)?;
        Ok(Self { permit, input })
    }

    /// The permit.
    #[must_use]
    pub const fn permit(&self) -> &Authorized {
        &self.permit
    }

    /// The request.
    #[must_use]
    pub const fn input(&self) -> &T {
        &self.input
    }

    /// Permit and request.
    #[must_use]
    pub fn into_parts(self) -> (Authorized, T) {
        (self.permit, self.input)
    }
}
