//! Creates pipes and their roles, and waits for their status.

use bascule_api::v1::{
    CreatePipeRequest, CreatePipeResponse, GetPipeStatusRequest, GetPipeStatusResponse, SendMessageEntry,
    SendMessageRequest,
};

use crate::Outcome;
use crate::client::Client;
use crate::principals::{ACCOUNT, allow, trust};
use crate::wait::{self, WAIT_TIMEOUT};

/// The ARN of a bus of the first account.
#[must_use]
pub fn bus_arn(name: &str) -> String {
    format!("arn:aws:events:us-east-1:{ACCOUNT}:event-bus/{name}")
}

/// A pipe with default settings.
#[must_use]
pub fn pipe(name: &str, (source, target): (&str, &str), role_arn: &str) -> CreatePipeRequest {
    let (name, source, target, role_arn) = (name.to_owned(), source.to_owned(), target.to_owned(), role_arn.to_owned());
    CreatePipeRequest { name, source, target, role_arn, ..CreatePipeRequest::default() }
}

impl Client {
    /// Creates a role that pipes may assume and that allows everything, and returns its ARN.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn pipe_role(&self, name: &str) -> Outcome<String> {
        self.role(name, &trust(r#"{"Service":"pipes.amazonaws.com"}"#), &allow("*", "*")).await
    }

    /// Creates a pipe.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn create_pipe(&self, request: CreatePipeRequest) -> Outcome<CreatePipeResponse> {
        Ok(self.session().pipes().create_pipe(request).await?.into_inner())
    }

    /// Returns how a pipe is doing.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn pipe_status(&self, name: &str) -> Outcome<GetPipeStatusResponse> {
        Ok(self.session().pipes().get_pipe_status(GetPipeStatusRequest { name: name.to_owned() }).await?.into_inner())
    }

    /// Returns the first status of a pipe that `is_wanted`.
    ///
    /// # Errors
    /// Fails with the last status if none is in time.
    pub async fn pipe_until(
        &self,
        name: &str,
        is_wanted: impl Fn(&GetPipeStatusResponse) -> bool,
    ) -> Outcome<GetPipeStatusResponse> {
        let mut last = None;
        let found = wait::until_every(wait::LONG_PAUSE, "a status of the pipe", WAIT_TIMEOUT * 2, async || {
            last = Some(self.pipe_status(name).await?);
            Ok(last.clone().filter(&is_wanted))
        });
        found.await.map_err(|error| error.context(format!("the last status of pipe `{name}`: {last:?}")))
    }

    /// Sends messages, each with its group and body. In a FIFO queue, a repeat is recognized by its body.
    ///
    /// # Errors
    /// Fails if one is rejected.
    pub async fn send_all(&self, queue: &str, messages: &[(String, String)]) -> Outcome {
        let is_fifo = queue.ends_with(".fifo");
        for some in messages.chunks(10) {
            let entries = some.iter().map(|(group, body)| SendMessageEntry {
                body: body.clone(),
                message_group_id: if is_fifo { group.clone() } else { String::new() },
                message_deduplication_id: if is_fifo {
                    bascule_model::order::content_id(body.as_bytes())
                } else {
                    String::new()
                },
                ..SendMessageEntry::default()
            });
            let request =
                SendMessageRequest { queue_name: queue.to_owned(), entries: entries.collect(), ..Default::default() };
            let answer = self.session().queues().send_message(request).await?.into_inner();
            anyhow::ensure!(answer.failed_entry_count == 0, "a message was rejected: {answer:?}");
        }
        Ok(())
    }
}
