//! Creates the output files of `sim`, and reads plan files.
//!
//! Invariants: existing files are never overwritten; either all files are created before the run, or none.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use quorate_config::InputLimit;
use quorate_types::toml_text;

use super::refusal::Refusal;

const PLAN_LIMIT: InputLimit = InputLimit::new("a plan", 64 << 20);

/// A new file with its path, if its flag was given.
pub type Output<'a> = Option<(&'a Path, File)>;

/// Creates the file of each flag that was given.
pub fn create<'a, const N: usize>(flags: [(&str, Option<&'a Path>); N]) -> Result<[Output<'a>; N], Refusal> {
    let wanted: Vec<_> = flags.into_iter().filter_map(|(flag, path)| Some((flag, path?))).collect();
    let mut made = Vec::new();
    for (flag, path) in &wanted {
        if let Some((other, _)) = wanted.iter().find(|(other, same)| other != flag && same == path) {
            let why = format!("{other} and {flag} name the same file, {}", path.display());
            return Err(Refusal::new(why, "two different files"));
        }
    }
    for (at, (flag, path)) in wanted.iter().enumerate() {
        match File::create_new(path) {
            Ok(file) => made.push(file),
            Err(error) => {
                wanted[..at].iter().for_each(|(_, path)| drop(fs::remove_file(path)));
                return Err(create_error(flag, path, &error));
            }
        }
    }
    Ok(flags.map(|(_, path)| Some((path?, made.remove(0)))))
}

fn create_error(flag: &str, path: &Path, error: &io::Error) -> Refusal {
    let advice = match error.kind() {
        io::ErrorKind::AlreadyExists => "another name, or remove the file: it is not overwritten",
        io::ErrorKind::NotFound => "an existing directory",
        _ => "a directory that you may write to",
    };
    Refusal::new(format!("{flag} {}: {error}", path.display()), advice)
}

/// The text of the plan in a file.
pub fn plan_text(name: &str) -> Result<String, Refusal> {
    let unread = |why: &dyn std::fmt::Display| {
        let advice =
            "`kvctl sim list` shows the scenarios; docs/internals/simulation.md describes plan files";
        Refusal::new(format!("{name} is no scenario, and can't be read as a file: {why}"), advice)
    };
    let bytes = PLAN_LIMIT.read_file(name).map_err(|error| unread(&error))?;
    toml_text(&bytes).map_err(|error| unread(&error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::answer::Answer;

    #[test]
    fn all_files_are_created_or_none_and_nothing_is_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        fs::write(path("there"), "precious").unwrap();
        let (new, there) = (path("new"), path("there"));
        let refused =
            Answer::from(create([("--events", Some(&new)), ("--history", Some(&there))]).unwrap_err()).note;
        assert!(refused.contains("--history") && refused.contains("there: File exists"), "{refused}");
        assert!(refused.contains("state: nothing was run") && refused.contains("another name"), "{refused}");
        assert!(!new.exists());
        assert_eq!(fs::read_to_string(there).unwrap(), "precious");
        assert!(create([("--events", Some(&new))]).unwrap()[0].is_some());
    }

    #[test]
    fn one_file_for_two_flags_is_refused() {
        let same = Path::new("same.jsonl");
        let refused =
            Answer::from(create([("--events", Some(same)), ("--history", Some(same))]).unwrap_err()).note;
        assert!(
            refused.starts_with("error: --history and --events name the same file, same.jsonl\n"),
            "{refused}"
        );
        assert!(!same.exists());
    }
}
