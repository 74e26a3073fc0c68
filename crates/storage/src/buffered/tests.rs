//! Tests the rows in memory against a model.
