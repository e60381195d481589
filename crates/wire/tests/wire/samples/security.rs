//! The login, and refusals for lack of TLS, a login or a right.

use quorate_types::Refusal;
use quorate_wire::HandshakeRefusal::{Certificate, LoginFailed, LoginRequired, TlsRequired};
use quorate_wire::{HelloReply, Login, Message, Response, ResponseBody, StorageFailureKind, StorageReply};

pub fn all() -> Vec<Message> {
    let refusals =
        [TlsRequired, Certificate { problem: "is missing".to_owned() }, LoginRequired, LoginFailed];
    let denied =
        ResponseBody::refused(Refusal::Denied { user: "shop".to_owned(), missing: "operate".to_owned() });
    let others = [
        Message::Login(Login::new("shop", "4kq7")),
        Message::Response(Response { number: 34, body: denied, receipt: None }),
        Message::StorageReply(StorageReply::Failed(StorageFailureKind::Denied.because("why"))),
    ];
    refusals.into_iter().map(|why| Message::HelloReply(HelloReply::Refused(why))).chain(others).collect()
}
