// The expansion of `seeds!`, which defines `default` before it. A crate of macros can export no type, so each use has its own.
{
    /// Remembers the seed that runs, and names it if a panic ends the loop.
    struct Seeds {
        rest: std::ops::Range<u64>,
        current: Option<u64>,
    }

    impl Iterator for Seeds {
        type Item = u64;

        fn next(&mut self) -> Option<u64> {
            self.current = self.rest.next();
            self.current
        }
    }

    impl Drop for Seeds {
        fn drop(&mut self) {
            let Some(seed) = self.current.filter(|_| std::thread::panicking()) else { return };
            let all = if all_tests::enabled!() { " QUORATE_TESTS=all" } else { "" };
            // Cargo sets this variable only for integration tests.
            let target = option_env!("CARGO_TARGET_TMPDIR").map_or("--lib", |_| concat!("--test ", env!("CARGO_CRATE_NAME")));
            let (package, thread) = (env!("CARGO_PKG_NAME"), std::thread::current());
            let test = thread.name().unwrap_or_default();
            eprintln!("to repeat this seed: TEST_SEEDS={seed}{all} cargo test -p {package} {target} -- --include-ignored {test}");
        }
    }

    fn parse(text: &str) -> Option<std::ops::Range<u64>> {
        let Some((first, end)) = text.split_once("..") else {
            let seed: u64 = text.parse().ok()?;
            return Some(seed..seed.checked_add(1)?);
        };
        Some(first.parse().ok()?..end.parse().ok()?).filter(|seeds| !seeds.is_empty())
    }

    #[allow(clippy::disallowed_methods, reason = "only tests read it, also those of pure crates")]
    let chosen = std::env::var_os("TEST_SEEDS").filter(|text| !text.is_empty());
    let rest = chosen.map_or(default, |text| {
        let text = text.to_string_lossy();
        parse(&text).unwrap_or_else(|| {
            panic!("TEST_SEEDS is {text:?}; set it to one seed such as 7, or to a range such as 1..201, which ends before 201")
        })
    });
    Seeds { rest, current: None }
}
