//! Where the lines of the shell come from: a person, with history and completion by Tab, or a file or a pipe.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use quorate_config::InputLimit;
use quorate_types::decode_text;
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{Behavior, CompletionType, Config, Context, Editor, Helper};

use crate::commands::completion;

const LINE_LIMIT: InputLimit = InputLimit::new("a line of the shell", 16 << 20);

/// The source of lines.
pub enum Lines {
    Terminal {
        editor: Box<Editor<Words, FileHistory>>,
        history: Option<PathBuf>,
    },
    /// The number of lines that were read.
    Input(usize),
}

/// A line or another input.
#[derive(Debug, PartialEq, Eq)]
pub enum Typed {
    Line(String),
    CtrlC,
    End,
}

impl Lines {
    /// A person's, if standard input is a terminal; `history` names the file of earlier lines.
    pub fn open(history: &str) -> io::Result<Lines> {
        if !io::stdin().is_terminal() {
            return Ok(Lines::Input(0));
        }
        // Where answers are piped, the prompt goes to the terminal all the same.
        let behavior = if io::stdout().is_terminal() { Behavior::Stdio } else { Behavior::PreferTerm };
        let config = Config::builder()
            .history_ignore_space(true)
            .completion_type(CompletionType::List)
            .behavior(behavior)
            .build();
        let mut editor = Editor::with_config(config).map_err(io::Error::other)?;
        let history = history_file(history);
        if let Some(file) = &history {
            let _ = editor.load_history(file);
        }
        Ok(Lines::Terminal { editor: Box::new(editor), history })
    }

    /// Sets the grammar by which Tab completes.
    pub fn complete_by(&mut self, grammar: clap::Command) {
        if let Lines::Terminal { editor, .. } = self {
            editor.set_helper(Some(Words(grammar)));
        }
    }

    /// Whether a person types them.
    pub fn are_typed(&self) -> bool {
        matches!(self, Lines::Terminal { .. })
    }

    pub fn next(&mut self, prompt: &str) -> io::Result<Typed> {
        let typed = self.read(prompt)?;
        if let (Lines::Terminal { editor, history }, Typed::Line(line)) = (self, &typed)
            && !line.lines().any(super::words::has_secret)
        {
            // History is a convenience: nothing depends on it. It is written at once, as a signal may end the shell.
            let _ = editor.add_history_entry(line);
            let _ = history.as_ref().map(|file| editor.append_history(file));
        }
        Ok(typed)
    }

    /// Lines up to the end of input, as `cat` reads them; `None`: Ctrl-C.
    pub fn rest(&mut self) -> io::Result<Option<String>> {
        let mut text = String::new();
        loop {
            match self.read("")? {
                Typed::Line(line) => text = text + &line + "\n",
                Typed::CtrlC => return Ok(None),
                Typed::End => return Ok(Some(text)),
            }
        }
    }

    fn read(&mut self, prompt: &str) -> io::Result<Typed> {
        let editor = match self {
            Lines::Terminal { editor, .. } => editor,
            Lines::Input(lines) => {
                *lines += 1;
                // Without keeping the lock of standard input: `put KEY -` reads it, too.
                let line = LINE_LIMIT.read_line(io::stdin().lock())?;
                return if line.is_empty() {
                    Ok(Typed::End)
                } else {
                    text_of(&line, *lines).map(Typed::Line)
                };
            }
        };
        match editor.readline(prompt) {
            Ok(line) => Ok(Typed::Line(line)),
            Err(ReadlineError::Interrupted) => Ok(Typed::CtrlC),
            Err(ReadlineError::Eof) => Ok(Typed::End),
            Err(error) => Err(io::Error::other(error)),
        }
    }
}

/// The text of line `number`, without the byte-order mark that editors of Windows begin a file with.
fn text_of(line: &[u8], number: usize) -> io::Result<String> {
    let text =
        decode_text(line).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why.at_line(number)))?;
    Ok(text.into_owned())
}

/// Where lines are kept from one run to the next.
fn history_file(name: &str) -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|folder| folder.is_absolute());
    let folder = state.or_else(|| Some(std::env::home_dir()?.join(".local/state")))?.join("quorate");
    std::fs::create_dir_all(&folder).ok()?;
    Some(folder.join(name))
}

/// Completes words by the grammar of the shell.
pub struct Words(clap::Command);

impl Completer for Words {
    type Candidate = Pair;

    fn complete(&self, line: &str, at: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (start, found) = completion::of_line(&self.0, &line[..at]);
        let pair = |word: String| Pair { display: word.trim_end().to_owned(), replacement: word };
        Ok((start, found.into_iter().map(pair).collect()))
    }
}

impl Hinter for Words {
    type Hint = String;
}

impl Highlighter for Words {}
impl Validator for Words {}
impl Helper for Words {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_lines_is_read_as_editors_save_it_or_refused_with_the_line() {
        assert_eq!(text_of(b"\xef\xbb\xbfput a 1\r\n", 1).unwrap(), "put a 1\r\n");
        let refused = |line: &[u8], number| text_of(line, number).unwrap_err().to_string();
        assert!(refused(b"put gr\xfcn 1\n", 3).starts_with("line 3, column 7: the byte 0xFC is not UTF-8"));
        assert!(refused(b"\xff\xfep\0u\0t\0\n", 1).starts_with("line 1, column 4: the UTF-16 text is "));
    }
}
