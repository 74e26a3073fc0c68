//! Maps the receiver's URL paths to responses, without I/O.

use std::collections::BTreeMap;

/// The response to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MockResponse {
    /// An HTTP status, optionally delayed or with `Retry-After`.
    Status {
        /// The status.
        status: u16,
        /// The delay before responding.
        after_ms: u64,
        /// The `Retry-After` value in seconds.
        retry_after_s: Option<u64>,
    },
    /// An OAuth token.
    Token,
    /// The body of the request.
    Echo,
    /// Never responds, but keeps the connection open.
    Hang,
    /// Closes the connection (or the HTTP/2 stream) without responding.
    Close,
}

impl MockResponse {
    const fn status(status: u16) -> Self {
        Self::Status { status, after_ms: 0, retry_after_s: None }
    }

    /// The HTTP status, or 0 if there is no response.
    #[must_use]
    pub const fn code(self) -> u16 {
        match self {
            Self::Status { status, .. } => status,
            Self::Token | Self::Echo => 200,
            Self::Hang | Self::Close => 0,
        }
    }
}

/// The behaviour of a path. Extra segments are only a label: `/ok/orders` behaves like `/ok`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behaviour {
    /// `/ok`, `/slow/MS`, `/status/CODE?retry-after=S`, `/token`, `/echo`, `/hang`, `/close`.
    Always(MockResponse),
    /// `/flaky/N`: each Nth request fails with 500.
    Flaky(u64),
    /// `/refuse-first/N`: the first N requests of each delivery fail with 503.
    RefuseFirst(u64),
    /// `/workers/N/MS`: N workers need MS for each request. The others wait, even if their caller has left.
    Workers(u64, u64),
}

impl Behaviour {
    /// Reads a path with its query.
    #[must_use]
    pub fn read(target: &str) -> Option<Self> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut words = path.trim_start_matches('/').split('/');
        let word = words.next()?;
        let mut number = || words.next().and_then(|word| word.parse::<u64>().ok());
        let retry_after_s = query.split('&').find_map(|pair| pair.strip_prefix("retry-after=")?.parse().ok());
        Some(match word {
            "ok" => Self::Always(MockResponse::status(200)),
            "slow" => Self::Always(MockResponse::Status { status: 200, after_ms: number()?, retry_after_s: None }),
            "status" => {
                let status = number().and_then(|number| u16::try_from(number).ok())?;
                Self::Always(MockResponse::Status { status, after_ms: 0, retry_after_s })
            }
            "token" => Self::Always(MockResponse::Token),
            "echo" => Self::Always(MockResponse::Echo),
            "hang" => Self::Always(MockResponse::Hang),
            "close" => Self::Always(MockResponse::Close),
            "flaky" => Self::Flaky(number().filter(|number| *number > 0)?),
            "refuse-first" => Self::RefuseFirst(number()?),
            "workers" => Self::Workers(number().filter(|number| *number > 0)?, number()?),
            _ => return None,
        })
    }
}

/// Request counters for the stateful behaviours.
#[derive(Debug, Default)]
pub struct RequestCounters {
    by_path: BTreeMap<String, u64>,
    by_delivery: BTreeMap<String, u64>,
    /// For each path, when each worker has finished its requests.
    free_at_ms: BTreeMap<String, Vec<u64>>,
}

impl RequestCounters {
    /// Returns the response to the next request for `delivery` at `path`.
    pub fn answer(&mut self, behaviour: Behaviour, path: &str, delivery: &str, now_ms: u64) -> MockResponse {
        match behaviour {
            Behaviour::Always(answer) => answer,
            Behaviour::Flaky(nth) => {
                let seen = self.by_path.entry(path.to_owned()).or_insert(0);
                *seen += 1;
                MockResponse::status(if seen.is_multiple_of(nth) { 500 } else { 200 })
            }
            Behaviour::RefuseFirst(times) => {
                let seen = self.by_delivery.entry(format!("{path} {delivery}")).or_insert(0);
                *seen += 1;
                MockResponse::status(if *seen <= times { 503 } else { 200 })
            }
            Behaviour::Workers(count, work_ms) => {
                let workers = self.free_at_ms.entry(path.to_owned()).or_insert_with(|| (0..count).map(|_| 0).collect());
                let after_ms = workers.iter_mut().min().map_or(0, |free_at_ms| {
                    *free_at_ms = now_ms.max(*free_at_ms) + work_ms;
                    *free_at_ms - now_ms
                });
                MockResponse::Status { status: 200, after_ms, retry_after_s: None }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_paths_select_the_behaviour() {
        let status = |status, after_ms, retry_after_s| {
            Some(Behaviour::Always(MockResponse::Status { status, after_ms, retry_after_s }))
        };
        for (path, expected) in [
            ("/ok", status(200, 0, None)),
            ("/ok/orders", status(200, 0, None)),
            ("/slow/250", status(200, 250, None)),
            ("/status/500", status(500, 0, None)),
            ("/status/429?retry-after=2", status(429, 0, Some(2))),
            ("/hang", Some(Behaviour::Always(MockResponse::Hang))),
            ("/close/x", Some(Behaviour::Always(MockResponse::Close))),
            ("/flaky/3", Some(Behaviour::Flaky(3))),
            ("/flaky/0", None),
            ("/workers/4/250", Some(Behaviour::Workers(4, 250))),
            ("/slow", None),
            ("/status/99999", None),
            ("/else", None),
            ("", None),
        ] {
            assert_eq!(Behaviour::read(path), expected, "{path}");
        }
    }

    #[test]
    fn stateful_behaviours_count_earlier_requests() {
        let mut memory = RequestCounters::default();
        let mut codes = |behaviour, delivery, count: usize| -> Vec<u16> {
            (0..count).map(|_| memory.answer(behaviour, "/p", delivery, 0).code()).collect()
        };
        assert_eq!(codes(Behaviour::Flaky(3), "a", 6), [200, 200, 500, 200, 200, 500]);
        assert_eq!(codes(Behaviour::RefuseFirst(2), "a", 3), [503, 503, 200]);
        assert_eq!(codes(Behaviour::RefuseFirst(2), "b", 3), [503, 503, 200]);
    }
}
