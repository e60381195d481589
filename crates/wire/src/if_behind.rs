//! What a read asks of a replica whose copy is incomplete, and how its message says that.

/// What a replica does if its partition is *behind*: incomplete, because its disk replaced a lost one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IfBehind {
    /// It refuses with [`CatchingUp`](quorate_types::Refusal::CatchingUp).
    #[default]
    Refuse,
    /// It answers: all replicas of the key are asked, so what one lacks, another has.
    Answer,
    /// It answers if it has pulled from all other replicas of its data centre, because the level counts only those.
    AnswerLocally,
    /// It answers even if it is set aside, and so may have deleted keys. The sender repairs its own copy, and leaves those out.
    AnswerOutdated,
}

impl IfBehind {
    /// The `ring_hash` of a read that was planned by the topology with this `tag`.
    /// Each case inverts other bits of the tag.
    #[inline]
    pub fn encode(self, tag: u64) -> u64 {
        match self {
            IfBehind::Refuse => tag,
            IfBehind::Answer => !tag,
            IfBehind::AnswerLocally => tag ^ (1 << 63),
            IfBehind::AnswerOutdated => tag ^ (1 << 62),
        }
    }

    /// The tag and the case in a `ring_hash`. Only a receiver that knows the tags of its topology can tell them apart.
    pub fn decode(ring_hash: u64, is_known: impl Fn(u64) -> bool) -> (u64, IfBehind) {
        let cases = [IfBehind::AnswerLocally, IfBehind::Answer, IfBehind::AnswerOutdated];
        let mut decoded = cases.into_iter().map(|case| (case.encode(ring_hash), case));
        decoded.find(|(tag, _)| is_known(*tag)).unwrap_or((ring_hash, IfBehind::Refuse))
    }
}
