//! Changes the users that the cluster keeps, in an entry of the topology.

use quorate_wire::ChangeRefusedKind::Conflict;
use quorate_wire::{ChangeRefused, UserChange, UserRecords};

use super::Planner;
use crate::Topology;

const ENTRY: &str = "users";
/// The size of all users together, which each change sends and saves.
const SHARED_USERS_BYTES_MAX: usize = 256 << 10;

impl Topology {
    /// The users that the cluster keeps, with the names of removed ones. There are none before the first change.
    pub fn users(&self) -> UserRecords {
        self.entries().get(ENTRY).unwrap_or_default()
    }

    /// The same with other `users`. This is for a restore, which must give all nodes the same ones.
    #[must_use]
    pub fn with_users(self, users: &UserRecords) -> Topology {
        let mut entries = self.entries().clone();
        entries.set(ENTRY, users);
        self.with_entries(entries)
    }
}

impl Planner<'_> {
    pub(super) fn change_user(&mut self, change: &UserChange) -> Result<String, ChangeRefused> {
        self.entries.set(ENTRY, &changed(self.topology.users(), change)?);
        Ok(format!("{} {}", change.verb(), change.name))
    }
}

fn changed(users: UserRecords, change: &UserChange) -> Result<UserRecords, ChangeRefused> {
    let UserChange { name, file, .. } = change;
    // Only the first change copies the whole file. A user that was added to it later stays on that machine until it is changed.
    let mut users = if users.is_empty() { file.clone() } else { users };
    users.insert(name.clone(), change.applied_to(users.get(name).or(file.get(name)), "the cluster")?);
    let fits =
        |users: &UserRecords| postcard::to_stdvec(users).is_ok_and(|it| it.len() <= SHARED_USERS_BYTES_MAX);
    if !fits(&users) {
        // Otherwise removals would never make room. These names hide nobody, unless another node has a different file.
        users.retain(|name, user| !user.secrets.is_empty() || file.contains_key(name));
    }
    let problem =
        format!("the users would take more than {SHARED_USERS_BYTES_MAX} bytes (shared_users_bytes_max)");
    if fits(&users) {
        Ok(users)
    } else {
        Err(Conflict.because(problem, "remove users, or shorten their lists of keyspaces"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::{HashBytes, UserEdit, UserRecord};

    use super::*;

    #[test]
    fn at_the_limit_only_removed_users_that_the_file_lacks_are_forgotten() {
        let user = UserRecord { secrets: vec![HashBytes::default()], ..UserRecord::default() };
        let file = UserRecords::from([(format!("{:064}", 7), user.clone())]);
        let change = UserChange { name: "new".to_owned(), edit: UserEdit::Add(user.clone()), file };
        let many =
            |count, user: &UserRecord| (0..count).map(|i: u32| (format!("{i:064}"), user.clone())).collect();
        let left = |count| changed(many(count, &UserRecord::default()), &change).unwrap().len();
        assert_eq!([left(3_000), left(4_000)], [3_001, 2]);
        assert_eq!(changed(many(3_000, &user), &change).unwrap_err().kind, Conflict);
    }
}
