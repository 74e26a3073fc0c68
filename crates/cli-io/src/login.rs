//! Exchanges an OpenID Connect token for a role certificate, and keeps that in a folder with a context file.
//!
//! In: the address of the AWS endpoint, a role, and the file of a token.
//! Out: a folder that the CLI and the clients can use as their context.
//! Never: sending the private key, or printing the token.

mod exchange;
mod folder;

use std::path::PathBuf;
use std::time::Duration;

use bascule_pki::{pem, request};

use crate::error::Error;
use crate::inputs;
use crate::limits::PEM_FILE_MAX_BYTES;

pub use exchange::Issued;

const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_LONGEST: Duration = Duration::from_secs(30);

/// What to log in as, and where to keep the result.
#[derive(Debug)]
pub struct Login {
    /// The AWS endpoint, as `https://HOST:PORT`.
    pub url: String,
    /// The CAs that verify it, if the system's do not.
    pub ca: Option<PathBuf>,
    /// The file with the token.
    pub token_file: PathBuf,
    /// The ARN of the role.
    pub role_arn: String,
    /// The name of the session.
    pub session_name: String,
    /// How long the certificate lasts.
    pub seconds: u32,
    /// The gRPC endpoints for the context file.
    pub endpoints: Vec<String>,
    /// The folder to write to.
    pub out: PathBuf,
    /// The CAs that the cluster named last. They are trusted too, so that renewals outlast a rotation of its CA.
    pub learned_authorities: String,
}

impl Login {
    /// Gets a certificate for a new key, and replaces the files in the folder.
    ///
    /// # Errors
    /// Fails if a file cannot be read or written, or the cluster gives no certificate.
    pub async fn run(&mut self) -> Result<Issued, Error> {
        folder::check_unused(&self.out)?;
        // Both files are read each time, because the kubelet replaces them.
        let token = inputs::text("token file", &self.token_file, PEM_FILE_MAX_BYTES)?;
        let read = |path: &PathBuf| inputs::pem("CA file", path, &inputs::bytes("CA file", path, PEM_FILE_MAX_BYTES)?);
        let given = self.ca.as_ref().map(read).transpose()?;
        let (request, key) = request::certificate_request().map_err(|error| self.unavailable(error))?;
        let issued = self.exchange(given.as_deref(), token.trim(), &request).await?;
        let mut authorities = pem::blocks(&issued.ca_certificates);
        let more: Vec<_> = pem::blocks(given.as_deref().unwrap_or_default());
        authorities.extend(more.into_iter().filter(|block| !issued.ca_certificates.contains(block)));
        folder::write(&self.out, &self.endpoints, &authorities.concat(), &issued.certificate, &key)?;
        self.learned_authorities.clone_from(&issued.ca_certificates);
        Ok(issued)
    }

    /// The context file that [`Login::run`] writes.
    #[must_use]
    pub fn context_file(&self) -> PathBuf {
        self.out.join(folder::CONTEXT)
    }

    fn unavailable(&self, why: impl ToString) -> Error {
        Error::LoginUnavailable { url: self.url.clone(), why: why.to_string() }
    }
}

/// Decides when to log in again: after half of a certificate's lifetime, and after a failure soon.
#[derive(Debug)]
pub struct Renewals {
    lifetime: Duration,
    has_succeeded: bool,
    retry: Duration,
}

impl Renewals {
    /// Begins before the first login.
    #[must_use]
    pub const fn new(seconds: u32) -> Self {
        Self { lifetime: Duration::from_secs(seconds as u64), has_succeeded: false, retry: RETRY_FIRST }
    }

    /// Returns the pause after a login that ended with this error, or `None` to give up. Only the first login can give
    /// up: there a refusal is most likely a mistake in the arguments, which should be seen at once.
    pub fn pause_after(&mut self, error: Option<&Error>) -> Option<Duration> {
        let Some(error) = error else {
            (self.has_succeeded, self.retry) = (true, RETRY_FIRST);
            return Some(self.lifetime / 2);
        };
        let pause = self.retry;
        self.retry = (pause * 2).min(RETRY_LONGEST);
        (self.has_succeeded || matches!(error, Error::LoginUnavailable { .. })).then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_of_the_first_login_ends_the_renewals() {
        let refused = Error::LoginRefused { code: String::new(), message: String::new() };
        let down = Error::LoginUnavailable { url: String::new(), why: String::new() };
        assert_eq!(Renewals::new(900).pause_after(Some(&refused)), None);
        let (mut renewals, (refused, down)) = (Renewals::new(900), (Some(&refused), Some(&down)));
        let results = [down, down, None, refused, down, down, down, down, down, down, None, down];
        let pauses = results.map(|error| renewals.pause_after(error).unwrap().as_secs());
        assert_eq!(pauses, [1, 2, 450, 1, 2, 4, 8, 16, 30, 30, 450, 1]);
    }
}
