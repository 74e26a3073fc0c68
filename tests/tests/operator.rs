//! What an operator does on the first day: install, check, watch, drain and stop nodes.
//!
//! In: the built programs, the package and the sample configuration.
//! Out: their output, logs and metrics, compared with the staged situation.
//! Never: a change to the machine outside temporary folders.

mod operator {
    mod certificates;
    mod deliveries;
    mod install;
    mod nodes;
    mod shell;
}
