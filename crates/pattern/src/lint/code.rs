//! Codes and severities of lint findings.

/// The kind of a finding. Existing codes never change, but new ones may be added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Code {
    /// No event of a bus can match.
    MatchesNothing,
    /// Every event of a bus matches.
    MatchesEverything,
    /// No event has a value at that path.
    FieldImpossible,
    /// The field exists, but never has that value.
    ValueImpossible,
    /// A field appears more than once, and only its last condition applies.
    FieldReplaced,
    /// A condition that holds for every event.
    AlwaysTrue,
    /// A list that accepts every value.
    AnyValue,
    /// A value that is covered by another value in the same list.
    ValueCovered,
    /// An alternative of `$or` that another covers.
    AlternativeCovered,
    /// An `anything-but` is in a list with other values. This is misleading, because the list matches if any one entry
    /// does.
    AnythingButBeside,
    /// An `anything-but` may behave unexpectedly for missing fields and arrays.
    AnythingButPartial,
    /// An operator name is used as a field name.
    OperatorAsField,
    /// Conditions on both a field and fields nested in it.
    ValueAboveFields,
    /// A `*` that is matched literally.
    StarLiteral,
    /// A source that only the cluster itself may use.
    SourceReserved,
    /// A wildcard that cannot be indexed.
    WildcardUnanchored,
    /// An alternative that cannot be indexed.
    NothingSelective,
    /// Many alternatives.
    CombinationsMany,
    /// The pattern is longer than the default quota allows.
    PatternLong,
    /// A key appears twice in one object.
    KeyRepeated,
    /// Text follows the end of the pattern.
    TextIgnored,
}

/// The severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Information, or a possible mistake.
    Hint,
    /// A definite finding that is usually a mistake.
    Warning,
    /// A definite finding that is always a mistake.
    Error,
}

impl Code {
    /// All codes.
    pub const ALL: [Self; 21] = [
        Self::MatchesNothing,
        Self::MatchesEverything,
        Self::FieldImpossible,
        Self::ValueImpossible,
        Self::FieldReplaced,
        Self::AlwaysTrue,
        Self::AnyValue,
        Self::ValueCovered,
        Self::AlternativeCovered,
        Self::AnythingButBeside,
        Self::AnythingButPartial,
        Self::OperatorAsField,
        Self::ValueAboveFields,
        Self::StarLiteral,
        Self::SourceReserved,
        Self::WildcardUnanchored,
        Self::NothingSelective,
        Self::CombinationsMany,
        Self::PatternLong,
        Self::KeyRepeated,
        Self::TextIgnored,
    ];

    /// Returns the machine-readable name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::MatchesNothing => "MATCHES_NOTHING",
            Self::MatchesEverything => "MATCHES_EVERYTHING",
            Self::FieldImpossible => "FIELD_IMPOSSIBLE",
            Self::ValueImpossible => "VALUE_IMPOSSIBLE",
            Self::FieldReplaced => "FIELD_REPLACED",
            Self::AlwaysTrue => "ALWAYS_TRUE",
            Self::AnyValue => "ANY_VALUE",
            Self::ValueCovered => "VALUE_COVERED",
            Self::AlternativeCovered => "ALTERNATIVE_COVERED",
            Self::AnythingButBeside => "ANYTHING_BUT_BESIDE",
            Self::AnythingButPartial => "ANYTHING_BUT_PARTIAL",
            Self::OperatorAsField => "OPERATOR_AS_FIELD",
            Self::ValueAboveFields => "VALUE_ABOVE_FIELDS",
            Self::StarLiteral => "STAR_LITERAL",
            Self::SourceReserved => "SOURCE_RESERVED",
            Self::WildcardUnanchored => "WILDCARD_UNANCHORED",
            Self::NothingSelective => "NOTHING_SELECTIVE",
            Self::CombinationsMany => "COMBINATIONS_MANY",
            Self::PatternLong => "PATTERN_LONG",
            Self::KeyRepeated => "KEY_REPEATED",
            Self::TextIgnored => "TEXT_IGNORED",
        }
    }

    /// Returns the severity of findings with this code.
    #[must_use]
    pub const fn severity(self) -> Severity {
        match self {
            Self::MatchesNothing | Self::FieldImpossible | Self::ValueImpossible => Severity::Error,
            Self::MatchesEverything
            | Self::FieldReplaced
            | Self::KeyRepeated
            | Self::TextIgnored
            | Self::AlwaysTrue
            | Self::AnyValue
            | Self::ValueCovered
            | Self::AlternativeCovered
            | Self::AnythingButBeside => Severity::Warning,
            Self::AnythingButPartial
            | Self::OperatorAsField
            | Self::ValueAboveFields
            | Self::StarLiteral
            | Self::SourceReserved
            | Self::WildcardUnanchored
            | Self::NothingSelective
            | Self::CombinationsMany
            | Self::PatternLong => Severity::Hint,
        }
    }
}

impl Severity {
    /// Returns the lower-case name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Hint => "hint",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}
