//! The released kinds of messages, by which errors and the events of the simulator name a message.

use std::fmt;

use crate::internal;

/// Defines [`Kind`] from its variants, and from the kinds that it lacks, each with the variant that stands for it.
macro_rules! released_kinds {
    ($($name:ident),*; $($other:ident => $related:ident,)*) => {
        /// A frozen copy of [`internal::Kind`]: the type byte of a message.
        ///
        /// Messages that were added with protocol 7 or later have the kind of a related message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Kind {
            $($name = internal::Kind::$name as u8,)*
        }

        impl From<internal::Kind> for Kind {
            #[cold]
            fn from(kind: internal::Kind) -> Kind {
                match kind {
                    $(internal::Kind::$name => Kind::$name,)*
                    $(internal::Kind::$other => Kind::$related,)*
                }
            }
        }
    };
}

released_kinds! {
    Hello, HelloReply, Request, Response, Login, StorageRequest, StorageReply, Ping, Pong, Writes, Acks, Read, ReadReply,
    ReadPage, PageReply, Traced, Compare, Compared, Outline, Outlined, Gossip, Topology, Vote, Propose, ProposeReply, IssueDot,
    DotIssued, Truncate, Truncated, AskNewest, Newest, LatestSeal, Inventory, Room, Reasons, Broadcast, BroadcastReply,
    CompareSum, Identical, ProposeCombined, Accepted, ConfirmReads, ReadsConfirmed, Changes, Changed;

    Resume => Truncate, Resumed => Truncated, Undelete => Truncate,
    Delegate => Propose, Decided => ProposeReply,
    ValueSizes => Room, Health => Room, Quotas => Room, Delays => Room, KeysThatFit => Room, Expiring => Room,
    Readiness => Reasons, Settings => Reasons,
    ReadRange => ReadPage,
    Serial => Propose, Conversion => Topology,
    Commands => Request, Replies => Response,
}

impl Kind {
    /// The kind whose type byte is `byte`, if there is one.
    pub fn of_byte(byte: u8) -> Option<Kind> {
        internal::Kind::of_byte(byte).map(Kind::from).filter(|kind| *kind as u8 == byte)
    }

    /// The version of its body that this build writes and reads.
    pub fn version(self) -> u8 {
        internal::Kind::of_byte(self as u8).expect("each variant has the byte of a kind").version()
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
