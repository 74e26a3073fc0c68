//! Detects stalled and flooding HTTP/2 clients from their frame headers, without doing I/O.
//!
//! In: the bytes received on a connection, and the time.
//! Out: how long a preface, header block or control frame has been incomplete; whether there are too many control
//! frames.
//! Never: buffering or interpreting frame payloads, which is the HTTP/2 library's job.

use bascule_model::time::BootMillis;

use crate::limits::{CONTROL_FRAMES_LIMIT_COUNT, CONTROL_FRAMES_WINDOW_MS};

/// `PRI * HTTP/2.0…`, RFC 9113, section 3.4.
const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;

/// The frame parsing state of one connection.
#[derive(Debug)]
pub(super) struct FrameMonitor {
    at: FramePosition,
    /// Whether a frame is still expected: the first one, or the continuation of a header block.
    expects_frame: bool,
    unfinished_since: Option<BootMillis>,
    empty_count: u32,
    empty_since: BootMillis,
}

#[derive(Debug)]
enum FramePosition {
    Preface { left: usize },
    Head { have: usize, head: [u8; HEAD_BYTES] },
    Body { left: usize, data: bool },
}

const NEXT: FramePosition = FramePosition::Head { have: 0, head: [0; HEAD_BYTES] };

impl FrameMonitor {
    /// Creates the state for a new connection.
    pub(super) const fn new(now: BootMillis) -> Self {
        let at = FramePosition::Preface { left: PREFACE_BYTES };
        Self { at, expects_frame: true, unfinished_since: Some(now), empty_count: 0, empty_since: now }
    }

    /// Returns when the current incomplete preface, header block or control frame began.
    pub(super) const fn unfinished_since(&self) -> Option<BootMillis> {
        self.unfinished_since
    }

    /// Processes received bytes. Returns `false` if the client has exceeded the control frame limit.
    pub(super) fn feed(&mut self, mut bytes: &[u8], now: impl Fn() -> BootMillis) -> bool {
        let mut orderly = true;
        let mut ended = false;
        while !bytes.is_empty() {
            match &mut self.at {
                FramePosition::Preface { left } => {
                    let taken = bytes.len().min(*left);
                    *left -= taken;
                    bytes = &bytes[taken..];
                    if *left == 0 {
                        self.at = NEXT;
                    }
                }
                FramePosition::Head { have, head } => {
                    let taken = bytes.len().min(HEAD_BYTES - *have);
                    head[*have..*have + taken].copy_from_slice(&bytes[..taken]);
                    *have += taken;
                    bytes = &bytes[taken..];
                    if *have == HEAD_BYTES {
                        let head = *head;
                        orderly &= self.begin(head, &now);
                    }
                }
                FramePosition::Body { left, .. } => {
                    let taken = bytes.len().min(*left);
                    *left -= taken;
                    bytes = &bytes[taken..];
                }
            }
            if let FramePosition::Body { left: 0, .. } = self.at {
                self.at = NEXT;
                ended |= !self.expects_frame;
            }
        }
        if !self.is_unfinished() {
            self.unfinished_since = None;
        } else if ended || self.unfinished_since.is_none() {
            self.unfinished_since = Some(now());
        }
        orderly
    }

    fn is_unfinished(&self) -> bool {
        self.expects_frame
            || match self.at {
                FramePosition::Preface { .. } => true,
                FramePosition::Head { have, .. } => have > 0,
                // Data frames may be slow, because the call's deadline limits them.
                FramePosition::Body { data, .. } => !data,
            }
    }

    fn begin(&mut self, head: [u8; HEAD_BYTES], now: impl Fn() -> BootMillis) -> bool {
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let (kind, flags) = (head[3], head[4]);
        self.expects_frame = matches!(kind, HEADERS | CONTINUATION) && flags & END_HEADERS == 0;
        self.at = FramePosition::Body { left: length, data: kind == DATA };
        let asks = match kind {
            DATA => length > 0 || flags & END_STREAM != 0,
            HEADERS | WINDOW_UPDATE => true,
            // Settings, pings, resets, priorities, continuations and unknown frame types.
            _ => false,
        };
        asks || self.count_control_frame(now())
    }

    fn count_control_frame(&mut self, now: BootMillis) -> bool {
        if now.since(self.empty_since) > CONTROL_FRAMES_WINDOW_MS {
            (self.empty_count, self.empty_since) = (0, now);
        }
        self.empty_count += 1;
        self.empty_count <= CONTROL_FRAMES_LIMIT_COUNT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PING: u8 = 6;

    fn frame(kind: u8, flags: u8, body: &[u8]) -> Vec<u8> {
        let length = (body.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], body].concat()
    }

    fn pace() -> FrameMonitor {
        FrameMonitor::new(BootMillis(1))
    }

    /// Feeds each chunk at its time, then checks `unfinished_since`.
    fn check(pieces: &[(u64, &[u8])], expected: Option<u64>) {
        let mut whole = pace();
        for (ms, bytes) in pieces {
            assert!(whole.feed(bytes, || BootMillis(*ms)));
        }
        assert_eq!(whole.unfinished_since(), expected.map(BootMillis), "{pieces:?}");
    }

    #[test]
    fn partial_frames_are_tracked_until_complete() {
        let preface = &b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..];
        let settings = frame(4, 0, &[]);
        let open = [preface, &settings].concat();
        let (part, end) = (frame(HEADERS, 0, b"abc"), frame(CONTINUATION, END_HEADERS, b"def"));
        let (more, whole) = (frame(CONTINUATION, 0, b"x"), frame(HEADERS, END_HEADERS, b"abc"));
        let data = frame(DATA, END_STREAM, &[7; 100]);
        check(&[], Some(1));
        check(&[(5, &preface[..20])], Some(1));
        check(&[(5, preface)], Some(1));
        check(&[(5, preface), (6, &settings[..4])], Some(1));
        check(&[(5, &open)], None);
        check(&[(5, &open), (7, &settings[..4])], Some(7));
        check(&[(5, &open), (7, &part)], Some(7));
        check(&[(5, &open), (7, &part), (8, &more), (9, &more)], Some(7));
        check(&[(5, &open), (7, &part), (8, &more), (9, &end)], None);
        // One header block ends and the next begins in the same chunk.
        check(&[(5, &open), (7, &part), (9, &[&end[..], &part].concat())], Some(9));
        check(&[(5, &open), (7, &whole[..10])], Some(7));
        check(&[(5, &open), (7, &whole), (8, &data[..20])], None);
        check(&[(5, &open), (7, &whole), (8, &data), (9, &data[..3])], Some(9));
        // Feeding one byte at a time gives the same result.
        let mut slow = pace();
        for (ms, byte) in [&open[..], &whole, &data, &part].concat().iter().enumerate() {
            assert!(slow.feed(&[*byte], || BootMillis(ms as u64 + 2)));
        }
        let begun = open.len() + whole.len() + data.len() + 2;
        assert_eq!(slow.unfinished_since(), Some(BootMillis(begun as u64)));
    }

    #[test]
    fn control_frames_are_limited_per_window() {
        let ping = frame(PING, 0, &[0; 8]);
        let mut flooded = pace();
        assert!(flooded.feed(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", || BootMillis(1)));
        for round in 0..3 {
            let now = || BootMillis(1 + round * (CONTROL_FRAMES_WINDOW_MS + 1));
            for _ in 0..CONTROL_FRAMES_LIMIT_COUNT {
                assert!(flooded.feed(&ping, now), "round {round}");
            }
        }
        let now = || BootMillis(1 + 2 * (CONTROL_FRAMES_WINDOW_MS + 1));
        for asks in [frame(DATA, 0, b"x"), frame(HEADERS, END_HEADERS, b""), frame(WINDOW_UPDATE, 0, &[0, 0, 0, 1])] {
            assert!(flooded.feed(&asks, now), "{asks:?}");
        }
        for empty in [frame(DATA, 0, b""), frame(3, 0, &[0; 4]), frame(4, 0, &[]), frame(99, 0, b"x"), ping] {
            assert!(!flooded.feed(&empty, now), "{empty:?}");
        }
    }
}
