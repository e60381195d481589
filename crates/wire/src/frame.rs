//! Frames: many messages with one length and one checksum.
//!
//! ```text
//! len u32 LE (bytes after the crc) | crc32 u32 LE (of everything after it) | frame version u8 | messages
//! message: type u8 | version u8 | body length u32 LE | body (postcard)
//! ```
//!
//! Invariants:
//! - a length is checked against the limit before anything is allocated for it;
//! - [`FrameWriter::finish`], [`FrameReader::next_frame`] and [`decode`](crate::decode) all work on whole frames, header
//!   included; only `decode` verifies the checksum.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_types::limits::FRAME_BYTES_MAX;

use crate::encode::BoundedBuffer;
use crate::handshake::{HANDSHAKE_BYTES_MAX, MAGIC, PROTOCOL_MAX};
use crate::{Encode, FirstBytes, Message, WireError, legacy};

/// The frame layout that this build writes and reads.
pub const FRAME_VERSION: u8 = 1;
/// Length and checksum, bytes.
pub(crate) const PREFIX_BYTES: usize = 8;
/// Length, checksum and frame version, bytes.
pub const FRAME_HEADER_BYTES: usize = PREFIX_BYTES + 1;
/// Type, version and body length of a message, bytes.
pub const MESSAGE_HEADER_BYTES: usize = 6;

/// Collects messages into frames, in one buffer that it reuses once the frames made of it are dropped.
#[derive(Debug)]
pub struct FrameWriter {
    buffer: BytesMut,
    bytes_max: usize,
    protocol: u16,
}

impl Default for FrameWriter {
    fn default() -> Self {
        FrameWriter::new(FRAME_BYTES_MAX)
    }
}

impl FrameWriter {
    /// A writer of frames of at most `bytes_max` bytes, header included; at most [`FRAME_BYTES_MAX`].
    pub fn new(bytes_max: usize) -> FrameWriter {
        FrameWriter {
            buffer: BytesMut::new(),
            bytes_max: bytes_max.min(FRAME_BYTES_MAX),
            protocol: PROTOCOL_MAX,
        }
    }

    /// A writer for a connection whose handshake has agreed on `protocol`. Other writers use the newest one.
    pub fn for_protocol(protocol: u16) -> FrameWriter {
        FrameWriter { protocol, ..FrameWriter::default() }
    }

    /// Adds `message` to the frame.
    ///
    /// # Errors
    /// [`WireError::FrameFull`]: finish the frame and push again; [`WireError::MessageTooLarge`]: it fits in no frame.
    /// The frame is as before.
    pub fn push(&mut self, message: &impl Encode) -> Result<(), WireError> {
        let frame_bytes = self.buffer.len();
        if self.buffer.is_empty() {
            self.buffer.put_slice(&[0; PREFIX_BYTES]);
            self.buffer.put_u8(FRAME_VERSION);
        }
        let pushed = self.push_message(message);
        if pushed.is_err() {
            self.buffer.truncate(frame_bytes);
        }
        pushed.map_err(|_| match frame_bytes {
            0 => WireError::MessageTooLarge { kind: message.body_kind(), bytes_max: self.bytes_max as u64 },
            bytes => WireError::FrameFull { bytes: bytes as u64 },
        })
    }

    fn push_message(&mut self, message: &impl Encode) -> postcard::Result<()> {
        let kind = message.body_kind();
        let older = if self.protocol < PROTOCOL_MAX { legacy::version_of(kind) } else { None };
        self.buffer.put_slice(&[kind as u8, older.unwrap_or(kind.version()), 0, 0, 0, 0]);
        let body_at = self.buffer.len();
        let is_legacy = older.is_some();
        message.body(&mut BoundedBuffer {
            buffer: &mut self.buffer,
            bytes_max: self.bytes_max,
            is_legacy,
        })?;
        let body_bytes = (self.buffer.len() - body_at) as u32;
        self.buffer[body_at - 4..body_at].copy_from_slice(&body_bytes.to_le_bytes());
        Ok(())
    }

    /// The frame, ready to be sent; the writer is empty again. Without messages: no bytes, nothing to send.
    pub fn finish(&mut self) -> Bytes {
        if self.buffer.is_empty() {
            return Bytes::new();
        }
        let len = (self.buffer.len() - PREFIX_BYTES) as u32;
        let crc = crc32fast::hash(&self.buffer[PREFIX_BYTES..]);
        self.buffer[..4].copy_from_slice(&len.to_le_bytes());
        self.buffer[4..PREFIX_BYTES].copy_from_slice(&crc.to_le_bytes());
        self.buffer.split().freeze()
    }

    /// The frame's size so far, header included; 0 without messages.
    pub fn bytes_len(&self) -> usize {
        self.buffer.len()
    }

    /// Whether it has no messages.
    pub fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }
}

/// The frame of a single message.
pub fn frame_of(message: &impl Encode) -> Result<Bytes, WireError> {
    let mut writer = FrameWriter::default();
    writer.push(message)?;
    Ok(writer.finish())
}

/// The first bytes of a connection: the magic, and the frame of a handshake message and of a login or a lineage that follows it.
pub fn handshake_frame(message: &impl Encode, next: Option<Message>) -> Result<Bytes, WireError> {
    let mut writer = FrameWriter::new(HANDSHAKE_BYTES_MAX);
    writer.push(message)?;
    next.map_or(Ok(()), |next| writer.push(&next))?;
    Ok([&MAGIC[..], &writer.finish()].concat().into())
}

/// Cuts a stream of bytes into frames, without copying them.
///
/// Read into [`Self::buffer`], then call [`Self::next_frame`] until it returns `None`. Errors are permanent.
#[derive(Debug)]
pub struct FrameReader {
    buffer: BytesMut,
    bytes_max: usize,
    awaits_magic: bool,
}

impl FrameReader {
    /// A reader for a stream after its handshake: frames of at most `bytes_max` bytes, header included.
    pub fn new(bytes_max: usize) -> FrameReader {
        FrameReader { buffer: BytesMut::new(), bytes_max, awaits_magic: false }
    }

    /// A reader of a stream from its beginning: the magic, one frame of at most [`HANDSHAKE_BYTES_MAX`], then frames
    /// of at most `bytes_max`.
    pub fn from_handshake(bytes_max: usize) -> FrameReader {
        FrameReader { buffer: BytesMut::new(), bytes_max, awaits_magic: true }
    }

    /// Where the stream's next bytes are to be appended.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// Buffered bytes that were not yet returned as frames.
    pub fn pending_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// The next complete frame, `None` if more bytes are needed. Its header is not checked beyond its length.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, WireError> {
        let (magic, bytes_max) = self.expected();
        if self.buffer.iter().zip(magic).any(|(found, wanted)| found != wanted) {
            return Err(WireError::NotQuorate { first: FirstBytes::of(&self.buffer) });
        }
        let Some(bytes) = self.frame_bytes(magic.len()) else { return Ok(None) };
        if bytes > bytes_max {
            return Err(WireError::FrameTooLarge { bytes, bytes_max });
        }
        if bytes < FRAME_HEADER_BYTES as u64 {
            return Err(WireError::Truncated { missing: FRAME_HEADER_BYTES as u64 - bytes });
        }
        if self.buffer.len() < magic.len() + bytes as usize {
            return Ok(None);
        }
        self.awaits_magic = false;
        self.buffer.advance(magic.len());
        Ok(Some(self.buffer.split_to(bytes as usize).freeze()))
    }

    /// Bytes missing from the next frame, 0 if unknown. At most the frame limit, so safe to reserve.
    pub fn missing_bytes(&self) -> usize {
        let (magic, bytes_max) = self.expected();
        let bytes = self.frame_bytes(magic.len()).filter(|&bytes| bytes <= bytes_max);
        bytes.map_or(0, |bytes| (magic.len() + bytes as usize).saturating_sub(self.buffer.len()))
    }

    /// The magic before the next frame (empty after the handshake), and the frame's size limit.
    fn expected(&self) -> (&'static [u8], u64) {
        if self.awaits_magic { (&MAGIC, HANDSHAKE_BYTES_MAX as u64) } else { (&[], self.bytes_max as u64) }
    }

    /// The size of the frame at `start`, if its length field has arrived.
    fn frame_bytes(&self, start: usize) -> Option<u64> {
        let len = u32::from_le_bytes(*self.buffer.get(start..)?.first_chunk()?);
        Some(u64::from(len) + PREFIX_BYTES as u64)
    }
}
