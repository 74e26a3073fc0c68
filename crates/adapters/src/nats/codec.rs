//! The lines of the NATS protocol that a publisher writes, and that every client reads.

use bytes::{Buf, Bytes, BytesMut};
use serde::Deserialize;

use crate::wire::Malformed;

/// Maximum size of a line. The longest is `INFO`, which lists the cluster's servers.
const LINE_LIMIT_BYTES: usize = 32 * 1_024;
/// Maximum size of a reply's headers and payload. A subscriber that echoes a large event must not end the connection.
const MESSAGE_LIMIT_BYTES: usize = 2 * 1_024 * 1_024;

/// A size that is no number, or does not fit the content.
pub const INVALID_SIZE: Malformed = Malformed("a message has an invalid size");

/// What the server says about itself. The addresses of other servers are left out on purpose: they are never dialled.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Info {
    pub max_payload: Option<usize>,
    pub headers: bool,
    pub tls_required: bool,
    pub tls_available: bool,
    pub nonce: String,
}

/// What the server sends.
#[derive(Debug, PartialEq, Eq)]
pub enum Reply {
    Info(Info),
    Message { subject: String, headers: Bytes, payload: Bytes },
    Ping,
    Pong,
    Ok,
    Error(String),
}

/// The line before the content of a message.
#[derive(Debug, PartialEq, Eq)]
pub struct Head {
    pub subject: String,
    /// Empty if the message asks for no reply.
    pub reply_to: String,
    pub header_bytes: usize,
    /// With the headers.
    pub total_bytes: usize,
}

impl Head {
    /// Reads `[H]MSG SUBJECT SID [REPLY-TO] [HEADER-BYTES] TOTAL-BYTES`. Returns `None` for any other operation.
    pub fn parse(line: &str) -> Result<Option<Self>, Malformed> {
        let mut words = line.split_ascii_whitespace();
        let has_headers = match words.next() {
            Some(operation) if operation.eq_ignore_ascii_case("MSG") => false,
            Some(operation) if operation.eq_ignore_ascii_case("HMSG") => true,
            _ => return Ok(None),
        };
        let mut size = || words.next_back().and_then(|word| word.parse::<usize>().ok()).ok_or(INVALID_SIZE);
        let total_bytes = size()?;
        let header_bytes = if has_headers { size()? } else { 0 };
        let subject = words.next().filter(|_| header_bytes <= total_bytes).ok_or(INVALID_SIZE)?.to_owned();
        Ok(Some(Self { subject, reply_to: words.nth(1).unwrap_or_default().to_owned(), header_bytes, total_bytes }))
    }

    pub fn payload_bytes(&self) -> usize {
        self.total_bytes - self.header_bytes
    }

    /// Returns the headers and the payload from the input after the line, if they are complete.
    pub fn content<'a>(&self, input: &'a [u8]) -> Result<Option<&'a [u8]>, Malformed> {
        let Some(content) = input.get(..self.total_bytes.saturating_add(2)) else { return Ok(None) };
        content.strip_suffix(b"\r\n").map(Some).ok_or(INVALID_SIZE)
    }
}

/// Returns the first line of `input` and where the rest begins, if the line is complete.
pub fn line(input: &[u8]) -> Result<Option<(String, usize)>, Malformed> {
    match input.iter().take(LINE_LIMIT_BYTES).position(|byte| *byte == b'\n') {
        Some(end) => Ok(Some((String::from_utf8_lossy(&input[..end]).trim_end().to_owned(), end + 1))),
        None if input.len() < LINE_LIMIT_BYTES => Ok(None),
        None => Err(Malformed("a line is longer than 32 KiB")),
    }
}

/// Takes one reply off the front of `input`, if it is complete.
pub fn decode(input: &mut BytesMut) -> Result<Option<Reply>, Malformed> {
    let Some((line, start)) = line(input)? else { return Ok(None) };
    if let Some(head) = Head::parse(&line)? {
        return message(input, start, head);
    }
    let (operation, rest) = line.split_once([' ', '\t']).unwrap_or((line.as_str(), ""));
    let reply = match operation.to_ascii_uppercase().as_str() {
        "INFO" => Reply::Info(serde_json::from_str(rest).map_err(|_| Malformed("INFO is not the expected JSON"))?),
        "PING" => Reply::Ping,
        "PONG" => Reply::Pong,
        "+OK" => Reply::Ok,
        "-ERR" => Reply::Error(rest.trim().trim_matches('\'').to_owned()),
        _ => return Err(Malformed("it is not the NATS protocol")),
    };
    input.advance(start);
    Ok(Some(reply))
}

/// The content begins at `start`.
fn message(input: &mut BytesMut, start: usize, head: Head) -> Result<Option<Reply>, Malformed> {
    if head.total_bytes > MESSAGE_LIMIT_BYTES {
        return Err(Malformed("a message is larger than 2 MiB"));
    }
    if head.content(&input[start..])?.is_none() {
        return Ok(None);
    }
    input.advance(start);
    let mut payload = input.split_to(head.total_bytes).freeze();
    input.advance(2);
    Ok(Some(Reply::Message { subject: head.subject, headers: payload.split_to(head.header_bytes), payload }))
}

/// Formats a message's headers. Those with an empty value are left out.
pub fn headers(fields: &[(&str, &str)]) -> String {
    let mut block = "NATS/1.0\r\n".to_owned();
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        block.extend([*name, ": ", *value, "\r\n"]);
    }
    block + "\r\n"
}

/// Appends a message that asks for a reply.
pub fn publish(output: &mut BytesMut, subject: &str, reply_to: &str, headers: &str, body: &[u8]) {
    let line = format!("HPUB {subject} {reply_to} {} {}\r\n{headers}", headers.len(), headers.len() + body.len());
    output.extend_from_slice(line.as_bytes());
    output.extend_from_slice(body);
    output.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_refused_before_the_content_arrives() {
        let endless = "INFO ".repeat(LINE_LIMIT_BYTES);
        for text in ["MSG a 1 2097153\r\n", "MSG a 1 18446744073709551615\r\n", "HMSG a 1 3 2\r\nab\r\n", &endless] {
            assert!(decode(&mut BytesMut::from(text)).is_err(), "{text:.40}");
        }
    }

    #[test]
    fn mutated_nats_replies_are_decoded_or_refused() {
        let valid = "INFO {\"max_payload\":9,\"nonce\":\"n\"} \r\nPING\r\npong\r\n+OK\r\n-ERR 'no'\r\n\
                     MSG a.1 1 4\r\n{\r\n}\r\nHMSG a.2 1 r 16 18\r\nNATS/1.0 503\r\n\r\n{}\r\n";
        crate::wire::check_mutations(valid.as_bytes(), decode);
    }
}
