//! Shows and changes members and keyspaces.

use std::time::Duration;

use quorate_types::NodeId;
use quorate_wire::{
    Admin, AdminReply, Change, ChangeReport, ClusterReport, Figure, NodeStatus, RequestBody, ResponseBody,
    UserRecords,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use crate::inner::system_seed;
use crate::{Client, ClientError, Options, Reply};

/// How long a decided change is given to reach all nodes, and the time between two polls of a node.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(1);
const SPREAD_POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Client {
    /// Members, keyspaces, moves and heartbeats as a node sees them: the one that `options` names, or any.
    pub async fn topology(&self, options: &Options) -> Result<Reply<ClusterReport>, ClientError> {
        let value = |reply| if let AdminReply::Cluster(report) = reply { Some(*report) } else { None };
        self.admin(Admin::Show, options, value).await
    }

    /// What `change` would move, or why it would be refused. Nothing is changed.
    pub async fn dry_run(
        &self,
        change: Change,
        options: &Options,
    ) -> Result<Reply<ChangeReport>, ClientError> {
        let value = |reply| if let AdminReply::Planned(report) = reply { Some(report) } else { None };
        self.admin(Admin::dry_run(change), options, value).await
    }

    /// Changes members or keyspaces, at most once despite retries. Copies move afterwards: see [`Client::topology`].
    ///
    /// Once it is decided, waits up to a second until all nodes that are up know it, so that a new keyspace can be used at once.
    ///
    /// # Errors
    /// [`ClientError::ChangeRefused`]: nothing was changed. [`ClientError::ChangeUndecided`]: it may still be made.
    pub async fn change(
        &self,
        change: Change,
        options: &Options,
    ) -> Result<Reply<ChangeReport>, ClientError> {
        let until = Instant::now() + options.deadline.unwrap_or(self.inner.config().deadline);
        let value = |reply| if let AdminReply::Applied(report) = reply { Some(report) } else { None };
        // Not from `ClientConfig::seed`: two clients may have the same one.
        let reply = self.admin(Admin::apply(system_seed(), change), options, value).await?;
        let spread = self.await_epoch(reply.coordinator, reply.value.epoch);
        let _ = timeout_at(until.min(Instant::now() + SPREAD_TIMEOUT), spread).await;
        Ok(reply)
    }

    /// The users of a node, without their hashes. `None` if it does not have `auth.shared`.
    #[doc(hidden)]
    pub async fn shared_users(&self, options: &Options) -> Result<Reply<Option<UserRecords>>, ClientError> {
        let value = |body| if let ResponseBody::Users(users) = body { Some(users) } else { None };
        self.call(RequestBody::Users, options, value).await
    }

    async fn await_epoch(&self, coordinator: NodeId, epoch: u64) {
        let at = |node| Options::default().coordinator(node).without_retries();
        let Ok(members) = self.datacenters(&at(coordinator)).await else { return };
        let mut polls = JoinSet::new();
        for node in members.value.all.nodes.iter().filter(|node| node.alive) {
            let (client, options) = (self.clone(), at(node.node));
            let is_older = move |reply: Reply<NodeStatus>| {
                Figure::TopologyEpoch.of(&reply.value).is_some_and(|known| known < epoch)
            };
            polls.spawn(async move {
                while client.status(&options).await.is_ok_and(is_older) {
                    sleep(SPREAD_POLL_INTERVAL).await;
                }
            });
        }
        polls.join_all().await;
    }

    async fn admin<T>(
        &self,
        admin: Admin,
        options: &Options,
        value: impl FnOnce(AdminReply) -> Option<T>,
    ) -> Result<Reply<T>, ClientError> {
        let value = |body| if let ResponseBody::Admin(reply) = body { value(*reply) } else { None };
        let admin = if options.skips_room_check { admin.forced() } else { admin };
        self.call(RequestBody::Admin(Box::new(admin)), options, value).await
    }
}
