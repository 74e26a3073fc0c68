//! The closed list of what is found in patterns.

/// What a finding is about. Words never change; new ones may come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Code {
    /// No event of a bus can match.
    MatchesNothing,
    /// Every event of a bus matches.
    MatchesEverything,
    /// No event has a value at that path.
    FieldImpossible,
    /// The field is there, but never has that value.
    ValueImpossible,
    /// A field stands more than once, and only the last condition on it counts.
    FieldReplaced,
    /// A condition that holds for every event.
    AlwaysTrue,
    /// A list that takes every value.
    AnyValue,
    /// A value that another of its list covers.
    ValueCovered,
    /// An alternative of `$or` that another covers.
    AlternativeCovered,
    /// An `anything-but` beside other values, of which one is enough.
    AnythingButBeside,
    /// What an `anything-but` does not say: of a field that is not there, and of arrays.
    AnythingButPartial,
    /// An operator's name as that of a field.
    OperatorAsField,
    /// A condition on a field, and others on fields below it.
    ValueAboveFields,
    /// A star that stands for itself.
    StarLiteral,
    /// A source that only the cluster itself may use.
    SourceReserved,
    /// A wildcard that no key leads to.
    WildcardUnanchored,
    /// An alternative that no key leads to.
    NothingSelective,
    /// Many alternatives.
    CombinationsMany,
    /// More characters than a rule may have unless its quota was raised.
    PatternLong,
    /// A key appears twice in one object.
    KeyRepeated,
    /// Text follows the end of the pattern.
    TextIgnored,
}

/// How bad it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Something to know, or a guess.
    Hint,
    /// Certain, and not what people mostly mean.
    Warning,
    /// Certain, and never what is meant.
    Error,
}

impl Code {
    /// All of them.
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

    /// Its word, as programs read it.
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

    /// How bad it is.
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
    /// Its word.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Hint => "hint",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}
