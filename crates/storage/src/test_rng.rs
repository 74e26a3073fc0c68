//! Random numbers for tests, which a seed determines.

/// A deterministic random number generator.
pub struct TestRng(pub u64);

impl TestRng {
    /// Returns a number less than `limit`, or 0 if `limit` is 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit.max(1)
    }
}
