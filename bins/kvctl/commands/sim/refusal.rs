//! Errors before a run.

use serde_json::json;

use crate::output::answer::Answer;
use crate::output::exit::Exit;

/// An error, the state after it, and what to try.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    why: String,
    state: &'static str,
    advice: String,
}

impl Refusal {
    /// An error after which nothing was run.
    pub fn new(why: impl Into<String>, advice: impl Into<String>) -> Refusal {
        Refusal { why: why.into(), state: "nothing was run", advice: advice.into() }
    }

    /// Sets another state.
    #[must_use]
    pub fn state(self, state: &'static str) -> Refusal {
        Refusal { state, ..self }
    }
}

impl From<Refusal> for Answer {
    fn from(Refusal { why, state, advice }: Refusal) -> Answer {
        let note = format!("error: {why}\n  state: {state}\n  try:   {advice}\n");
        let fields =
            json!({ "verb": "sim", "result": "refused", "error": why, "state": state, "try": advice });
        Answer::failure(Exit::Usage, fields, note)
    }
}
