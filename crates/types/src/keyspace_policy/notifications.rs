//! Which events a serial keyspace announces to Redis subscribers.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The flag of each bit: first the classes of events, and then the two kinds of channels. `d` and `a` have no events here,
/// because a serial keyspace has no modules or arrays.
const FLAGS: &str = "g$lshzxetdaKE";
/// The bits for which `A` stands.
const ALL_CLASSES: u16 = (1 << (FLAGS.len() - 2)) - 1;

/// The flags of Redis' setting `notify-keyspace-events`, such as `Egx`. By default there are none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Notifications(u16);

impl Notifications {
    /// Whether it has no flag.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether it has `flag`.
    pub fn has(self, flag: char) -> bool {
        FLAGS.find(flag).is_some_and(|bit| self.0 >> bit & 1 == 1)
    }

    /// Whether any events are announced, which takes both a class and a kind of channels.
    pub fn is_on(self) -> bool {
        self.0 & ALL_CLASSES != 0 && self.0 & !ALL_CLASSES != 0
    }

    /// Whether the events of `class` are announced.
    pub fn announces(self, class: char) -> bool {
        self.is_on() && self.has(class)
    }
}

/// Also accepts `none` for no flags.
impl FromStr for Notifications {
    type Err = String;

    fn from_str(text: &str) -> Result<Notifications, String> {
        let add = |Notifications(bits), flag| match (flag, FLAGS.find(flag)) {
            ('A', _) => Ok(Notifications(bits | ALL_CLASSES)),
            (_, Some(bit)) => Ok(Notifications(bits | 1 << bit)),
            _ => Err(format!("{flag:?} is not among the supported flags, which are A{FLAGS}")),
        };
        text.chars().filter(|_| text != "none").try_fold(Notifications(0), add)
    }
}

/// As `CONFIG GET` shows it.
impl fmt::Display for Notifications {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (all, rest) = if self.0 & ALL_CLASSES == ALL_CLASSES {
            ("A", Notifications(self.0 & !ALL_CLASSES))
        } else {
            ("", *self)
        };
        write!(f, "{all}{}", FLAGS.chars().filter(|flag| rest.has(*flag)).collect::<String>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_shown_in_the_order_of_redis_and_need_a_class_and_a_channel() {
        for (text, shown, is_on) in [
            ("Egx", "gxE", true),
            ("EAK", "AKE", true),
            ("EKtdexzhsl$", "$lshzxetdKE", true),
            ("g$lshzxetda", "A", false),
            ("KE", "KE", false),
            ("none", "", false),
            ("", "", false),
        ] {
            let flags: Notifications = text.parse().unwrap();
            assert_eq!((flags.to_string().as_str(), flags.is_on()), (shown, is_on));
        }
        let refusal = "'m' is not among the supported flags, which are Ag$lshzxetdaKE";
        assert_eq!("KEAm".parse::<Notifications>(), Err(refusal.to_owned()));
    }
}
