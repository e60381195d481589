//! `TEST_SEEDS` chooses the seeds of `all_tests::seeds!`. The test starts itself, because a process has only one environment.

use std::process::Command;

const NAME: &str = "seeds::one_variable_chooses_the_seeds_and_a_failure_says_how_to_repeat_its_seed";
const IS_CHILD: &str = "FAIL_AT_SEED_7";

/// What a test prints that fails at seed 7.
fn output_with(seeds: &str) -> String {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", NAME, "--nocapture"]).env(IS_CHILD, "1").env("TEST_SEEDS", seeds);
    String::from_utf8(child.env("RUST_BACKTRACE", "0").output().unwrap().stderr).unwrap()
}

#[test]
fn one_variable_chooses_the_seeds_and_a_failure_says_how_to_repeat_its_seed() {
    if std::env::var_os(IS_CHILD).is_some() {
        for seed in all_tests::seeds!(1..3) {
            eprint!("{seed} ");
            assert_ne!(seed, 7);
        }
        return;
    }
    assert_eq!(["", "5", "4..7"].map(output_with), ["1 2 ", "5 ", "4 5 6 "]);
    let failed = output_with("6..9");
    assert!(
        failed.starts_with("6 7 \n") && failed.contains("to repeat this seed: TEST_SEEDS=7 "),
        "{failed}"
    );
    assert!(failed.ends_with(&format!("--test architecture -- --include-ignored {NAME}\n")), "{failed}");
    for bad in ["many", "-1", "3..3", "5..2", "1..", "1..=4", "18446744073709551615"] {
        let error = output_with(bad);
        assert!(error.contains(&format!("TEST_SEEDS is {bad:?}; set it to one seed such as 7")), "{error}");
    }
}
