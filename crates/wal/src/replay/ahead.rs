//! Reading ahead: a thread of its own reads and checks the frames while the caller applies their records.
//!
//! ```text
//!   reader thread ──▶ [block] [block] ──▶ the caller's records
//!        ▲                                      │
//!        └────────── spent blocks ──────────────┘
//! ```
//!
//! A block is a chunk of a segment with the offsets of its frames; nothing is copied. Four blocks circulate: two queued,
//! one at the reader, one at the caller.
//!
//! Invariants: records and errors equal those of [`Replay`](super::Replay); a reader panic is not taken for the end.

use std::collections::VecDeque;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::Arc;

use super::{Span, SpanReader};
use crate::frame::{FrameHeader, FrameKind, Record, split_record};
use crate::io::Io;
use crate::mutants::inherit;
use crate::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use crate::sync::thread::{Builder, JoinHandle};
use crate::{Error, Lsn};

/// Blocks that wait for the caller.
const BLOCKS_AHEAD: usize = 2;

/// The records from some LSN on, read ahead by a thread ([`Recovery::replay_ahead`](crate::Recovery::replay_ahead)).
///
/// Holds at most four blocks in memory, each 1 MiB or one frame, whichever is more. Reads through buffers, with feature
/// `mmap` too. Dropping it ends the thread.
///
/// Stops permanently at the first error: what came before it is intact, what comes after it is not delivered.
pub struct ReplayAhead {
    from: Lsn,
    block: Block,
    /// The records of the current frame that are not delivered yet.
    frame: PlacedFrame,
    ended: bool,
    blocks: Option<Receiver<ReaderMessage>>,
    spent: Option<Sender<Block>>,
    reader: Option<JoinHandle<()>>,
}

/// From the reader thread to the caller.
enum ReaderMessage {
    Block(Block),
    Failed(Error),
    End,
}

/// A piece of a segment and the frames with records in it.
#[derive(Default)]
struct Block {
    bytes: Vec<u8>,
    frames: VecDeque<PlacedFrame>,
}

/// The position of a frame's records in its block.
#[derive(Default)]
struct PlacedFrame {
    payload: Range<usize>,
    first_lsn: Lsn,
}

impl ReplayAhead {
    pub(crate) fn start(io: Arc<dyn Io>, spans: Vec<Span>, from: Lsn) -> Result<Self, Error> {
        let (blocks, filled) = sync_channel(BLOCKS_AHEAD);
        let (spent, empty) = channel();
        for _ in 0..BLOCKS_AHEAD {
            spent.send(Block::default()).expect("the receiver is still in scope");
        }
        let reader = Reader { io, from, block: Block::default(), blocks, empty };
        let spans = spans.into_iter().skip_while(move |span| span.last_lsn < from);
        let reader = Builder::new()
            .name("wal-reader".to_owned())
            .spawn(inherit(move || reader.run(spans)))
            .map_err(Error::io("start a thread to read", "the log"))?;
        Ok(Self {
            from,
            block: Block::default(),
            frame: PlacedFrame::default(),
            ended: false,
            blocks: Some(filled),
            spent: Some(spent),
            reader: Some(reader),
        })
    }

    /// The next record; `None` after the last. Waits for the reader, if necessary.
    ///
    /// # Errors
    /// As [`Replay::next_record`](super::Replay::next_record).
    #[inline]
    pub fn next_record(&mut self) -> Result<Option<Record<'_>>, Error> {
        loop {
            if self.frame.payload.is_empty() && !self.next_frame()? {
                return Ok(None);
            }
            let (rest, lsn) = (self.frame.payload.clone(), self.frame.first_lsn);
            let record = split_record(&self.block.bytes[rest.clone()], lsn);
            // The reader has checked that the records fill the payload exactly.
            self.frame.payload.start += record.map_or(rest.len(), |(_, bytes)| bytes);
            self.frame.first_lsn = lsn.next();
            if lsn >= self.from {
                return Ok(split_record(&self.block.bytes[rest], lsn).map(|(record, _)| record));
            }
        }
    }

    /// Calls `apply` for every record, until it fails.
    ///
    /// # Errors
    /// What `apply` returned, or as [`ReplayAhead::next_record`].
    pub fn for_each<E: From<Error>>(
        mut self,
        mut apply: impl FnMut(Record<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        while let Some(record) = self.next_record()? {
            apply(record)?;
        }
        Ok(())
    }

    /// Goes to the next frame; `false` after the last.
    fn next_frame(&mut self) -> Result<bool, Error> {
        while !self.ended {
            if let Some(frame) = self.block.frames.pop_front() {
                self.frame = frame;
                return Ok(true);
            }
            self.next_block()?;
        }
        Ok(false)
    }

    fn next_block(&mut self) -> Result<(), Error> {
        let message = self.blocks.as_ref().and_then(|blocks| blocks.recv().ok());
        self.ended = !matches!(message, Some(ReaderMessage::Block(_)));
        match message {
            Some(ReaderMessage::Block(block)) => {
                let spent = std::mem::replace(&mut self.block, block);
                // The reader may have finished.
                drop(self.spent.as_ref().map(|empty| empty.send(spent)));
            }
            Some(ReaderMessage::End) => {}
            Some(ReaderMessage::Failed(error)) => return Err(error),
            None => {
                if let Some(Err(panic)) = self.reader.take().map(JoinHandle::join) {
                    resume_unwind(panic);
                }
            }
        }
        Ok(())
    }
}

impl Drop for ReplayAhead {
    fn drop(&mut self) {
        // Closing both channels ends the reader.
        (self.blocks, self.spent) = (None, None);
        if let Some(reader) = self.reader.take() {
            drop(reader.join());
        }
    }
}

/// The [`ReplayAhead`] was dropped.
struct Disconnected;

/// The thread that reads.
struct Reader {
    io: Arc<dyn Io>,
    from: Lsn,
    /// The frames of the piece that the span's window holds.
    block: Block,
    blocks: SyncSender<ReaderMessage>,
    empty: Receiver<Block>,
}

impl Reader {
    fn run(mut self, spans: impl Iterator<Item = Span>) {
        for span in spans {
            match self.read(span) {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return drop(self.blocks.send(ReaderMessage::Failed(error))),
                Err(Disconnected) => return,
            }
        }
        drop(self.blocks.send(ReaderMessage::End));
    }

    /// Reads a span to its end, or to where it is damaged; what lies before the damage is handed over.
    fn read(&mut self, span: Span) -> Result<Result<(), Error>, Disconnected> {
        let mut span = match SpanReader::open(&*self.io, Span { holds: None, ..span }, self.from) {
            Ok(span) => span,
            Err(error) => return Ok(Err(error)),
        };
        let result = loop {
            if !span.cursor.scanner.holds_next() {
                self.hand_over(&mut span)?;
            }
            match span.next_frame() {
                Ok(Some(frame)) => self.note(&mut span, &frame),
                Ok(None) => break Ok(()),
                Err(error) => break Err(error),
            }
        };
        self.hand_over(&mut span)?;
        Ok(result)
    }

    /// Adds a frame's position to the current block.
    fn note(&mut self, span: &mut SpanReader, frame: &FrameHeader) {
        span.cursor.skip();
        if frame.kind == FrameKind::Records {
            let payload = span.cursor.scanner.held_payload(frame);
            self.block.frames.push_back(PlacedFrame { payload, first_lsn: frame.first_lsn });
        }
    }

    /// Hands the piece that the window holds to the caller, if there are records in it.
    fn hand_over(&mut self, span: &mut SpanReader) -> Result<(), Disconnected> {
        if self.block.frames.is_empty() {
            return Ok(());
        }
        let mut empty = self.empty.recv().map_err(|_| Disconnected)?;
        empty.frames.clear();
        let mut full = std::mem::replace(&mut self.block, empty);
        full.bytes = span.cursor.scanner.take_held(std::mem::take(&mut self.block.bytes));
        self.blocks.send(ReaderMessage::Block(full)).map_err(|_| Disconnected)
    }
}
