//! Asks before data is deleted.

use std::io::{self, IsTerminal as _};

use serde_json::json;

use crate::output::answer::{Abort, Answer, Screen};
use crate::output::exit::Exit;

/// Fails unless `question` is answered with `name` on a terminal.
pub fn confirm(verb: &str, question: &str, name: &str, screen: &mut Screen<'_>) -> Result<(), Abort> {
    let why = if !io::stdin().is_terminal() {
        "standard input is not a terminal; add --yes"
    } else if screen.prompt(question)? != name {
        "the names differ"
    } else {
        return Ok(());
    };
    let note = format!("error: not confirmed: {why}\n  state: nothing was sent\n");
    let fields = json!({ "verb": verb, "result": "not_confirmed", "state": "nothing_sent" });
    Err(Answer::failure(Exit::Usage, fields, note).into())
}
