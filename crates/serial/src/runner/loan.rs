//! The allowance for large runs, which the runners of a node have in turn.
//!
//! It serves one run and is then released, even if another request waits for it here, so that no keyspace keeps it for ever.

use quorate_commands::Allowance;

use super::RunnerEffect;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Loan {
    #[default]
    None,
    Asked,
    Lent(Allowance),
    InUse,
}

impl Loan {
    /// Asks for the allowance, because a request needs it.
    pub(super) fn ask(&mut self, out: &mut Vec<RunnerEffect>) {
        if *self == Loan::None {
            *self = Loan::Asked;
            out.push(RunnerEffect::Borrow);
        }
    }

    pub(super) fn on_lent(&mut self, allowance: Allowance) {
        assert_eq!(*self, Loan::Asked, "the allowance is lent to a runner that does not wait for it");
        *self = Loan::Lent(allowance);
    }

    /// The allowance, if a large run may begin.
    pub(super) fn lent(&self) -> Option<Allowance> {
        if let Loan::Lent(allowance) = self { Some(*allowance) } else { None }
    }

    pub(super) fn release(&mut self, out: &mut Vec<RunnerEffect>) {
        assert!(matches!(self, Loan::Lent(_) | Loan::InUse), "{self:?} can't be released");
        *self = Loan::None;
        out.push(RunnerEffect::Release);
    }
}
