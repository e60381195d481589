//! What `QUORATE_TESTS=all` adds to a plain `cargo test`: tests that are long or need other tools, and further repetitions. Also the
//! seeds that `TEST_SEEDS` chooses.
//!
//! Rust decides at compile time whether a test is ignored. Only tests depend on these macros, so a change of the variable rebuilds no
//! library and no program, as a build script would.

use proc_macro::TokenStream;

const IS_ENABLED: bool = match option_env!("QUORATE_TESTS") {
    None => false,
    Some(value) => match value.as_bytes() {
        b"" => false,
        b"all" => true,
        _ => panic!("set QUORATE_TESTS to \"all\", or unset it"),
    },
};

/// Shows a test as ignored, with the given reason, unless `QUORATE_TESTS` is `all`. It must stand above `#[test]`.
#[proc_macro_attribute]
pub fn only(reason: TokenStream, test: TokenStream) -> TokenStream {
    if IS_ENABLED {
        return test;
    }
    let reason = format!("{}: needs QUORATE_TESTS=all", reason.to_string().trim_matches('"'));
    code(&format!("#[ignore = {reason:?}]")).into_iter().chain(test).collect()
}

/// `true` if `QUORATE_TESTS` is `all`, and otherwise `false`.
#[proc_macro]
pub fn enabled(_: TokenStream) -> TokenStream {
    code(&IS_ENABLED.to_string())
}

/// The seeds of a test: those of `TEST_SEEDS` (`7` or `1..201`) when the test runs, or else the given range.
///
/// If the test panics within a loop over them, it prints the command that repeats the seed. So don't collect them first.
#[proc_macro]
pub fn seeds(default: TokenStream) -> TokenStream {
    code(&format!("{{ let default: std::ops::Range<u64> = {default};\n{} }}", include_str!("seeds.rs")))
}

fn code(text: &str) -> TokenStream {
    text.parse().expect("it is valid Rust")
}
