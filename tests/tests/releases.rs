//! What users of earlier releases were promised: their data opens, their programs go on working, and old and new nodes agree.
//!
//! In: data that an earlier release wrote, and its programs where `BASCULE_RELEASED` names them.
//! Out: what today's build makes of both, against what the earlier one made of it.
//! Never: an expectation that was written by hand: whatever is compared was said by the earlier release.

mod releases {
    mod commands;
    mod format_1;
    mod replay;
    mod rolling;
    mod rust_client;
}
