//! The settings that nodes compare, and the users that a cluster keeps.

use quorate_wire::{
    Admin, Change, HashBytes, Message, PeerMessage, PermissionEdit, Request, RequestBody, Response,
    ResponseBody, SettingValue, Settings, UserChange, UserEdit, UserRecord,
};

pub fn all() -> Vec<Message> {
    let (hash, read, audit) = (HashBytes([7; 32]), vec!["*".to_owned()], "none".to_owned());
    let user =
        UserRecord { secrets: vec![hash], read, write: Vec::new(), observe: true, operate: false, audit };
    let values =
        [("a".to_owned(), SettingValue::Text("1".to_owned())), ("b".to_owned(), SettingValue::Hash(hash))];
    let request = |body| Message::Request(Request { number: 1, time_left_ms: 2, want_receipt: false, body });
    let change = |edit| {
        let change = UserChange { name: "u".to_owned(), edit, file: [].into() };
        request(RequestBody::Admin(Box::new(Admin::apply(5, Change::User(Box::new(change))))))
    };
    let body = ResponseBody::Users(Some([("u".to_owned(), user.clone())].into()));
    vec![
        Message::Peer(PeerMessage::Settings(Box::new(Settings { age_seconds: 3, values: values.into() }))),
        request(RequestBody::Users),
        Message::Response(Response { number: 1, body, receipt: None }),
        change(UserEdit::Add(user)),
        change(UserEdit::Set(PermissionEdit {
            write: Some(Vec::new()),
            operate: Some(true),
            ..PermissionEdit::default()
        })),
        change(UserEdit::AddSecret(hash)),
        change(UserEdit::FinishRotation),
        change(UserEdit::Remove),
    ]
}
