//! Compiles only while today's crates keep what the releases promise to Rust programs. `.ci/interfaces` checks it; nothing here runs.
//!
//! `describe.py` writes two files for each release. In `items.rs`, each function is called by one with the released signature,
//! each type is returned as the traits that it implements, and the macros below take the types apart. `programs.rs` has the
//! examples and doc tests. Both have only what no earlier release has.
//!
//! "Pattern requires `..` due to inaccessible fields" is how rustc reports that an exhaustive type has gained a field.

// Released code keeps its old names and its old style.
#![cfg(not(clippy))]
#![allow(warnings, unfulfilled_lint_expectations)]

use std::marker::PhantomData;

/// The type of a value, which unlike the value can't be coerced into another one.
fn type_of<T: ?Sized>(_: &T) -> PhantomData<T> {
    PhantomData
}

/// Two names of one type.
macro_rules! same {
    ($one:ty, $other:ty $(, for [$($generics:tt)*] $($bounds:tt)*)?) => {
        const _: () = {
            fn check<$($($generics)*)?>(one: *mut [$one]) -> *mut [$other] $($($bounds)*)? {
                one
            }
        };
    };
}

/// The fields of the struct or variant `$path`, with their types. Without `..` it has no others.
macro_rules! pattern {
    ($value:ident, $path:path,) => {
        let _: Self = $path;
    };
    ($value:ident, $path:path, ($($type:ty),*)) => {
        let _: fn($($type),*) -> Self = $path;
    };
    ($value:ident, $path:path, { $($field:ident: $type:ty,)* .. }) => {
        if let $path { $($field,)* .. } = $value {
            $(let found = crate::type_of($field);
            let _: std::marker::PhantomData<$type> = found;)*
        }
    };
    ($value:ident, $path:path, { $($field:ident: $type:ty),* }) => {
        if let $path { $($field),* } = $value {}
        pattern!($value, $path, { $($field: $type,)* .. });
    };
}

/// A struct with its public fields.
macro_rules! fields {
    ($type:ty, $(($($tuple:tt)*))? $({ $($named:tt)* })? $(, for [$($generics:tt)*] $($bounds:tt)*)?) => {
        const _: () = {
            trait Released {
                fn check(&self);
            }
            impl<$($($generics)*)?> Released for $type $($($bounds)*)? {
                fn check(&self) {
                    pattern!(self, Self, $(($($tuple)*))? $({ $($named)* })?);
                }
            }
        };
    };
}

/// An enum with its variants. Without `..` it has no others.
///
/// `$never` matches nothing: an expansion can repeat only what has a variable.
macro_rules! variants {
    (
        $type:ty,
        { $($variant:ident $(($($tuple:tt)*))? $({ $($named:tt)* })?),* $(,)? $(.. $($never:lifetime)?)? }
        $(, for [$($generics:tt)*] $($bounds:tt)*)?
    ) => {
        const _: () = {
            trait Released {
                fn check(&self);
            }
            impl<$($($generics)*)?> Released for $type $($($bounds)*)? {
                fn check(&self) {
                    match *self {
                        $(Self::$variant { .. } => {})*
                        $(_ => { $($never)? })?
                    }
                    $(pattern!(self, Self::$variant, $(($($tuple)*))? $({ $($named)* })?);)*
                }
            }
        };
    };
}

#[rustfmt::skip]
#[path = "0.1.0"]
mod release_0_1 { mod items; mod programs; }

#[rustfmt::skip]
#[path = "0.2.0"]
mod release_0_2 { mod items; mod programs; }

#[rustfmt::skip]
#[path = "0.3.0"]
mod release_0_3 { mod items; mod programs; }

#[rustfmt::skip]
#[path = "0.4.0"]
mod release_0_4 { mod items; mod programs; }

#[rustfmt::skip]
#[path = "0.5.0"]
mod release_0_5 { mod items; mod programs; }

#[rustfmt::skip]
#[path = "0.6.0"]
mod release_0_6 { mod items; mod programs; }

#[rustfmt::skip]
#[path = "0.7.0"]
mod release_0_7 { mod items; mod programs; }
