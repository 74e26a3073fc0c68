//! Turns a table of messages and their features into the code that finds the level of a command.

use bytes::Bytes;
use prost::UnknownEnumValue;
use smallvec::SmallVec;

use crate::level::Feature;

/// A value that other nodes must be able to read.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no feature level",
    note = "list a message in a table under `statemachine/src/level/`, and write an enum field as `field as Enum`"
)]
pub trait NeedsLevel {
    /// The level that the cluster must have before this value is proposed, stored or sent.
    fn needs_level(&self) -> u32;
}

macro_rules! plain {
    ($($type:ty),*) => {$(
        impl NeedsLevel for $type {
            fn needs_level(&self) -> u32 {
                Feature::Base.level()
            }
        }
    )*};
}

// Not `i32`: prost stores enums in it, and each of their values has a level.
plain!((), bool, u32, u64, String, Bytes);

impl<T: NeedsLevel> NeedsLevel for Option<T> {
    fn needs_level(&self) -> u32 {
        self.as_slice().needs_level()
    }
}

impl<T: NeedsLevel> NeedsLevel for Box<T> {
    fn needs_level(&self) -> u32 {
        T::needs_level(self)
    }
}

impl<T: NeedsLevel> NeedsLevel for Vec<T> {
    fn needs_level(&self) -> u32 {
        self.as_slice().needs_level()
    }
}

impl<T: NeedsLevel, const N: usize> NeedsLevel for SmallVec<T, N> {
    fn needs_level(&self) -> u32 {
        self.as_slice().needs_level()
    }
}

impl<T: NeedsLevel> NeedsLevel for [T] {
    fn needs_level(&self) -> u32 {
        self.iter().fold(Feature::Base.level(), |level, item| level.max(item.needs_level()))
    }
}

/// A required, optional or repeated field of an enum type.
pub(super) trait EnumField {
    fn numbers(&self) -> &[i32];

    fn needs_level_as<E: NeedsLevel + TryFrom<i32, Error = UnknownEnumValue>>(&self) -> u32 {
        let level = |number: &i32| E::try_from(*number).map_or(Feature::Unassigned.level(), |it| it.needs_level());
        self.numbers().iter().map(level).fold(Feature::Base.level(), u32::max)
    }
}

impl EnumField for i32 {
    fn numbers(&self) -> &[i32] {
        std::slice::from_ref(self)
    }
}

impl EnumField for Option<i32> {
    fn numbers(&self) -> &[i32] {
        self.as_slice()
    }
}

impl EnumField for Vec<i32> {
    fn numbers(&self) -> &[i32] {
        self
    }
}

/// A field with its default value is not encoded, so older builds can read the message.
pub(super) fn if_set<T: Default + PartialEq>(field: &T, feature: Feature) -> u32 {
    if *field == T::default() { Feature::Base.level() } else { feature.level() }
}

/// Implements [`NeedsLevel`] for each line of a table:
///
/// ```text
/// struct Message: Feature { field, state as Enum, later_field: LaterFeature } and function;
/// oneof Kind: Feature { Variant, LaterVariant: LaterFeature };
/// enum State: Feature { Value, LaterValue: LaterFeature };
/// ```
///
/// An item without a feature has that of its type. The optional function returns the level that the content of a text
/// or of bytes needs. No pattern has a wildcard, so an item that is missing from its line does not compile.
macro_rules! levels {
    ($(
        $form:ident $type:path: $feature:ident { $($item:ident $(as $enum:path)? $(: $own:ident)?),* $(,)? }
        $(and $more:ident)?;
    )*) => {
        $(impl $crate::level::NeedsLevel for $type {
            #[inline]
            fn needs_level(&self) -> u32 {
                let items = levels!(@$form self $($item [$($enum)?] [$($own)?])*);
                $crate::level::Feature::$feature.level().max(items)$(.max($more(self)))?
            }
        })*

        /// The feature of every type and item in the table.
        #[cfg(test)]
        pub(super) const FEATURES: &[$crate::level::Feature] = {
            use $crate::level::Feature;
            &[$(Feature::$feature, $([$(Feature::$own,)? Feature::$feature][0],)*)*]
        };
    };
    (@struct $value:ident $($field:ident [$($enum:path)?] [$($own:ident)?])*) => {{
        // If rustc says "pattern requires `..`" or misses a field here, add the new field to its message's line.
        let Self { $($field),* } = $value;
        levels!(@base)$(
            .max(levels!(@field $field $($enum)?))
            $(.max($crate::level::table::if_set($field, $crate::level::Feature::$own)))?
        )*
    }};
    (@oneof $value:ident $($variant:ident [$($enum:path)?] [$($own:ident)?])*) => {
        match $value {
            $(Self::$variant(it) => levels!(@field it $($enum)?)$(.max($crate::level::Feature::$own.level()))?,)*
        }
    };
    (@enum $value:ident $($variant:ident [] [$($own:ident)?])*) => {
        match $value {
            $(Self::$variant => levels!(@base)$(.max($crate::level::Feature::$own.level()))?,)*
        }
    };
    (@field $field:ident) => { $crate::level::NeedsLevel::needs_level($field) };
    (@field $field:ident $enum:path) => { $crate::level::table::EnumField::needs_level_as::<$enum>($field) };
    (@base) => { $crate::level::Feature::Base.level() };
}
pub(super) use levels;
