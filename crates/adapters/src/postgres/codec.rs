//! The messages of PostgreSQL's protocol, version 3.0, that a reader of an outbox needs. All values are text.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use bascule_targets::adapter::printable;
use bascule_targets::source::RECORD_LIMIT_BYTES;

use crate::wire::Malformed;

/// The largest message: a row with the largest body, and its other columns.
const MESSAGE_LIMIT_BYTES: usize = RECORD_LIMIT_BYTES + 8 * 1_024;
const ROW_LIMIT_COLUMNS: u16 = 8;
const PROTOCOL_VERSION: u32 = 3 << 16;
/// Takes the place of the version to ask for TLS.
const TLS_REQUEST_CODE: u32 = 80_877_103;

/// The values of one row. `None` is NULL.
pub(super) type Columns = Vec<Option<Bytes>>;

/// A message from the server.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// A step of the login.
    Authentication {
        code: u32,
        data: Bytes,
    },
    Row(Columns),
    /// A statement has ended, and has read or changed this many rows.
    Complete(u64),
    /// All statements have ended.
    Ready,
    Notification {
        channel: Bytes,
        payload: Bytes,
    },
    Error(ServerError),
    /// A notice, a setting or an acknowledgement.
    Ignored,
}

/// An error of the server, without the details, which can quote a row.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ServerError {
    /// The SQLSTATE.
    pub(super) code: String,
    pub(super) message: String,
}

/// SQL with the values of `$1`, `$2` and so on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Statement<'a> {
    pub(super) sql: &'a str,
    pub(super) parameters: &'a [&'a str],
}

/// Takes one message off the front of `input`.
pub(super) fn decode(input: &mut BytesMut) -> Result<Option<Reply>, Malformed> {
    let Some(&[tag, a, b, c, d]) = input.first_chunk() else { return Ok(None) };
    let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).unwrap_or(usize::MAX);
    if !(4..=MESSAGE_LIMIT_BYTES).contains(&length) {
        return Err(Malformed("a message has an impossible length, so this may not be PostgreSQL"));
    }
    if input.len() <= length {
        return Ok(None);
    }
    let body = input.split_to(length + 1).freeze().slice(5..);
    reply(tag, body).map(Some).ok_or(Malformed("a message is unknown or incomplete"))
}

fn reply(tag: u8, mut body: Bytes) -> Option<Reply> {
    Some(match tag {
        b'R' => Reply::Authentication { code: body.try_get_u32().ok()?, data: body },
        b'D' => {
            let count = body.try_get_u16().ok().filter(|count| *count <= ROW_LIMIT_COLUMNS)?;
            Reply::Row((0..count).map(|_| value(&mut body)).collect::<Option<_>>()?)
        }
        b'C' => {
            let command = text(&mut body)?;
            let last_word = std::str::from_utf8(&command).ok()?.rsplit(' ').next()?;
            Reply::Complete(last_word.parse().unwrap_or(0))
        }
        b'Z' => Reply::Ready,
        b'A' => {
            let _sender = body.try_get_u32().ok()?;
            Reply::Notification { channel: text(&mut body)?, payload: text(&mut body)? }
        }
        b'E' => Reply::Error(error(body)?),
        b'1' | b'2' | b'K' | b'N' | b'S' => Reply::Ignored,
        _ => return None,
    })
}

fn value(body: &mut Bytes) -> Option<Option<Bytes>> {
    match body.try_get_i32().ok()? {
        -1 => Some(None),
        length => usize::try_from(length).ok().filter(|it| *it <= body.len()).map(|it| Some(body.split_to(it))),
    }
}

/// Takes a string that ends with a zero byte.
fn text(body: &mut Bytes) -> Option<Bytes> {
    let text = body.split_to(body.iter().position(|byte| *byte == 0)?);
    body.advance(1);
    Some(text)
}

fn error(mut body: Bytes) -> Option<ServerError> {
    let mut error = ServerError::default();
    loop {
        match body.try_get_u8().ok()? {
            0 => return Some(error),
            b'C' => error.code = printable(text(&mut body)?.get(..5)?),
            b'M' => error.message = printable(&text(&mut body)?),
            _ => drop(text(&mut body)?),
        }
    }
}

/// Takes the one byte that answers [`tls_request`], and returns whether the server agrees.
pub(super) fn decode_tls_answer(input: &mut BytesMut) -> Result<Option<bool>, Malformed> {
    match input.try_get_u8() {
        Err(_) => Ok(None),
        Ok(b'S') => Ok(Some(true)),
        Ok(b'N') => Ok(Some(false)),
        // The server is not authenticated yet, so the text of its error is not shown.
        Ok(_) => Err(Malformed("it does not answer the request for TLS as PostgreSQL does")),
    }
}

pub(super) fn tls_request(out: &mut BytesMut) {
    message(out, b"", |out| out.put_u32(TLS_REQUEST_CODE));
}

/// The names must not contain a zero byte.
pub(super) fn startup(out: &mut BytesMut, user: &str, database: &str) {
    message(out, b"", |out| {
        out.put_u32(PROTOCOL_VERSION);
        for word in ["user", user, "database", database, "client_encoding", "UTF8", "application_name", "bascule", ""] {
            put_text(out, word);
        }
    });
}

pub(super) fn password(out: &mut BytesMut, password: &str) {
    message(out, b"p", |out| put_text(out, password));
}

pub(super) fn sasl_start(out: &mut BytesMut, mechanism: &str, first: &str) {
    message(out, b"p", |out| {
        put_text(out, mechanism);
        put_value(out, first);
    });
}

pub(super) fn sasl_answer(out: &mut BytesMut, answer: &str) {
    message(out, b"p", |out| out.put_slice(answer.as_bytes()));
}

/// Parses, binds and executes a statement. It gets no name, so that a pooler may change the session afterwards.
pub(super) fn statement(out: &mut BytesMut, Statement { sql, parameters }: Statement<'_>) {
    message(out, b"P", |out| {
        put_text(out, "");
        put_text(out, sql);
        // No types: the SQL has them.
        out.put_u16(0);
    });
    message(out, b"B", |out| {
        // No names of portal and statement, and no formats, which means text.
        out.put_bytes(0, 4);
        out.put_u16(u16::try_from(parameters.len()).unwrap_or(u16::MAX));
        parameters.iter().for_each(|parameter| put_value(out, parameter));
        out.put_u16(0);
    });
    // No name, and no limit on the rows.
    message(out, b"E", |out| out.put_bytes(0, 5));
}

/// Asks for [`Reply::Ready`].
pub(super) fn sync(out: &mut BytesMut) {
    message(out, b"S", |_| {});
}

fn message(out: &mut BytesMut, tag: &[u8], body: impl FnOnce(&mut BytesMut)) {
    out.put_slice(tag);
    let start = out.len();
    out.put_u32(0);
    body(out);
    let length = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

fn put_text(out: &mut BytesMut, text: &str) {
    out.put_slice(text.as_bytes());
    out.put_u8(0);
}

fn put_value(out: &mut BytesMut, value: &str) {
    out.put_u32(u32::try_from(value.len()).unwrap_or(u32::MAX));
    out.put_slice(value.as_bytes());
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::wire::check_mutations;

    /// What a server sends: each text is the tag of a message, followed by its body.
    pub fn sent(messages: &[&[u8]]) -> BytesMut {
        let mut out = BytesMut::new();
        messages.iter().for_each(|text| message(&mut out, &text[..1], |out| out.put_slice(&text[1..])));
        out
    }

    #[test]
    fn replies_are_decoded_and_false_lengths_are_refused() {
        let error = ServerError { code: "42P01".to_owned(), message: "no table".to_owned() };
        let rows: [(&[u8], _); 14] = [
            (b"R\0\0\0\x05salt", Some(Reply::Authentication { code: 5, data: "salt".into() })),
            (b"D\0\x02\0\0\0\x01a\xff\xff\xff\xff", Some(Reply::Row(vec![Some("a".into()), None]))),
            (b"CDELETE 12\0", Some(Reply::Complete(12))),
            (b"CBEGIN\0", Some(Reply::Complete(0))),
            (b"A\0\0\0\x01a\0b\0", Some(Reply::Notification { channel: "a".into(), payload: "b".into() })),
            (b"ESERROR\0C42P01\0Mno\ntable\0Dsecret\0\0", Some(Reply::Error(error))),
            (b"Nanything", Some(Reply::Ignored)),
            (b"ZI", Some(Reply::Ready)),
            (b"D\0\x01\0\0\0\x02a", None),
            (b"D\0\x01\xff\xff\xff\xfe", None),
            (b"D\xff\xff", None),
            (b"EMno end", None),
            (b"R\0", None),
            (b"G", None),
        ];
        let mut valid = Vec::new();
        for (message, expected) in rows {
            valid.extend(expected.is_some().then_some(message));
            assert_eq!(decode(&mut sent(&[message])).ok().flatten(), expected, "{message:?}");
        }
        check_mutations(&sent(&valid), decode);
        for start in [&b"D\x7f\xff\xff\xff"[..], b"Z\0\0\0\x03", b"HTTP/1.1 400"] {
            assert!(decode(&mut start.into()).is_err(), "{start:?}");
        }
    }
}
