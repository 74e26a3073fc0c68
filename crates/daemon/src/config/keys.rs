//! Describes a configuration key: name, description, type and bounds, unit, default, and when a change takes effect.

/// The type of a key's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueType {
    /// A non-empty string.
    Text,
    /// A path. A relative path is resolved against the configuration file's directory.
    Path,
    /// `address:port`; port 0 lets the system choose.
    Address,
    /// An integer between the two bounds, inclusive.
    Count(u64, u64),
    /// `true` or `false`.
    Flag,
    /// A list of strings; comma-separated in the environment and in flags.
    Texts,
    /// A list of paths; comma-separated in the environment and in flags.
    Paths,
    /// One of these words.
    OneOf(&'static [&'static str]),
}

/// The default of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyDefault {
    /// A default value, in environment variable syntax.
    Value(&'static str),
    /// The key is optional and unset by default.
    Unset,
    /// The key is required.
    Required,
}

/// When a changed value takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TakesEffect {
    /// At SIGHUP.
    Reload,
    /// At the next start.
    Start,
    /// When certificates are issued: `init` and `renew`.
    Issue,
    /// Never after `init`.
    Never,
}

/// The definition of a configuration key.
#[derive(Debug, Clone, Copy)]
pub struct ConfigKey {
    /// The name, as `section.key`.
    pub name: &'static str,
    /// The type of the value.
    pub kind: ValueType,
    /// The default.
    pub default: KeyDefault,
    /// The description, in full sentences.
    pub about: &'static str,
    /// The unit, or an empty string.
    pub unit: &'static str,
    /// When a change takes effect.
    pub applies: TakesEffect,
}

impl ConfigKey {
    /// Defines a key that is read at startup.
    pub const fn new(name: &'static str, kind: ValueType, default: KeyDefault) -> Self {
        Self { name, kind, default, about: "", unit: "", applies: TakesEffect::Start }
    }

    /// Sets the description.
    pub const fn about(self, about: &'static str) -> Self {
        Self { about, ..self }
    }

    /// Sets the unit.
    pub const fn unit(self, unit: &'static str) -> Self {
        Self { unit, ..self }
    }

    /// Sets when a change takes effect.
    pub const fn applies(self, applies: TakesEffect) -> Self {
        Self { applies, ..self }
    }

    /// Splits the name into section and key.
    pub fn parts(&self) -> (&'static str, &'static str) {
        self.name.split_once('.').unwrap_or(("", self.name))
    }

    /// Returns the key's environment variable, `BASCULE__SECTION__KEY`.
    pub fn variable(&self) -> String {
        let (section, key) = self.parts();
        format!("{PREFIX}{}__{}", section.to_ascii_uppercase(), key.to_ascii_uppercase())
    }
}

/// The prefix of all configuration environment variables.
pub const PREFIX: &str = "BASCULE__";

/// Returns the name in `known` that is closest to the misspelled name `wrong`.
pub fn nearest<'a>(wrong: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let lowercase = wrong.to_ascii_lowercase();
    let ranked = known.into_iter().map(|name| (strsim::damerau_levenshtein(&lowercase, name), name));
    // Allow fewer edits for short names, which are within two edits of too many words.
    let near = ranked.filter(|(edits, name)| *edits <= 1 + name.len() / 4 && *edits < name.len());
    near.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_keys_get_a_suggestion() {
        let known = ["data", "id", "zone", "max_unconfirmed_deliveries"];
        for (wrong, meant) in [
            ("dta", Some("data")),
            ("Zone", Some("zone")),
            ("zoen", Some("zone")),
            ("max_unconfirmed_delivery", Some("max_unconfirmed_deliveries")),
            ("xy", None),
            ("password", None),
        ] {
            assert_eq!(nearest(wrong, known), meant, "{wrong}");
        }
    }
}
