//! Validation of the handshake, on both sides.

use quorate_types::{ClusterId, Generation, NodeId, SessionId};

use super::{HandshakeRefusal, Hello, IS_FOUNDED, PROTOCOL_MAX, PROTOCOL_MIN, Role, Welcome};

/// The listening node's settings that a [`Hello`] is checked against.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// Its id.
    pub node: NodeId,
    /// The incarnation of its process.
    pub generation: Generation,
    /// Its shards.
    pub shards: u16,
    /// Its cluster.
    pub cluster: ClusterId,
    /// The cluster's name.
    pub cluster_name: String,
    /// The ring it computes.
    pub ring_hash: u64,
    /// The nodes that its config knows, itself included.
    pub nodes: Vec<NodeId>,
}

impl Host {
    /// Checks `hello` and accepts it with `session`.
    ///
    /// # Errors
    /// The first of: no common protocol, another cluster, another node called, a caller that is not in the config or
    /// has another ring (unless it sets [`IS_FOUNDED`]), a shard that does not exist.
    pub fn check_hello(&self, hello: &Hello, session: SessionId) -> Result<Welcome, HandshakeRefusal> {
        let protocol = hello.common_protocol(PROTOCOL_MIN, PROTOCOL_MAX)?;
        if let Some(theirs) = hello.cluster.filter(|theirs| *theirs != self.cluster) {
            let (ours_name, theirs_name) = (self.cluster_name.clone(), hello.cluster_name.clone());
            return Err(HandshakeRefusal::ClusterMismatch {
                ours: self.cluster,
                ours_name,
                theirs,
                theirs_name,
            });
        }
        hello.check_dialled(self.node)?;
        if let Role::Peer { node, ring_hash, to_shard, .. } = hello.role {
            if hello.protocol_max & IS_FOUNDED == 0 || node == self.node {
                self.check_configured(node, ring_hash)?;
            }
            if to_shard >= self.shards {
                return Err(HandshakeRefusal::NoSuchShard { shard: to_shard, shards: self.shards });
            }
        }
        let Host { node, generation, shards, ring_hash, .. } = *self;
        Ok(Welcome { protocol, node, generation, shards, ring_hash, session })
    }

    /// As [`Host::check_hello`], for a node of a founded cluster: any peer that can take its topology is accepted.
    pub fn check_hello_as_founded(
        &self,
        hello: &Hello,
        session: SessionId,
    ) -> Result<Welcome, HandshakeRefusal> {
        self.check_hello(&Hello { protocol_max: hello.protocol_max | IS_FOUNDED, ..hello.clone() }, session)
    }

    /// Before the founding, nodes serve together only if they have the same configuration.
    fn check_configured(&self, peer: NodeId, ring_hash: u64) -> Result<(), HandshakeRefusal> {
        if peer == self.node || !self.nodes.contains(&peer) {
            return Err(HandshakeRefusal::NodeUnknown { ours: self.node, theirs: peer });
        }
        if ring_hash != self.ring_hash {
            return Err(HandshakeRefusal::RingMismatch { ours: self.ring_hash, theirs: ring_hash });
        }
        Ok(())
    }
}

impl Hello {
    /// Offers all protocols of this release to any node of any cluster.
    pub fn new(role: Role) -> Hello {
        Hello {
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            cluster: None,
            cluster_name: String::new(),
            dialled: None,
            role,
        }
    }

    /// Checks that `welcome` is from the dialled node and uses an offered protocol.
    pub fn accept(&self, welcome: Welcome) -> Result<Welcome, HandshakeRefusal> {
        self.check_dialled(welcome.node)?;
        self.common_protocol(welcome.protocol, welcome.protocol)?;
        Ok(welcome)
    }

    fn check_dialled(&self, answers: NodeId) -> Result<(), HandshakeRefusal> {
        match self.dialled {
            Some(dialled) if dialled != answers => Err(HandshakeRefusal::WrongNode { dialled, answers }),
            _ => Ok(()),
        }
    }

    /// The newest protocol in both the caller's range and the listener's.
    fn common_protocol(&self, ours_min: u16, ours_max: u16) -> Result<u16, HandshakeRefusal> {
        let (theirs_min, theirs_max) = (self.protocol_min, self.protocol_max % IS_FOUNDED);
        let newest = theirs_max.min(ours_max);
        if newest < theirs_min.max(ours_min) {
            return Err(HandshakeRefusal::ProtocolMismatch { ours_min, ours_max, theirs_min, theirs_max });
        }
        Ok(newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N1: NodeId = NodeId(1);
    const N2: NodeId = NodeId(2);

    fn host() -> Host {
        Host {
            node: N2,
            generation: Generation(5),
            shards: 2,
            cluster: ClusterId(9),
            cluster_name: "demo".to_owned(),
            ring_hash: 77,
            nodes: vec![N1, N2],
        }
    }

    fn hello(role: Role) -> Hello {
        Hello {
            protocol_min: 11,
            protocol_max: 12,
            cluster: Some(ClusterId(9)),
            cluster_name: "demo".to_owned(),
            dialled: Some(N2),
            role,
        }
    }

    fn peer(node: NodeId, to_shard: u16, ring_hash: u64) -> Hello {
        let generation = Generation(4);
        hello(Role::Peer { node, generation, connection: 1, from_shard: 0, to_shard, shards: 1, ring_hash })
    }

    fn refusal(hello: &Hello) -> String {
        host().check_hello(hello, SessionId(1)).unwrap_err().to_string()
    }

    #[test]
    fn a_peer_of_the_same_cluster_and_ring_is_welcome_in_the_newest_common_protocol() {
        let welcome = Welcome {
            protocol: 12,
            node: N2,
            generation: Generation(5),
            shards: 2,
            ring_hash: 77,
            session: SessionId(3),
        };
        assert_eq!(host().check_hello(&peer(N1, 1, 77), SessionId(3)), Ok(welcome));
    }

    #[test]
    fn a_peer_of_the_protocol_before_is_welcome_in_its_own() {
        let older = Hello { protocol_max: 11, ..peer(N1, 1, 77) };
        assert_eq!(host().check_hello(&older, SessionId(3)).map(|welcome| welcome.protocol), Ok(11));
    }

    #[test]
    fn any_ring_and_any_node_are_welcome_if_one_side_is_founded() {
        let caller = |protocol_max| Hello { protocol_max, ..peer(NodeId(3), 1, 78) };
        let listed = |hello| host().check_hello(&hello, SessionId(3)).map(|welcome| welcome.protocol);
        let founded =
            |hello| host().check_hello_as_founded(&hello, SessionId(3)).map(|welcome| welcome.protocol);
        assert_eq!([listed(caller(PROTOCOL_MIN | IS_FOUNDED)), founded(caller(11))], [Ok(11), Ok(11)]);
        assert_eq!(listed(caller(11)), Err(HandshakeRefusal::NodeUnknown { ours: N2, theirs: NodeId(3) }));
        assert_eq!(founded(peer(N1, 1, 77)), Ok(12));
        let no_shard = HandshakeRefusal::NoSuchShard { shard: 2, shards: 2 };
        assert_eq!(founded(peer(N1, 2, 78)), Err(no_shard));
        let itself = HandshakeRefusal::NodeUnknown { ours: N2, theirs: N2 };
        assert_eq!(founded(peer(N2, 0, 77)), Err(itself));
    }

    #[test]
    fn a_client_needs_no_ring_and_may_take_any_cluster() {
        let client = Hello { cluster: None, dialled: None, ..hello(Role::Client {}) };
        assert_eq!(host().check_hello(&client, SessionId(3)).map(|welcome| welcome.node), Ok(N2));
    }

    #[test]
    fn every_mismatch_is_refused_with_both_sides_values() {
        assert_eq!(
            refusal(&Hello { protocol_min: 13, protocol_max: 13, ..peer(N1, 0, 77) }),
            "no common protocol: it speaks 11 to 12, the caller 13 to 13; upgrade the older of the two"
        );
        assert_eq!(
            refusal(&Hello { protocol_min: 1, protocol_max: 10, ..peer(N1, 0, 77) }),
            "no common protocol: it speaks 11 to 12, the caller 1 to 10; upgrade the older of the two"
        );
        assert_eq!(
            refusal(&Hello {
                cluster: Some(ClusterId(8)),
                cluster_name: "prod".to_owned(),
                ..peer(N1, 0, 77)
            }),
            "the node belongs to cluster \"demo\" (0000000000000009), the caller to \"prod\" (0000000000000008); \
             check addresses and [cluster] name"
        );
        assert_eq!(
            refusal(&Hello { dialled: Some(N1), ..peer(N1, 0, 77) }),
            "dialled node 00000001, reached node 00000002; check addr of both in the config"
        );
        assert_eq!(
            refusal(&peer(NodeId(3), 0, 77)),
            "the config of node 00000002 has no node 00000003; add it there or stop the caller"
        );
        assert_eq!(
            refusal(&peer(N1, 0, 78)),
            "the node computes ring 000000000000004d, the caller 000000000000004e; \
             give both the same [[node]] and [[keyspace]] entries"
        );
        assert_eq!(
            refusal(&peer(N1, 2, 77)),
            "dialled shard 2, but the node has 2; reconnect with this count"
        );
    }

    #[test]
    fn a_node_that_calls_itself_is_refused() {
        let refused = HandshakeRefusal::NodeUnknown { ours: N2, theirs: N2 };
        assert_eq!(host().check_hello(&peer(N2, 0, 77), SessionId(1)), Err(refused));
    }

    #[test]
    fn a_welcome_from_somebody_else_is_not_accepted() {
        let hello = peer(N1, 0, 77);
        let welcome = host().check_hello(&hello, SessionId(1)).unwrap();
        assert_eq!(hello.accept(welcome.clone()), Ok(welcome.clone()));
        let wrong = Welcome { node: NodeId(3), ..welcome.clone() };
        assert_eq!(hello.accept(wrong), Err(HandshakeRefusal::WrongNode { dialled: N2, answers: NodeId(3) }));
        let newer = hello.accept(Welcome { protocol: 13, ..welcome }).unwrap_err();
        assert!(matches!(newer, HandshakeRefusal::ProtocolMismatch { ours_min: 13, .. }));
    }
}
