//! Encodes the AMQP 0-9-1 frames of the login, and those that a publisher sends.

use bytes::{BufMut, BytesMut};

use super::login::Tuning;
use super::reply::{BODY, FRAME_END, HEADER, METHOD, OVERHEAD_BYTES};
use crate::publisher::Item;

/// The first bytes of a connection.
pub const GREETING: &[u8] = b"AMQP\0\0\x09\x01";

/// The content of a frame or of a table.
#[derive(Default)]
pub struct Fields(Vec<u8>);

impl Fields {
    /// Begins a method.
    pub fn method(class: u16, method: u16) -> Self {
        Self::default().raw(&class.to_be_bytes()).raw(&method.to_be_bytes())
    }

    /// Appends bytes as they are.
    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// Appends a short string. Callers have refused longer texts, so nothing is really cut.
    pub fn short(self, text: &str) -> Self {
        let length = u8::try_from(text.len()).unwrap_or(u8::MAX);
        self.raw(&[length]).raw(&text.as_bytes()[..usize::from(length)])
    }

    /// Appends a long string, or a table.
    pub fn long(self, bytes: &[u8]) -> Self {
        self.raw(&length(bytes.len())).raw(bytes)
    }

    /// Appends the fields to `output` as one frame.
    pub fn write(&self, output: &mut BytesMut, kind: u8, channel: u16) {
        frame(output, kind, channel, &self.0);
    }

    fn text_entry(self, name: &str, value: &str) -> Self {
        self.short(name).raw(b"S").long(value.as_bytes())
    }
}

fn length(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).unwrap_or(u32::MAX).to_be_bytes()
}

fn frame(output: &mut BytesMut, kind: u8, channel: u16, payload: &[u8]) {
    output.put_u8(kind);
    output.put_u16(channel);
    output.put_slice(&length(payload.len()));
    output.put_slice(payload);
    output.put_u8(FRAME_END);
}

/// `connection.start-ok`, with the login.
pub fn start_ok(output: &mut BytesMut, mechanism: &str, response: &str) {
    // Without these, RabbitMQ does not say why it closes or blocks a connection, or that it ends a subscription.
    let wanted = [
        "authentication_failure_close",
        "connection.blocked",
        "publisher_confirms",
        "basic.nack",
        "consumer_cancel_notify",
    ];
    let capabilities = wanted.iter().fold(Fields::default(), |table, name| table.short(name).raw(b"t\x01"));
    let client = Fields::default().text_entry("product", "Bascule").text_entry("version", env!("CARGO_PKG_VERSION"));
    let client = client.short("capabilities").raw(b"F").long(&capabilities.0);
    let method = Fields::method(10, 11).long(&client.0).short(mechanism).long(response.as_bytes()).short("en_US");
    method.write(output, METHOD, 0);
}

/// `connection.tune-ok` and `connection.open`.
pub fn open(output: &mut BytesMut, tuning: &Tuning, virtual_host: &str) {
    Fields::method(10, 31)
        .raw(&tuning.channel_max.to_be_bytes())
        .raw(&length(tuning.frame_max))
        .raw(&tuning.heartbeat_seconds.to_be_bytes())
        .write(output, METHOD, 0);
    Fields::method(10, 40).short(virtual_host).raw(&[0, 0]).write(output, METHOD, 0);
}

/// `channel.open`.
pub fn open_channel(output: &mut BytesMut, channel: u16) {
    Fields::method(20, 10).short("").write(output, METHOD, channel);
}

/// `channel.close-ok`.
pub fn channel_closed(output: &mut BytesMut, channel: u16) {
    Fields::method(20, 41).write(output, METHOD, channel);
}

/// `confirm.select`.
pub fn select_confirms(output: &mut BytesMut, channel: u16) {
    Fields::method(85, 10).raw(&[0]).write(output, METHOD, channel);
}

/// A passive `exchange.declare`, which creates nothing.
pub fn find_exchange(output: &mut BytesMut, channel: u16, exchange: &str) {
    Fields::method(40, 10).raw(&[0, 0]).short(exchange).short("").raw(&[1]).long(&[]).write(output, METHOD, channel);
}

/// `basic.publish` of a persistent message. It is `mandatory`, or RabbitMQ would confirm it even if no queue takes it.
pub fn publish(output: &mut BytesMut, channel: u16, frame_max: usize, exchange: &str, item: &Item) {
    Fields::method(60, 40).raw(&[0, 0]).short(exchange).short(&item.key).raw(&[1]).write(output, METHOD, channel);
    let headers = item.event_headers.iter().fold(Fields::default(), |table, (name, text)| table.text_entry(name, text));
    let header = Fields::default().raw(&[0, 60, 0, 0]).raw(&(item.body.len() as u64).to_be_bytes());
    // The flags announce content-type, headers, delivery-mode and message-id.
    let header = header.raw(&[0b1011_0000, 0b1000_0000]).short("application/json").long(&headers.0).raw(&[2]);
    header.short(&item.id).write(output, HEADER, channel);
    for part in item.body.chunks(frame_max - OVERHEAD_BYTES) {
        frame(output, BODY, channel, part);
    }
}
