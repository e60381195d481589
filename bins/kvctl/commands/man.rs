//! `man`: manual pages from the grammar of the command line, for packages.

use std::path::Path;

use crate::cli::grammar;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;

/// Writes the pages of all verbs into `dir`; without one, prints the main page.
pub fn run(dir: Option<&Path>, screen: &mut Screen<'_>) -> Ended {
    let Some(dir) = dir else {
        clap_mangen::Man::new(grammar()).render(screen.out)?;
        return Ok(Exit::Ok);
    };
    std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(grammar(), dir)).map_err(|error| {
        let note = format!(
            "error: can't write to {}: {error}\n  state: pages are missing\n  try:   a directory that this user can write\n",
            dir.display()
        );
        Answer::failure(Exit::Usage, serde_json::json!({ "verb": "man", "result": "failed" }), note)
    })?;
    Ok(Exit::Ok)
}
