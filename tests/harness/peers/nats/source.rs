//! Fills the stream of a real server, and manages the consumers that pipes read.

use std::io::Write;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::{Server, call, reply};
use crate::Outcome;

/// The messages that are written before their acknowledgements are read.
const WINDOW_MESSAGES: usize = 500;

impl Server {
    /// Creates a durable pull consumer with explicit acknowledgements, unless `config` says otherwise.
    ///
    /// # Errors
    /// Fails if the server refuses.
    pub fn add_consumer(&self, name: &str, config: &Value) -> Outcome {
        let mut all = json!({ "durable_name": name, "ack_policy": "explicit" });
        config.as_object().into_iter().flatten().for_each(|(key, value)| all[key] = value.clone());
        let request = json!({ "stream_name": "EVENTS", "config": all }).to_string();
        call(&mut self.connect()?, &format!("CONSUMER.CREATE.EVENTS.{name}"), &request).map(drop)
    }

    /// Calls `INFO` or `DELETE` for a consumer.
    ///
    /// # Errors
    /// Fails if the server refuses.
    pub fn consumer(&self, verb: &str, name: &str) -> Outcome<Value> {
        call(&mut self.connect()?, &format!("CONSUMER.{verb}.EVENTS.{name}"), "")
    }

    /// The number of a consumer's messages that are not acknowledged.
    ///
    /// # Errors
    /// Fails if the server cannot be asked.
    pub fn unacknowledged(&self, name: &str) -> Outcome<u64> {
        let info = self.consumer("INFO", name)?;
        ["num_pending", "num_ack_pending"].iter().map(|count| info[count].as_u64().context("no count")).sum()
    }

    /// Stores messages under `events.piped`, each with the header `Color: red`.
    ///
    /// # Errors
    /// Fails unless the stream has acknowledged all.
    pub fn produce(&self, bodies: &[impl AsRef<[u8]>]) -> Outcome {
        let (mut connection, headers) = (self.connect()?, "NATS/1.0\r\nColor: red\r\n\r\n");
        for window in bodies.chunks(WINDOW_MESSAGES) {
            let mut output = Vec::new();
            for body in window.iter().map(AsRef::as_ref) {
                let total = headers.len() + body.len();
                write!(output, "HPUB events.piped reply {} {total}\r\n{headers}", headers.len())?;
                output.extend([body, b"\r\n"].concat());
            }
            connection.get_mut().write_all(&output)?;
            for _ in window {
                let reply = reply(&mut connection)?;
                ensure!(reply["error"].is_null(), "{reply}");
            }
        }
        Ok(())
    }
}
