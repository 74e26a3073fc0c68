//! Fills and counts the queues of a real server over AMQP, because the management API is slow and counts late.

use std::io::{BufReader, Write};
use std::net::TcpStream;

use anyhow::{Context as _, ensure};

use super::{FRAME_BYTES, Server, frame, read_frame, write_frame};
use crate::{Outcome, wait};

/// The messages that are written before their confirms are read.
const WINDOW_MESSAGES: usize = 500;

/// Channel 1 of a connection of `guest`.
struct Channel(BufReader<TcpStream>);

impl Channel {
    /// Sends a method, and returns the next one from the server.
    fn call(&mut self, channel: u8, parts: &[&[u8]]) -> Outcome<Vec<u8>> {
        write_frame(self.0.get_ref(), 1, channel, parts)?;
        Ok(read_frame(&mut self.0)?.1)
    }
}

fn short(text: &str) -> Outcome<Vec<u8>> {
    Ok([&[u8::try_from(text.len())?], text.as_bytes()].concat())
}

impl Server {
    fn channel(&self) -> Outcome<Channel> {
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        stream.set_nodelay(true)?;
        stream.write_all(b"AMQP\0\0\x09\x01")?;
        let mut channel = Channel(BufReader::new(stream));
        read_frame(&mut channel.0)?;
        channel.call(0, &[b"\0\x0a\0\x0b\0\0\0\0\x05PLAIN\0\0\0\x0c\0guest\0guest\x05en_US"])?;
        write_frame(channel.0.get_ref(), 1, 0, &[&[0, 10, 0, 31, 0, 1], &FRAME_BYTES.to_be_bytes(), &[0, 0]])?;
        channel.call(0, &[b"\0\x0a\0\x28\x01/\0\0"])?;
        channel.call(1, &[&[0, 20, 0, 10, 0]])?;
        Ok(channel)
    }

    /// Stores persistent messages in a queue. Each has the message id `same`, and the header `color` with `red`.
    ///
    /// # Errors
    /// Fails unless the server has confirmed all.
    pub fn produce(&self, queue: &str, bodies: &[impl AsRef<[u8]>]) -> Outcome {
        let (mut channel, queue) = (self.channel()?, short(queue)?);
        channel.call(1, &[&[0, 85, 0, 10, 0]])?;
        let (mut published, mut confirmed) = (0, 0);
        for window in bodies.chunks(WINDOW_MESSAGES) {
            let mut output = Vec::new();
            for body in window.iter().map(AsRef::as_ref) {
                let properties = b"\x30\x80\0\0\0\x0e\x05colorS\0\0\0\x03red\x02\x04same";
                output.extend(frame(1, 1, &[&[0, 60, 0, 40, 0, 0, 0], &queue, &[1]])?);
                output.extend(frame(2, 1, &[&[0, 60, 0, 0], &(body.len() as u64).to_be_bytes(), properties])?);
                for part in body.chunks(FRAME_BYTES as usize - 8) {
                    output.extend(frame(3, 1, &[part])?);
                }
                published += 1;
            }
            channel.0.get_mut().write_all(&output)?;
            // A single queue confirms in order.
            while confirmed < published {
                let ack = read_frame(&mut channel.0)?.1;
                ensure!(ack.starts_with(&[0, 60, 0, 80]), "not confirmed: {}", ack.escape_ascii());
                confirmed = u64::from_be_bytes(ack[4..12].try_into()?);
            }
        }
        Ok(())
    }

    /// The number of a queue's messages that no consumer has, and the number of its consumers.
    ///
    /// # Errors
    /// Fails if there is no such queue.
    pub fn counts(&self, queue: &str) -> Outcome<(u32, u32)> {
        let reply = self.channel()?.call(1, &[&[0, 50, 0, 10, 0, 0], &short(queue)?, &[1, 0, 0, 0, 0]])?;
        ensure!(reply.starts_with(&[0, 50, 0, 11]), "not counted: {}", reply.escape_ascii());
        let [a, b, c, d, consumers @ ..] = *reply.last_chunk::<8>().context("a short reply")?;
        Ok((u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes(consumers)))
    }
}
