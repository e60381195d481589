//! Faults of the network: cut links, held-back messages, delays and losses.

use std::time::Duration;

use quorate_transport::memory::{Delay, LinkFaults, NetworkStatistics};

use super::{Cluster, node_id};

impl Cluster {
    /// The counts of frames.
    pub fn network_statistics(&self) -> NetworkStatistics {
        self.network.statistics()
    }

    /// Sets the conditions of all links.
    pub fn set_all_links(&mut self, faults: LinkFaults) {
        self.network.set_all_faults(faults);
    }

    /// Sets the conditions of one directed link, until [`Cluster::set_all_links`].
    pub fn set_link(&mut self, from: usize, to: usize, faults: LinkFaults) {
        self.network.set_faults(node_id(from), node_id(to), faults);
    }

    /// Frames take 1 to 50 ms.
    pub fn slow_network(&mut self) {
        let (least, most) = (Duration::from_millis(1), Duration::from_millis(50));
        self.set_all_links(LinkFaults { delay: Delay::Uniform { least, most }, ..LinkFaults::default() });
    }

    /// Cuts a directed link. It may be cut several times, and must be healed as often.
    pub fn cut(&mut self, from: usize, to: usize) {
        *self.cut.entry((from, to)).or_default() += 1;
        self.network.cut(node_id(from), node_id(to));
    }

    /// Undoes one [`Cluster::cut`].
    pub fn heal(&mut self, from: usize, to: usize) {
        let Some(times) = self.cut.get_mut(&(from, to)) else { return };
        *times -= 1;
        if *times == 0 {
            self.cut.remove(&(from, to));
            self.network.heal(node_id(from), node_id(to));
        }
    }

    /// Whether a directed link is cut.
    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.contains_key(&(from, to))
    }

    /// Whether the messages of a directed link are held back.
    pub(super) fn is_clogged(&self, from: usize, to: usize) -> bool {
        self.clogged.contains(&(from, to))
    }

    /// Heals all links and releases all messages.
    pub fn heal_all(&mut self) {
        self.cut.clear();
        self.network.heal_all();
        let nodes: Vec<usize> = (1..=self.spec.nodes).collect();
        for (from, to) in pairs(&nodes, &nodes).filter(|(a, b)| a != b) {
            self.unclog(from, to);
        }
    }

    /// Holds back the messages of a directed link until [`Cluster::unclog`].
    pub fn clog(&mut self, from: usize, to: usize) {
        self.clogged.insert((from, to));
        self.network.clog(node_id(from), node_id(to));
    }

    /// Releases the messages of a directed link. Links whose sender has stopped are closed after them.
    pub fn unclog(&mut self, from: usize, to: usize) {
        self.clogged.remove(&(from, to));
        self.network.unclog(self.kernel.now(), node_id(from), node_id(to));
        self.end_half_open(from, to);
    }

    /// Cuts both directions between every node of `left` and every node of `right`.
    pub fn partition(&mut self, left: &[usize], right: &[usize]) {
        for (a, b) in pairs(left, right) {
            self.cut(a, b);
            self.cut(b, a);
        }
    }

    /// Undoes [`Cluster::partition`].
    pub fn heal_partition(&mut self, left: &[usize], right: &[usize]) {
        for (a, b) in pairs(left, right) {
            self.heal(a, b);
            self.heal(b, a);
        }
    }
}

fn pairs<'a>(left: &'a [usize], right: &'a [usize]) -> impl Iterator<Item = (usize, usize)> + 'a {
    left.iter().flat_map(|a| right.iter().map(move |b| (*a, *b)))
}
