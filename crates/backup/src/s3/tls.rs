//! TLS for the connections of `ureq`, whose own connector takes no verifier of certificates.

use std::fmt;
use std::io::{Read as _, Write as _};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Stream};
use ureq::Error;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

const BUFFER_BYTES: usize = 128 << 10;

/// Encrypts each connection to an `https` server or proxy.
#[derive(Debug)]
pub(super) struct Tls(pub Arc<ClientConfig>);

impl<Plain: Transport> Connector<Plain> for Tls {
    type Out = Box<dyn Transport>;

    fn connect(&self, to: &ConnectionDetails, plain: Option<Plain>) -> Result<Option<Self::Out>, Error> {
        let plain: Self::Out = Box::new(plain.ok_or(Error::ConnectionFailed)?);
        if !to.needs_tls() {
            return Ok(Some(plain));
        }
        let host = to.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|_| Error::Tls("invalid host name"))?;
        // The first write makes the handshake.
        Ok(Some(Box::new(Encrypted {
            session: ClientConnection::new(Arc::clone(&self.0), name)?,
            socket: TransportAdapter::new(plain, Arc::clone(&to.current_time)),
            buffers: LazyBuffers::new(BUFFER_BYTES, BUFFER_BYTES),
        })))
    }
}

struct Encrypted {
    session: ClientConnection,
    socket: TransportAdapter,
    buffers: LazyBuffers,
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, bytes: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.socket.set_timeout(timeout);
        let mut stream = Stream::new(&mut self.session, &mut self.socket);
        stream.write_all(&self.buffers.output()[..bytes])?;
        // Only this reports a failure to send the last record.
        Ok(stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.socket.set_timeout(timeout);
        let bytes = Stream::new(&mut self.session, &mut self.socket).read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(bytes);
        Ok(bytes > 0)
    }

    fn is_open(&mut self) -> bool {
        self.socket.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

impl fmt::Debug for Encrypted {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.session.fmt(formatter)
    }
}
