//! The action of a request in its released shape.

use quorate_wire::{Admin, RequestBody};

use crate::action::{Action, Subject, verb_and_needs};

impl<'a> Action<'a> {
    /// [`Action::of_body`] for the released [`RequestBody`].
    pub fn of_request(body: &'a RequestBody) -> Action<'a> {
        let subject = match body {
            RequestBody::Watch(watch) => Subject::Key(watch.query.filter.bytes()),
            RequestBody::Admin(admin) if **admin != Admin::Show => Subject::Change(admin),
            _ => body.key().map_or(Subject::None, |key| Subject::Key(key)),
        };
        let (verb, needs) = verb_and_needs(&body.clone().into());
        Action { verb, needs, keyspace: body.keyspace(), subject }
    }
}
