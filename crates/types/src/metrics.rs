//! Macros with which the crates of Quorate declare their counters and label values. They are not a stable interface.

/// Declares a struct of counters whose doc comments are also the help texts of their metrics. The parentheses give the type
/// of a counter, the function that reads one, and the type that counts the hits of limits.
#[doc(hidden)]
#[macro_export]
macro_rules! counters {
    ($(#[$meta:meta])* $vis:vis struct $Name:ident($type:ty, $read:path, $Hits:ty); $($(#[doc = $doc:literal])+ $name:ident,)*) => {
        $(#[$meta])*
        #[non_exhaustive]
        $vis struct $Name {
            $($(#[doc = $doc])+ $vis $name: $type,)*
            /// The hits of limits, whose names and descriptions are in their own table.
            $vis hits: $Hits,
        }

        impl $Name {
            /// The name and description of each counter.
            $vis const DESCRIPTIONS: &[(&str, &str)] = &[$((stringify!($name), concat!($($doc),+))),*];

            /// The name and value of each counter, in the same order.
            $vis fn entries(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($name), $read(&self.$name))),*].into_iter()
            }
        }
    };
}

/// Declares an enum of the values that a label of a metric can have.
#[doc(hidden)]
#[macro_export]
macro_rules! labels {
    ($(#[$doc:meta])* $vis:vis $Name:ident: $($Value:ident = $word:literal),*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        $vis enum $Name { $(#[doc = $word] $Value),* }

        impl $Name {
            /// All variants.
            $vis const ALL: &[$Name] = &[$($Name::$Value),*];
            /// Their label values, in the same order.
            $vis const WORDS: &[&str] = &[$($word),*];
        }
    };
}
