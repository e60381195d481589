//! The timer of clients that send requests at intervals.

use quorate_types::Mono;

use super::context::Context;

/// It stops when the time of its clients is over, or the faults are.
pub(super) struct Timer {
    /// When the next request is due.
    pub next: Option<Mono>,
    until: Mono,
}

impl Timer {
    /// A timer that is due at once, and runs for so long.
    pub fn start(cx: &Context<'_>, for_ms: u64) -> Timer {
        Timer { next: Some(cx.now()), until: cx.after(for_ms) }
    }

    pub fn is_due(&self, cx: &Context<'_>) -> bool {
        self.next.is_some_and(|due| due <= cx.now())
    }

    pub fn schedule(&mut self, cx: &Context<'_>, after_ms: u64) {
        self.next = Some(cx.after(after_ms.max(1))).filter(|next| *next < self.until && !cx.is_quiescent);
    }
}
