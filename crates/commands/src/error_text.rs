//! Reads an error back from its text, which is all that messages and journals have of it in every release.

use crate::error::{Code, Error, Reason};

impl Error {
    /// The error that is displayed as `text`, or `None` if the code is unknown, as that of a script's own error may be.
    ///
    /// The text does not say whether it has aborted its program, or has exceeded a limit.
    /// The [`Output`](quorate_wire::Output) does.
    pub fn from_text(text: &str) -> Option<Error> {
        let (word, sentence) = text.split_once(' ')?;
        let code = *Code::ALL.iter().find(|code| code.word() == word)?;
        let bytes =
            |text: &str| text.chars().map(|byte| u8::try_from(byte).ok()).collect::<Option<Box<[u8]>>>();
        let needed_key = || bytes(sentence.strip_prefix(Reason::NEEDS_KEY)?);
        let question = || {
            let words = sentence.strip_prefix(Reason::NEEDS_REPLY)?.split(Reason::BLANK);
            words.map(|word| bytes(word).map(Into::into)).collect()
        };
        let reason = match code {
            Code::Unsupported if sentence.starts_with(Reason::SECOND_KEY) => Reason::SecondKey,
            Code::Unsupported if let Some(key) = needed_key() => Reason::NeedsKey(key),
            Code::Unsupported if let Some(words) = question() => Reason::NeedsReply(words),
            _ => Reason::Sentence(sentence.to_owned().into()),
        };
        Some(Error { code, limit: None, aborts: false, reason })
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::CommandError;

    use super::*;
    use crate::usage::TOO_MUCH_WORK;
    use crate::{KeyState, PATTERN_TOO_SLOW, REPLY_TOO_LARGE, needs_serial, wrong_arity};

    #[test]
    fn the_text_of_an_error_gives_its_code_and_its_reason_but_never_a_limit() {
        let codes = Code::ALL.iter().filter(|code| **code != Code::WrongArity);
        let keys = [(0..=u8::MAX).collect(), b"value_bytes_max".to_vec(), Vec::new()];
        let others = [
            Error::of_key(Reason::SecondKey),
            PATTERN_TOO_SLOW,
            REPLY_TOO_LARGE,
            TOO_MUCH_WORK,
            CommandError::TooLarge(64).into(),
            CommandError::ResultsTooLarge.into(),
            KeyState::default().refuse_collection(),
            needs_serial("BLPOP"),
        ];
        let keys = keys.map(|key| Error::of_key(Reason::NeedsKey(key.into())));
        for error in codes.map(|code| Error::fixed(*code, "two words")).chain(keys).chain(others) {
            assert_eq!(
                Error::from_text(&error.to_string()),
                Some(Error { aborts: false, limit: None, ..error })
            );
        }
        assert_eq!(Error::from_text(&wrong_arity("get").to_string()).unwrap().code, Code::Err);
        assert_eq!(["MINE own error", "ERR", ""].map(Error::from_text), [None, None, None]);
    }

    #[test]
    fn the_errors_about_keys_have_the_texts_that_all_releases_read() {
        let needs = Error::of_key(Reason::NeedsKey(b"a\xff".to_vec().into()));
        assert_eq!(needs.to_string(), "UNSUPPORTED the script must run on the key a\u{ff}");
        let second = "UNSUPPORTED a script can use only one key";
        assert!(Error::of_key(Reason::SecondKey).to_string().starts_with(second));
        assert_eq!(Error::from_text(&format!("{second}; other advice")).unwrap().reason, Reason::SecondKey);
    }
}
