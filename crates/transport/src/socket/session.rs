//! Encrypts and decrypts the bytes of a socket, without waiting.
//!
//! An end without `close_notify` counts as an orderly one. Many clients send none, and frames and commands show by themselves
//! whether they are complete.

use std::cell::RefCell;
use std::io::{self, BufRead as _, IoSlice, Write};

use bytes::BytesMut;
use tokio::net::TcpStream;

use crate::tls::TlsPeer;

/// The size of a read. rustls by itself reads 4 KiB at a time.
const READ_BYTES: usize = 64 << 10;
/// The most that one write encrypts.
const WRITE_BYTES_MAX: usize = 256 << 10;

thread_local! {
    /// Encrypted bytes of one read. Shared, so that an idle connection has no such buffer.
    static RECEIVED: RefCell<BytesMut> = RefCell::new(BytesMut::with_capacity(READ_BYTES));
}

/// The TLS state that the reader and the writer of a socket share.
#[derive(Debug)]
pub(super) struct Session {
    tls: rustls::Connection,
    /// Whether a read has a result without the socket: what arrived with the handshake, or the end.
    has_input: bool,
    has_ended: bool,
    /// Bytes that were encrypted but are not sent completely, and so are not reported as written yet.
    unreported: usize,
}

impl Session {
    pub(super) fn new(mut tls: rustls::Connection) -> Session {
        tls.set_buffer_limit(Some(WRITE_BYTES_MAX));
        Session { tls, has_input: true, has_ended: false, unreported: 0 }
    }

    pub(super) fn peer(&self) -> TlsPeer {
        TlsPeer::of(&self.tls)
    }

    pub(super) fn has_input(&self) -> bool {
        self.has_input
    }

    pub(super) fn read(&mut self, stream: &TcpStream, plain: &mut BytesMut) -> io::Result<usize> {
        let before = plain.len();
        let read = if self.has_input { self.decrypt(plain) } else { self.receive(stream, plain) };
        self.has_input = self.has_ended;
        // Reading may cause an alert or a key update. What does not fit now precedes the next write.
        let _ = self.flush(|slices| stream.try_write_vectored(slices));
        read?;
        match plain.len() - before {
            0 if !self.has_ended => Err(io::ErrorKind::WouldBlock.into()),
            bytes => Ok(bytes),
        }
    }

    fn receive(&mut self, stream: &TcpStream, plain: &mut BytesMut) -> io::Result<()> {
        RECEIVED.with_borrow_mut(|received| {
            received.clear();
            self.has_ended = super::read(stream, received)? == 0;
            plain.reserve(received.len());
            let mut rest = &received[..];
            while !rest.is_empty() && !self.has_ended {
                self.tls.read_tls(&mut rest)?;
                self.decrypt(plain)?;
            }
            Ok(())
        })
    }

    fn decrypt(&mut self, plain: &mut BytesMut) -> io::Result<()> {
        let state =
            self.tls.process_new_packets().map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))?;
        self.has_ended |= state.peer_has_closed();
        let (end, mut reader) = (plain.len() + state.plaintext_bytes_to_read(), self.tls.reader());
        while plain.len() < end {
            let chunk = reader.fill_buf()?;
            plain.extend_from_slice(chunk);
            let bytes = chunk.len();
            reader.consume(bytes);
        }
        Ok(())
    }

    pub(super) fn write(
        &mut self,
        slices: &[IoSlice<'_>],
        send: impl Fn(&[IoSlice<'_>]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if self.unreported == 0 {
            self.flush(&send)?;
            self.unreported = self.tls.writer().write_vectored(slices)?;
        }
        self.flush(&send)?;
        Ok(std::mem::take(&mut self.unreported))
    }

    /// Sends `close_notify` if the socket takes it.
    pub(super) fn close(&mut self, stream: &TcpStream) {
        self.tls.send_close_notify();
        let _ = self.flush(|slices| stream.try_write_vectored(slices));
    }

    fn flush(&mut self, send: impl Fn(&[IoSlice<'_>]) -> io::Result<usize>) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(&mut Sender(&send))?;
        }
        Ok(())
    }
}

struct Sender<F>(F);

impl<F: Fn(&[IoSlice<'_>]) -> io::Result<usize>> Write for Sender<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
