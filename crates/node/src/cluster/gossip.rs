//! Sends and receives the gossip table, over the links of the agreement.
//!
//! Addresses change rarely, so they are sent on new links, to everybody when they have changed, and now and then.

use quorate_membership::Heartbeats;
use quorate_types::{Generation, Mono, NodeId, Timestamp};
use quorate_wire::{Contact, Endpoints, Gossip, GossipRow, PeerMessage, SeedReport, TopologyMember};

use super::{AgreementDriver, Cluster};
use crate::config::ShardConfig;
use crate::context::Context;
use crate::outcome::Outcome;
use crate::peers::Peers;

/// One round in so many repeats the addresses.
const CONTACTS_EVERY_ROUNDS: u64 = 16;

#[derive(Debug)]
pub(super) struct GossipState {
    pub(super) table: Heartbeats,
    endpoints: Endpoints,
    /// Whether addresses or members have changed since the addresses were last sent to everybody.
    pub(super) has_news: bool,
}

impl GossipState {
    pub(super) fn new(config: &ShardConfig) -> GossipState {
        let table = Heartbeats::new(config.node, config.generation, config.membership.gossip_every);
        GossipState { table, endpoints: config.membership.endpoints.clone(), has_news: false }
    }

    fn own_contact(&self) -> Contact {
        let own = self.table.own();
        Contact { node: own.node, incarnation: own.incarnation, endpoints: self.endpoints.clone() }
    }

    fn message(&self, contacts: Vec<Contact>) -> PeerMessage {
        PeerMessage::Gossip(Box::new(Gossip { heartbeats: self.table.all().cloned().collect(), contacts }))
    }
}

impl Cluster {
    /// Takes the topology and the addresses that a seed has.
    pub(crate) fn on_seed(&mut self, report: SeedReport) {
        if let Some(agreement) = &mut self.agreement {
            agreement.on_seed(report);
        }
    }

    /// The gossip table; empty except in shard 0.
    pub(crate) fn gossip_table(&self, config: &ShardConfig, peers: &Peers, now: Mono) -> Vec<GossipRow> {
        self.agreement.as_deref().map_or_else(Vec::new, |agreement| agreement.gossip_rows(config, peers, now))
    }
}

impl AgreementDriver {
    pub(super) fn on_seed(&mut self, SeedReport { cluster: report, entries }: SeedReport) {
        let lineage = report.topology.lineage.clone();
        let disk = report.gossip.iter().find(|row| row.node == report.node).and_then(|row| row.disk);
        self.machine.on_seed(report.node, disk, (report.topology, entries), &mut self.effects);
        if self.machine.topology().view().lineage == lineage {
            report
                .gossip
                .into_iter()
                .filter_map(|row| row.contact)
                .for_each(|contact| self.on_contact(contact));
        }
        self.has_changed = true;
    }

    pub(super) fn gossip_with_contacts(&self) -> PeerMessage {
        let others = self.machine.contacts().values().map(|known| known.contact.clone());
        self.gossip.message(others.chain([self.gossip.own_contact()]).collect())
    }

    pub(super) fn on_gossip(&mut self, now: Mono, peer: NodeId, gossip: Gossip) {
        let epoch = self.machine.topology().epoch();
        if gossip.heartbeats.iter().any(|heartbeat| heartbeat.node == peer && heartbeat.epoch > epoch) {
            self.machine.on_peer(peer, &mut self.effects);
        }
        gossip.heartbeats.into_iter().for_each(|heartbeat| self.gossip.table.on_heartbeat(now, heartbeat));
        gossip.contacts.into_iter().for_each(|contact| self.on_contact(contact));
    }

    fn on_contact(&mut self, contact: Contact) {
        let own = self.gossip.table.own();
        if contact.node != own.node {
            return self.gossip.has_news |= self.machine.on_contact(contact, &mut self.effects);
        }
        self.disk.on_known_as(Generation(contact.incarnation));
        if contact.incarnation >= own.incarnation && contact.endpoints != self.gossip.endpoints {
            self.gossip.table.supersede(contact.incarnation);
            self.gossip.has_news = true;
        }
    }

    /// Sends what is due.
    pub(super) fn gossip(&mut self, cx: &mut Context) {
        let (mut targets, mut has_contacts) = (Vec::new(), false);
        if self.gossip.table.next_round() <= cx.now.mono {
            self.begin_round(cx, cx.now.mono);
            let (table, linked) = (&self.gossip.table, self.linked.keys().copied());
            // Both groups, so that dead links don't use up the fan-out, and nodes that are no members hear of the others.
            targets = table.targets(linked.clone().filter(|node| cx.peers.is_alive(*node)));
            targets.extend(table.targets(linked.filter(|node| !cx.peers.is_alive(*node))));
            has_contacts = table.own().count.is_multiple_of(CONTACTS_EVERY_ROUNDS);
        }
        if std::mem::take(&mut self.gossip.has_news) {
            (targets, has_contacts) = (self.linked.keys().copied().collect(), true);
        }
        let message = || {
            if has_contacts { self.gossip_with_contacts() } else { self.gossip.message(Vec::new()) }
        };
        cx.out.sends.extend(targets.into_iter().filter_map(|node| Some((self.link_to(node)?, message()))));
    }

    fn begin_round(&mut self, cx: &mut Context, now: Mono) {
        let (topology, table) = (&self.active, &mut self.gossip.table);
        let started =
            topology.members().iter().filter(|member| member.disk.is_some() && !member.state.is_lost());
        let started = started.map(|member| member.node);
        let replace_after = cx.config.membership.replace_after;
        let is_missing = |node: &NodeId| {
            replace_after.is_some_and(|after| table.silence(now, *node) >= after)
                && table.is_suspected(now, *node)
                && !cx.peers.is_alive(*node)
        };
        let missing = started.clone().filter(is_missing).collect();
        let own = table.begin_round(now, topology.members().iter().map(|member| member.node));
        (own.epoch, own.handed_over_through, own.missing) =
            (topology.epoch(), self.moves.handed_over(cx.config.shards), missing);
        let handed_over = started
            .map(|node| table.newest(node).map_or(Timestamp(0), |heartbeat| heartbeat.handed_over_through));
        cx.emit(Outcome::HandedOver(handed_over.min().unwrap_or_default()));
    }

    pub(super) fn gossip_rows(&self, config: &ShardConfig, peers: &Peers, now: Mono) -> Vec<GossipRow> {
        let (machine, table) = (&self.machine, &self.gossip.table);
        let row = |&TopologyMember { node, disk, .. }: &TopologyMember| {
            let is_own = node == config.node;
            let contact = || machine.contacts().get(&node).map(|known| known.contact.clone());
            GossipRow {
                node,
                heartbeat: table.newest(node).cloned(),
                silent_ms: table.silence(now, node).as_millis() as u64,
                phi_milli: (table.phi(now, node) * 1_000.0) as u64,
                is_suspected: table.is_suspected(now, node),
                is_linked: peers.is_alive(node),
                has_dialled: is_own || peers.links().is_dialled_by(node),
                disk: self.machine.reported_disk(node).or(disk),
                contact: if is_own { Some(self.gossip.own_contact()) } else { contact() },
            }
        };
        self.active.members().iter().map(row).collect()
    }
}
