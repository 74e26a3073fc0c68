//! The limits of this crate. Each name ends with its unit.

/// Maximum periods that an alarm evaluates.
pub const ALARM_WINDOW_LIMIT_PERIODS: u32 = 60;

/// Maximum width of an alarm's band of usual values to each side, in spreads (a measure of variation).
pub const ALARM_BAND_LIMIT_SPREADS: u32 = 100;

/// Minimum periods that an alarm's band is computed from.
pub const ALARM_HISTORY_MIN_PERIODS: u32 = 10;

/// Maximum periods that an alarm's band is computed from.
pub const ALARM_HISTORY_LIMIT_PERIODS: u32 = 336;

/// An alarm that was not evaluated for this long has no known state. Evaluations are confirmed every minute.
pub const ALARM_STATE_LIMIT_MS: u64 = 120_000;
