//! Why a verb that reads or writes many keys or files has failed, and what to do next.

use serde_json::json;

use crate::output::answer::Answer;
use crate::output::exit::Exit;

/// One or several failures; the first decides exit code and advice.
#[derive(Debug)]
pub struct Problem {
    pub exit: Exit,
    pub errors: Vec<String>,
    pub advice: String,
}

impl Problem {
    pub fn new(exit: Exit, error: impl Into<String>, advice: impl Into<String>) -> Problem {
        Problem { exit, errors: vec![error.into()], advice: advice.into() }
    }

    /// A request that is not carried out as it is.
    pub fn refused(error: impl Into<String>, advice: impl Into<String>) -> Problem {
        Problem::new(Exit::Usage, error, advice)
    }

    /// The answer of `verb`; `state` says what became of the data.
    pub fn answer(&self, verb: &str, state: &str) -> Answer {
        let result = match self.exit {
            Exit::Usage => "rejected",
            Exit::Corrupt => "damaged",
            _ => "failed",
        };
        let note =
            format!("error: {}\n  state: {state}\n  try:   {}\n", self.errors.join("\nerror: "), self.advice);
        let fields =
            json!({ "verb": verb, "result": result, "error": self.errors.join("; "), "detail": state });
        Answer::failure(self.exit, fields, note)
    }
}
