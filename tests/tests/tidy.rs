//! Enforces the project's coding rules; each finding names a file, a line and a fix.
//!
//! In: the source files, and the workspace manifests from `cargo metadata`.
//! Out: a list of findings, which must be empty.
//! Never: a rule without a test that it detects a deliberate violation.

mod tidy {
    mod actions;
    mod ambient;
    mod daemon_layers;
    mod dependencies;
    mod leftovers;
    mod levels;
    mod libraries;
    mod log_fields;
    mod map;
    mod module_headers;
    mod names;
    mod paths;
    mod project;
    mod restricted;
    mod sleeps;
    mod stored_rows;
    mod stored_sentences;
    mod test_modules;
}
