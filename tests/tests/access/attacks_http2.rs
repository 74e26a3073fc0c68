//! Tests HTTP/2 frame floods and decompression bombs.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::let_pass;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::wire::{self, END_HEADERS, END_STREAM};

/// Maximum memory growth for all attacks together.
const GROWTH_LIMIT_BYTES: u64 = 50 * 1024 * 1024;
/// Maximum duration of an attack. The server must stop it sooner.
const ATTACK: Duration = Duration::from_secs(40);
/// Bytes that an attacker sends at most.
const ATTACK_BYTES: usize = 256 * 1024 * 1024;
/// How long another caller's put may take meanwhile.
const SERVED: Duration = Duration::from_secs(10);

const LIST: &str = "bascule.v1.EventBuses/ListEventBuses";
const RECEIVE: &str = "bascule.v1.Queues/ReceiveMessage";

/// The outcome of an attack.
struct AttackResult {
    /// Whether the server closed the connection or announced its shutdown.
    stopped: bool,
    sent_bytes: usize,
    took: Duration,
    /// Streams that the server reset.
    resets: usize,
}

impl std::fmt::Display for AttackResult {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { stopped, sent_bytes, took, resets } = self;
        write!(out, "stopped: {stopped}, after {took:?} and {sent_bytes} bytes, {resets} resets")
    }
}

/// Sends `next(round)` repeatedly while reading the responses, until the server ends the connection.
async fn attack(daemon: &Daemon, mut next: impl FnMut(u32) -> Vec<u8>) -> Outcome<AttackResult> {
    let stream = wire::open(daemon, &daemon.context()?, 1).await?;
    let (mut read, mut write) = tokio::io::split(stream);
    let reading = tokio::spawn(async move {
        let mut resets = 0;
        while let Some(frame) = wire::read(&mut read).await {
            resets += usize::from(frame.kind == wire::RST_STREAM);
            if frame.kind == wire::GOAWAY {
                break;
            }
        }
        resets
    });
    let began = Instant::now();
    let mut sent_bytes = 0;
    for round in 0.. {
        if reading.is_finished() || began.elapsed() > ATTACK || sent_bytes > ATTACK_BYTES {
            break;
        }
        let bytes = next(round);
        let written = async {
            write.write_all(&bytes).await?;
            write.flush().await
        };
        // A server that stops reading blocks the attacker, which is as effective as closing.
        match timeout(ATTACK.saturating_sub(began.elapsed()), written).await {
            Ok(Ok(())) => sent_bytes += bytes.len(),
            _ => break,
        }
    }
    let told = timeout(ATTACK.saturating_sub(began.elapsed()), reading).await;
    let (stopped, resets) = (told.is_ok(), told.unwrap_or(Ok(0))?);
    Ok(AttackResult { stopped, sent_bytes, took: began.elapsed(), resets })
}

/// Stream ids of a client are odd.
const fn id(round: u32, nth: u32, each: u32) -> u32 {
    (round * each + nth) * 2 + 1
}

/// Produces the bytes for a given round of an attack.
type Round = Box<dyn FnMut(u32) -> Vec<u8> + Send>;

fn attacks() -> Vec<(&'static str, Round)> {
    let many = |frames: &dyn Fn(u32) -> Vec<u8>, each: u32| -> Vec<u8> { (0..each).flat_map(frames).collect() };
    let call = || wire::call(LIST);
    vec![
        ("rapid reset", {
            let headers = call();
            Box::new(move |round| {
                let pair = |nth| {
                    let id = id(round, nth, 100);
                    let cancel = wire::frame(wire::RST_STREAM, 0, id, &8_u32.to_be_bytes());
                    [wire::frame(wire::HEADERS, END_HEADERS | END_STREAM, id, &headers), cancel].concat()
                };
                many(&pair, 100)
            })
        }),
        ("made you reset, by a window of nothing", {
            let headers = call();
            Box::new(move |round| {
                let pair = |nth| {
                    let id = id(round, nth, 20);
                    let nothing = wire::frame(wire::WINDOW_UPDATE, 0, id, &[0; 4]);
                    [wire::frame(wire::HEADERS, END_HEADERS, id, &headers), nothing].concat()
                };
                many(&pair, 20)
            })
        }),
        ("made you reset, by a window that overflows", {
            let headers = call();
            Box::new(move |round| {
                let pair = |nth| {
                    let id = id(round, nth, 20);
                    let most = wire::frame(wire::WINDOW_UPDATE, 0, id, &0x7fff_ffff_u32.to_be_bytes());
                    [wire::frame(wire::HEADERS, END_HEADERS, id, &headers), most].concat()
                };
                many(&pair, 20)
            })
        }),
        ("continuation", {
            let part = wire::field("x-part", &"y".repeat(16_000));
            Box::new(move |round| match round {
                0 => wire::frame(wire::HEADERS, 0, 1, &wire::call(LIST)),
                _ => wire::frame(wire::CONTINUATION, 0, 1, &part),
            })
        }),
        ("continuation of nothing", {
            Box::new(move |round| match round {
                0 => wire::frame(wire::HEADERS, 0, 1, &wire::call(LIST)),
                _ => many(&|_| wire::frame(wire::CONTINUATION, 0, 1, &[]), 1_000),
            })
        }),
        ("settings", Box::new(move |_| many(&|_| wire::frame(wire::SETTINGS, 0, 0, &[0, 4, 0, 1, 0, 0]), 1_000))),
        ("pings", Box::new(move |_| many(&|_| wire::frame(wire::PING, 0, 0, &[7; 8]), 1_000))),
        ("priorities", Box::new(move |_| many(&|_| wire::frame(wire::PRIORITY, 0, 1, &[0, 0, 0, 3, 7]), 1_000))),
        ("frames of no kind", Box::new(move |_| many(&|_| wire::frame(200, 0, 0, &[7; 100]), 1_000))),
        ("data of nothing", {
            let headers = call();
            Box::new(move |round| match round {
                0 => wire::frame(wire::HEADERS, END_HEADERS, 1, &headers),
                _ => many(&|_| wire::frame(wire::DATA, 0, 1, &[]), 1_000),
            })
        }),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn frame_floods_are_stopped() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.put_one(entry("test.flood", "t", "{}")).await?;
    let before = daemon.rss_bytes()?;
    for (what, next) in attacks() {
        let serving = async {
            let mut slowest = Duration::ZERO;
            loop {
                let began = Instant::now();
                timeout(SERVED, client.put_one(entry("test.flood", "t", "{}")))
                    .await
                    .context("it takes too long")??;
                slowest = slowest.max(began.elapsed());
                let_pass(Duration::from_millis(50), "the rate of puts").await;
                if slowest > SERVED {
                    return anyhow::Ok(slowest);
                }
            }
        };
        let ended = tokio::select! {
            ended = attack(&daemon, next) => ended?,
            served = serving => anyhow::bail!("{what}: another caller is not served: {served:?}"),
        };
        ensure!(ended.stopped && ended.took < ATTACK, "{what} goes on: {ended}");
        let grown = daemon.rss_bytes()?.saturating_sub(before);
        ensure!(grown < GROWTH_LIMIT_BYTES, "{what}: it grew by {grown} bytes, {ended}");
        told(what, &ended, grown);
    }
    client.put_one(entry("test.flood", "t", "{}")).await?;
    Ok(())
}

fn told(what: &str, ended: &AttackResult, grown: u64) {
    eprintln!("{what}: {ended}, grown by {grown} bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_and_streams_are_limited() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queue("inbox").await?;
    let context = daemon.context()?;
    // Check the limits that the server advertises.
    let mut stream = wire::handshake(wire::tcp(&daemon, 1).await?, wire::tls(&context, rustls::ALL_VERSIONS)?).await?;
    stream.write_all(&[wire::PREFACE, &wire::frame(wire::SETTINGS, 0, 0, &[])].concat()).await?;
    stream.flush().await?;
    let settings = timeout(wire::IO_TIMEOUT, wire::read(&mut stream)).await?.context("no settings")?;
    let said = |id: u16| {
        let (head, value) = (id.to_be_bytes(), settings.body.chunks(6));
        value.filter(|six| six[..2] == head).map(|six| u32::from_be_bytes([six[2], six[3], six[4], six[5]])).next()
    };
    assert_eq!((said(3), said(6)), (Some(128), Some(16 * 1024)), "{settings:?}");
    // An oversized header list, split across two frames, is rejected.
    let mut stream = wire::open(&daemon, &context, 1).await?;
    let long = [wire::call(LIST), wire::field("x-long", &"y".repeat(17_000))].concat();
    let first = wire::frame(wire::HEADERS, END_STREAM, 1, &long[..16_000]);
    stream.write_all(&[first, wire::frame(wire::CONTINUATION, END_HEADERS, 1, &long[16_000..])].concat()).await?;
    stream.flush().await?;
    let (told, ended) = wire::rest(&mut stream, Duration::from_secs(2)).await;
    // Accept a 431 without a body, a stream reset, or GOAWAY.
    let refused = |frame: &wire::Frame| match frame.kind {
        wire::HEADERS => frame.flags & END_STREAM != 0,
        kind => matches!(kind, wire::RST_STREAM | wire::GOAWAY),
    };
    ensure!(ended || told.iter().any(refused), "{told:?}");
    ensure!(!told.iter().any(|frame| frame.kind == wire::DATA && !frame.body.is_empty()), "it was answered: {told:?}");
    // Only the streams above the concurrency limit are refused.
    let mut stream = wire::open(&daemon, &context, 1).await?;
    let opened: Vec<u8> =
        (0..200).flat_map(|nth| wire::frame(wire::HEADERS, END_HEADERS, id(0, nth, 1), &wire::call(RECEIVE))).collect();
    stream.write_all(&opened).await?;
    stream.flush().await?;
    let (told, ended) = wire::rest(&mut stream, Duration::from_secs(2)).await;
    let refused: Vec<_> =
        told.iter().filter(|frame| frame.kind == wire::RST_STREAM).map(|frame| frame.stream).collect();
    ensure!(ended || refused.len() == 200 - 128, "{ended}, refused: {refused:?}");
    ensure!(refused.iter().all(|stream| *stream > 2 * 128), "{refused:?}");
    client.put_one(entry("test.flood", "t", "{}")).await.map(drop)
}

/// Builds a gzip member that expands about 158-fold: every 13 bits encode 258 zeros (RFC 1951, section 3.2.6).
fn bomb(bytes: usize) -> Vec<u8> {
    let mut out = vec![0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];
    let (mut bits, mut count) = (0_u32, 0);
    // The bit stream: a final block with fixed codes, a literal zero, then matches of length 258 (code 285) at distance
    // 1 (code 0).
    let mut push = |out: &mut Vec<u8>, value: u32, width: u32, huffman: bool| {
        for nth in 0..width {
            let bit = if huffman { value >> (width - 1 - nth) } else { value >> nth } & 1;
            bits |= bit << count;
            count += 1;
            if count == 8 {
                out.push(bits as u8);
                (bits, count) = (0, 0);
            }
        }
    };
    push(&mut out, 1, 1, false);
    push(&mut out, 1, 2, false);
    push(&mut out, 0b0011_0000, 8, true);
    while out.len() < bytes {
        push(&mut out, 0b1100_0101, 8, true);
        push(&mut out, 0, 5, true);
    }
    push(&mut out, 0, 7, true);
    out.extend([0; 9]);
    out
}

#[tokio::test(flavor = "multi_thread")]
async fn compression_bomb_is_not_inflated() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.put_one(entry("test.bomb", "t", "{}")).await?;
    let stream =
        wire::handshake(wire::tcp(&daemon, 1).await?, wire::tls(&daemon.context()?, rustls::ALL_VERSIONS)?).await?;
    let io = TokioIo::new(stream);
    let (mut send, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), io).await?;
    let connection = tokio::spawn(connection);
    let before = daemon.rss_bytes()?;
    // 3 MB is within the message limit, but expands to about 480 MB.
    let payload = bomb(3_000_000);
    for (encoding, code) in
        [("gzip", "12"), ("deflate", "12"), ("zstd", "12"), ("br", "12"), ("identity", "13"), ("", "13")]
    {
        for round in 0..4 {
            // The first byte is gRPC's compression flag.
            let body = [&[1][..], &(payload.len() as u32).to_be_bytes(), &payload].concat();
            let mut request = hyper::Request::post("https://localhost/bascule.v1.Events/PutEvents")
                .header("content-type", "application/grpc")
                .header("te", "trailers")
                .header("grpc-timeout", "20S");
            if !encoding.is_empty() {
                request = request.header("grpc-encoding", encoding);
            }
            let answer =
                timeout(wire::IO_TIMEOUT, send.send_request(request.body(Full::new(Bytes::from(body)))?)).await??;
            let head = answer.headers().get("grpc-status").cloned();
            let trailers = timeout(wire::IO_TIMEOUT, answer.into_body().collect()).await??.trailers().cloned();
            let status = head.or_else(|| trailers.and_then(|all| all.get("grpc-status").cloned()));
            let status = status.context("no status")?;
            let expected = status == code || encoding == "identity" || encoding.is_empty();
            ensure!(expected && status != "0", "{encoding} {round}: {status:?}");
        }
        let grown = daemon.rss_bytes()?.saturating_sub(before);
        ensure!(grown < GROWTH_LIMIT_BYTES, "{encoding}: it grew by {grown} bytes");
    }
    connection.abort();
    client.put_one(entry("test.bomb", "t", "{}")).await.map(drop)
}
