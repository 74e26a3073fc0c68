//! The causes that tell refusals with the same reason apart, so that no code has to read a message.

macro_rules! causes {
    ($($(#[doc = $doc:literal])+ $variant:ident $name:literal;)+) => {
        /// Why exactly a call was refused. A cause is added when some code has to act on it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Cause { $($(#[doc = $doc])+ $variant,)+ }

        impl Cause {
            /// The name on the wire. It never changes.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// `None` for an empty name, or one from a newer build.
            #[must_use]
            pub fn from_name(name: &str) -> Option<Self> {
                match name { $($name => Some(Self::$variant),)+ _ => None }
            }
        }
    };
}

causes! {
    /// A bus cannot be deleted, because it has rules.
    BusHasRules "BUS_HAS_RULES";
    /// A bus cannot be deleted, because an archive uses it.
    BusHasArchive "BUS_HAS_ARCHIVE";
    /// A bus cannot be deleted, because another resource uses it.
    BusInUse "BUS_IN_USE";
    /// Another resource already has a value that must be unique.
    UniqueKeyTaken "UNIQUE_KEY_TAKEN";
    /// Another connection already reaches that AWS account, region and service.
    ClaimTaken "CLAIM_TAKEN";
    /// The encryption key must be enabled first.
    KeyDisabled "KEY_DISABLED";
    /// The entries of a call are too large together.
    EntriesTooLarge "ENTRIES_TOO_LARGE";
    /// The session is longer than one that is started from another session may be.
    RoleChaining "ROLE_CHAINING";
    /// The role does not exist, or does not trust the service.
    RoleNotAssumable "ROLE_NOT_ASSUMABLE";
    /// The target of a region-only bus leads out of the region.
    RegionOnly "REGION_ONLY";
    /// No connection reaches the target.
    NoConnection "NO_CONNECTION";
    /// Neither a link nor a connection reaches the bus in another region.
    NoLink "NO_LINK";
    /// The link does not list the rule's account or bus.
    NotInLink "NOT_IN_LINK";
    /// The target's type does not have the setting.
    UnknownSetting "UNKNOWN_SETTING";
    /// The schema does not have the version.
    NoSchemaVersion "NO_SCHEMA_VERSION";
    /// A schema is not JSON.
    SchemaNotJson "SCHEMA_NOT_JSON";
    /// Another document is not the JSON that its field needs.
    NotJson "NOT_JSON";
    /// A partner's key has no known form.
    PartnerKeyForm "PARTNER_KEY_FORM";
}
