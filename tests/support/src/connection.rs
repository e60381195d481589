//! Clients for each listener that say exactly what they were answered.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_transport::tls::read_certificates;
use quorate_types::NodeId;
use quorate_wire::{
    Encode, FrameReader, Hello, HelloReply, Login, Message, PROTOCOL_MAX, Role, decode, frame_of,
    handshake_frame,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::cluster::{Cluster, PATIENCE};

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// The TLS of a client.
#[derive(Clone)]
pub struct Tls {
    pub ca: PathBuf,
    /// The key is beside it.
    pub cert: Option<PathBuf>,
    /// The name that the node's certificate must have.
    pub host: &'static str,
}

impl Tls {
    /// With this certificate in the cluster's folder.
    pub fn of(cluster: &Cluster, cert: Option<&str>) -> Tls {
        Tls { ca: cluster.file("certs/ca.crt"), cert: cert.map(|name| cluster.file(name)), host: "localhost" }
    }

    fn session(&self) -> ClientConnection {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(read_certificates(&self.ca).expect("a CA"));
        #[allow(deprecated, reason = "the provider of the nodes")]
        let config = ClientConfig::builder().with_root_certificates(roots);
        let config = match &self.cert {
            Some(cert) => {
                let key = PrivateKeyDer::from_pem_file(cert.with_extension("key")).expect("a key");
                config
                    .with_client_auth_cert(read_certificates(cert).expect("a certificate"), key)
                    .expect("a pair")
            }
            None => config.with_no_client_auth(),
        };
        ClientConnection::new(Arc::new(config), ServerName::try_from(self.host).expect("a name"))
            .expect("a session")
    }

    /// The first bytes that it sends.
    pub fn client_hello(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.session().write_tls(&mut bytes).expect("written");
        bytes
    }
}

/// One connection.
pub struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    frames: FrameReader,
}

impl Connection {
    pub fn to(addr: &str, tls: Option<&Tls>) -> Connection {
        let socket = TcpStream::connect(addr).expect("it listens");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let stream: Box<dyn Stream> = match tls {
            Some(tls) => Box::new(StreamOwned::new(tls.session(), socket)),
            None => Box::new(socket),
        };
        Connection { stream: BufReader::new(stream), frames: FrameReader::from_handshake(16 << 20) }
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes).and_then(|()| self.stream.get_mut().flush())
    }

    /// Everything up to the end of the connection, however it ends.
    pub fn rest(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let ended = self.stream.read_to_end(&mut bytes);
        assert!(!ended.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock), "it stays open");
        bytes
    }

    /// The next line, without its end.
    pub fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        match self.stream.read_line(&mut line)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(line.trim_end().to_owned()),
        }
    }

    /// The reply to a Redis command: its first line, or a string.
    pub fn redis(&mut self, command: &str) -> io::Result<String> {
        self.send(format!("{command}\r\n").as_bytes())?;
        let line = self.line()?;
        let Some(Ok(bytes)) = line.strip_prefix('$').map(str::parse::<usize>) else { return Ok(line) };
        let mut value = vec![0; bytes + 2];
        self.stream.read_exact(&mut value)?;
        Ok(String::from_utf8_lossy(&value[..bytes]).into_owned())
    }

    /// The status for `line`, such as `GET /version`, with headers and body, unless that is a stream.
    pub fn http(&mut self, line: &str, headers: &str, body: &str) -> io::Result<(u16, String)> {
        let length = body.len();
        self.send(
            format!("{line} HTTP/1.1\r\nhost: localhost\r\n{headers}content-length: {length}\r\n\r\n{body}")
                .as_bytes(),
        )?;
        let mut head = self.line()?;
        while !head.ends_with('\n') {
            head = format!("{head}\n{}", self.line()?);
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.filter(|_| !line.starts_with("HEAD")).unwrap_or(0)];
        self.stream.read_exact(&mut body)?;
        Ok((head[9..12].parse().expect("a status"), head + &String::from_utf8_lossy(&body)))
    }

    /// The handshake of the native protocol with n1: `welcome`, or the refusal.
    pub fn hello(&mut self, role: Role, login: Option<&Login>) -> io::Result<String> {
        self.hello_to(1, role, login)
    }

    /// The same with node `k`.
    pub fn hello_to(&mut self, k: usize, role: Role, login: Option<&Login>) -> io::Result<String> {
        let (cluster, cluster_name, dialled) = (None, String::new(), Some(NodeId::of_name(&format!("n{k}"))));
        let hello =
            Hello { protocol_min: 1, protocol_max: PROTOCOL_MAX, cluster, cluster_name, dialled, role };
        self.send_hello(&hello, login)
    }

    /// The same with any `hello`.
    pub fn send_hello(&mut self, hello: &Hello, login: Option<&Login>) -> io::Result<String> {
        self.send(&handshake_frame(hello, login.cloned().map(Message::Login)).expect("it fits"))?;
        Ok(match self.message()? {
            Message::HelloReply(HelloReply::Welcome(_)) => "welcome".to_owned(),
            Message::HelloReply(HelloReply::Refused(why)) => why.to_string(),
            other => panic!("{other:?}"),
        })
    }

    /// The answer to a message of the native protocol.
    pub fn call(&mut self, message: &impl Encode) -> io::Result<Message> {
        self.send(&frame_of(message).expect("it fits"))?;
        self.message()
    }

    fn message(&mut self) -> io::Result<Message> {
        loop {
            if let Some(frame) = self.frames.next_frame().expect("a frame") {
                return Ok(decode(frame).next().expect("a message").expect("a valid one"));
            }
            let received = self.stream.fill_buf()?.to_vec();
            if received.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.stream.consume(received.len());
            self.frames.buffer().extend_from_slice(&received);
        }
    }
}

/// The header for a user.
pub fn basic(user: &str, secret: &str) -> String {
    format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:{secret}")))
}
