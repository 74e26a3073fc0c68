//! The building blocks of pages.
//!
//! In: values from API responses and from users.
//! Out: markup in which all of them are escaped.
//! Never: calling the API, or writing text without escaping it.

pub(crate) mod format;
pub(crate) mod forms;
pub(crate) mod layout;
pub(crate) mod links;
pub(crate) mod parts;
pub(crate) mod plot;
pub(crate) mod resources;
