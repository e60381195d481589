//! Turns `QUORATE_TESTS=all` into `cfg(all_tests)`, without which tests that are long or need other tools are ignored.

fn main() {
    println!("cargo::rerun-if-env-changed=QUORATE_TESTS");
    println!("cargo::rustc-check-cfg=cfg(all_tests)");
    match std::env::var_os("QUORATE_TESTS").filter(|value| !value.is_empty()) {
        None => {}
        Some(value) if value == "all" => println!("cargo::rustc-cfg=all_tests"),
        Some(value) => {
            println!("cargo::error=QUORATE_TESTS is \"{}\": set it to \"all\", or unset it", value.display());
        }
    }
}
