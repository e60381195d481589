//! The users that the cluster keeps (`auth.shared`). Each node has them in its topology, so a login needs no quorum.

use std::sync::Arc;

use quorate_auth::{Principal, Rights, User};
use quorate_node::Topology;
use quorate_wire::ChangeRefusedKind::{Conflict, Unavailable};
use quorate_wire::{ChangeRefused, HashBytes, UserChange, UserEdit, UserRecords};

use crate::inbox::message::ShardMessage;
use crate::state::NodeState;
use crate::state::security::policy::CLUSTER_HAS_USERS;

impl NodeState {
    /// Puts the users of a new topology in force. All connections are checked again, as after a reload.
    pub(super) fn set_cluster_users(&self, topology: &Topology) {
        // A node without peers has nobody to wait for.
        let users = (topology.is_founded() || topology.members().len() == 1).then(|| topology.users());
        if self.security.policy().sources.cluster != users {
            self.security
                .policy
                .send_modify(|old| *old = Arc::new((**old).clone().with_cluster_users(users, &old.sources)));
            self.send_to_all(|| ShardMessage::PolicyChanged);
        }
    }

    /// The users in force without their hashes, if this node has `auth.shared`.
    pub(crate) fn listed_users(&self) -> Option<UserRecords> {
        let policy = self.security.policy();
        let mut users = policy.users.records();
        for user in users.values_mut() {
            user.secrets.fill(HashBytes::default());
        }
        policy.config.shares_users().then_some(users)
    }

    /// Checks what only this node knows about a change that `caller` asks for, and adds the users of its file to the change.
    pub(crate) fn prepare_user_change(
        &self,
        caller: &Principal,
        change: &mut UserChange,
    ) -> Result<(), ChangeRefused> {
        let (policy, name) = (self.security.policy(), &change.name);
        let (mut sources, differing) = (policy.sources.clone(), self.differing_settings());
        let differs = |setting| differing.iter().any(|it| it.setting == setting);
        // A node without the setting would go on serving a removed user.
        if !policy.config.shares_users() || differs("auth.shared") {
            let advice =
                "set shared = true in [auth] on all nodes and reload them, or edit the file with --file";
            return Err(Conflict.because("not all nodes have auth.shared", advice));
        }
        // A peer may have applied a concurrent change before this node. Its users then differ although its file does not.
        let is_first = sources.cluster.as_ref().is_none_or(UserRecords::is_empty)
            && !self.does_any_peer_report(CLUSTER_HAS_USERS);
        if is_first && differs("users") {
            let advice = "give all nodes the same users file and reload them; `kvctl status` names them";
            return Err(Unavailable
                .because("the first change copies the users file, which differs between nodes", advice));
        }
        // An error is left to the planner, which also recognises a request that is repeated.
        if let Ok(user) = change.applied_to(sources.of_cluster(name).or(sources.file.get(name)), "") {
            sources.cluster.get_or_insert_default().insert(name.clone(), user);
            let renewed = sources.in_force(&policy.config).renew(caller);
            if !renewed.is_some_and(|caller| caller.rights(None).contains(Rights::ALL)) {
                let advice = "log in as another user that has all permissions or, to finish a rotation, with the newer secret";
                return Err(Conflict
                    .because(format!("you are logged in as {name}, and would lock yourself out"), advice));
            }
        }
        // A user who gives another administrator a new secret may be in the users file only to replace a lost secret. If the
        // cluster stored that user, removing it from the file would not end its access.
        let is_administrator = |user: &User| user.name() == name && user.rights(None).contains(Rights::ALL);
        let is_rescue = matches!(change.edit, UserEdit::AddSecret(_))
            && caller.name() != name
            && policy.users.all().any(is_administrator);
        if is_first && is_rescue {
            sources.file.remove(caller.name());
        }
        change.file = sources.file;
        Ok(())
    }
}
