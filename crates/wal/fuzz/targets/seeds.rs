//! Writes the seeds into the corpora, where git ignores them. Run it before the fuzzers: `cargo run --bin seeds`, in `crates/wal/fuzz`.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use quorate_wal_fuzz::seeds;

fn main() -> io::Result<()> {
    let mut written = 0;
    for target in ["recover", "replay", "repair"] {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
        fs::create_dir_all(&folder)?;
        for (name, seed) in seeds(target) {
            fs::write(folder.join(name), seed)?;
            written += 1;
        }
    }
    writeln!(io::stdout(), "{written} seeds")
}
