//! `topology scale`: adds and removes members until they are the numbered nodes of a Kubernetes StatefulSet.
//!
//! Invariant: it succeeds only when no node beyond the count has copies, so that these nodes can be stopped.

use quorate_status::node_settings;
use quorate_wire::{Change, MemberState, TopologyMember};
use serde_json::json;

use super::change::CHANGE_TIMEOUT;
use super::report::AdminSession;
use crate::cli::topology::Scale;
use crate::cluster::session::rejected;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;

impl AdminSession<'_> {
    pub(super) async fn scale(mut self, args: &Scale, screen: &mut Screen<'_>) -> Ended {
        let topology = self.newest().await?.topology;
        if !topology.members.iter().any(|member| args.number_of(member).is_some()) {
            let why = format!("no member is named {}-NUMBER; `kvctl topology` lists them", args.name);
            return Err(rejected(&why).into());
        }
        let (added, removed) = (args.missing(&topology.members), args.surplus(&topology.members));
        let mut epoch = topology.epoch;
        if !added.is_empty() {
            let addrs: Vec<String> =
                added.iter().filter_map(|name| args.addr_of(name, &topology.members)).collect();
            let nodes =
                node_settings(&added, &addrs, args.zone.as_slice(), None).map_err(|why| rejected(&why))?;
            epoch = self.apply(Change::add(nodes, args.datacenter(&topology.members))).await?;
        }
        if !removed.is_empty() {
            epoch = self.apply(Change::Remove { names: removed.clone(), is_lost: false }).await?;
            // The change may remove the coordinator.
            self.coordinator = None;
            let waited = self.wait(epoch, &[], screen).await?;
            if waited.exit != Exit::Ok {
                return Err(waited.into());
            }
            // The cluster also settles after an `undo`.
            let left = args.surplus(&self.newest().await?.topology.members).join(", ");
            if !left.is_empty() {
                let why = format!("another change has kept these members, so don't stop them: {left}");
                let fields = json!({ "verb": "topology", "result": "unknown", "error": why });
                return Err(Answer::failure(Exit::Unknown, fields, format!("error: {why}\n")).into());
            }
        }
        let listed = |names: &[String]| if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        let text = format!("ok  epoch {epoch}  added {}; removed {}\n", listed(&added), listed(&removed));
        let fields = json!({ "verb": "topology", "epoch": epoch, "added": added, "removed": removed });
        Ok(screen.show(&Answer::new(Exit::Ok, text, fields))?)
    }

    /// Returns the epoch of the change.
    async fn apply(&self, change: Change) -> Result<u64, Answer> {
        let session = self.session;
        let options = self.options(session.wait_max.unwrap_or(CHANGE_TIMEOUT));
        Ok(session.call(self.request, session.client.change(change, &options)).await?.value.epoch)
    }
}

impl Scale {
    fn name_of(&self, number: u16) -> String {
        format!("{}-{number}", self.name)
    }

    fn number_of(&self, member: &TopologyMember) -> Option<u16> {
        let number = member.name.rsplit_once('-')?.1.parse().ok()?;
        (member.name == self.name_of(number)).then_some(number)
    }

    /// The address of `name`, if a numbered member's begins with that member's name. Without an address, the members would
    /// refuse a node whose certificate does not name it.
    fn addr_of(&self, name: &str, members: &[TopologyMember]) -> Option<String> {
        let mut numbered = members.iter().filter(|member| self.number_of(member).is_some());
        let rest = numbered.find_map(|member| member.addr.strip_prefix(&member.name))?;
        Some(format!("{name}{rest}"))
    }

    /// The data centre of the numbered members, if the cluster has another one too.
    fn datacenter<'a>(&self, members: &'a [TopologyMember]) -> Option<&'a str> {
        let own = members.iter().find(|member| self.number_of(member).is_some())?.datacenter.as_str();
        members.iter().any(|member| member.datacenter != own).then_some(own)
    }

    /// The nodes below the count that are no members, or are leaving. One that was declared lost stays so.
    fn missing(&self, members: &[TopologyMember]) -> Vec<String> {
        let stays =
            |name: &String| members.iter().any(|one| one.name == *name && one.state != MemberState::Leaving);
        (0..self.count).map(|number| self.name_of(number)).filter(|name| !stays(name)).collect()
    }

    /// The members from the count on.
    fn surplus(&self, members: &[TopologyMember]) -> Vec<String> {
        let kept = members.iter().filter(|member| member.state != MemberState::Lost);
        let mut numbers: Vec<u16> = kept.filter_map(|member| self.number_of(member)).collect();
        numbers.sort_unstable();
        let surplus = numbers.into_iter().filter(|number| *number >= self.count);
        surplus.map(|number| self.name_of(number)).collect()
    }
}
