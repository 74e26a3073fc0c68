//! Decides when puts leave the first region and when they return, without I/O.

use bascule_model::time::BootMillis;

use crate::client::failover::result::Verdict;
use crate::limits::{REGION_REST_FIRST_MS, REGION_REST_MAX_MS, REGION_UNKNOWN_MAX_MS};

/// Where a put goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    First,
    /// To the first region, to find out whether it works again.
    Trial,
    Second,
}

/// What recent puts have shown about the first region.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Health {
    #[default]
    Up,
    /// Every put since this time had an unknown outcome. One lost node causes that too, but not for long.
    Uncertain { since: BootMillis },
    /// The next trial is due `rest_ms` after `since`.
    Down { since: BootMillis, rest_ms: u64 },
}

impl Health {
    pub(super) fn route(&mut self, now: BootMillis) -> Route {
        let Self::Down { since, rest_ms } = *self else { return Route::First };
        if now.since(since) < rest_ms {
            return Route::Second;
        }
        // Other puts stay in the second region during the trial.
        *self = Self::Down { since: now, rest_ms: (rest_ms * 2).min(REGION_REST_MAX_MS) };
        Route::Trial
    }

    /// Records how a put that took `route` ended in the first region.
    pub(super) fn observe(&mut self, verdict: Verdict, route: Route, now: BootMillis) {
        *self = match (*self, verdict) {
            (_, Verdict::Answered) => Self::Up,
            (Self::Down { rest_ms, .. }, _) if route == Route::Trial => Self::Down { since: now, rest_ms },
            (Self::Down { .. }, _) => return,
            (Self::Up, Verdict::Unknown) => Self::Uncertain { since: now },
            (Self::Uncertain { since }, Verdict::Unknown) if now.since(since) < REGION_UNKNOWN_MAX_MS => return,
            _ => Self::Down { since: now, rest_ms: REGION_REST_FIRST_MS },
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row is a put: its time, the expected route, and how the first region responds if it is asked.
    fn check(puts: &[(u64, Route, Verdict)]) {
        let mut health = Health::default();
        for &(time, route, verdict) in puts {
            assert_eq!(health.route(BootMillis(time)), route, "at {time}");
            if route != Route::Second {
                health.observe(verdict, route, BootMillis(time));
            }
        }
    }

    #[test]
    fn trials_get_rarer_until_the_first_region_answers() {
        use {Route::*, Verdict::*};
        check(&[
            (0, First, Unavailable),
            (999, Second, Answered),
            (1_000, Trial, Unavailable),
            (2_999, Second, Answered),
            (3_000, Trial, Unknown),
            (7_000, Trial, Unavailable),
            (15_000, Trial, Unavailable),
            (31_000, Trial, Unavailable),
            (46_999, Second, Answered),
            (47_000, Trial, Answered),
            (47_001, First, Unavailable),
            (48_001, Trial, Answered),
        ]);
    }

    #[test]
    fn unknown_outcomes_count_only_when_they_last() {
        use {Route::*, Verdict::*};
        check(&[
            (0, First, Unknown),
            (4_999, First, Unknown),
            (5_000, First, Answered),
            (6_000, First, Unknown),
            (11_000, First, Unknown),
            (11_001, Second, Answered),
        ]);
    }

    #[test]
    fn only_one_of_several_concurrent_puts_is_a_trial() {
        let mut health = Health::Down { since: BootMillis(0), rest_ms: 1_000 };
        assert_eq!([(); 2].map(|()| health.route(BootMillis(1_000))), [Route::Trial, Route::Second]);
    }
}
