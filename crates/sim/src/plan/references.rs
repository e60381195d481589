//! Checks that everything a plan refers to exists: nodes, keyspaces, requests, counters, orders of replicas.

use std::collections::{BTreeMap, BTreeSet};

use quorate_node::Topology;
use quorate_types::{BucketId, Key, KeyspaceId, PartitionId};

use super::{
    Action, Change, ClientRequest, Condition, Expect, Fault, Load, PlacedKey, Plan, PlanInvalid, RequestKind,
    Step,
};
use crate::cluster::{ClusterSpec, node_id};
use crate::cuts::Cut;

/// A ring of 4,096 partitions usually has every order of replicas if there are at most this many.
const ORDERS_MAX: usize = 250;

impl Plan {
    /// Checks that it can be run.
    pub(crate) fn check(&self) -> Result<(), PlanInvalid> {
        let topology = self.first_topology()?;
        for key in &self.keys {
            key.check(&topology, self.cluster.keyspaces[0].id()).map_err(PlanInvalid::Cluster)?;
        }
        for (place, load) in (1..).zip(&self.loads) {
            load.check(self.cluster.nodes).map_err(|what| PlanInvalid::Load { place, what })?;
        }
        if let Some(older) = &self.older {
            older.check(self.cluster.nodes).map_err(PlanInvalid::Cluster)?;
        }
        self.check_sessions()?;
        self.check_expiries()?;
        let mut earlier = EarlierRequests { loads: !self.loads.is_empty(), ..EarlierRequests::default() };
        for (place, Step { at_ms, act: action }) in (1..).zip(&self.steps) {
            let wrong = |what| PlanInvalid::Step { place, at_ms: *at_ms, what };
            earlier.check(action, self).map_err(wrong)?;
            if matches!(action, Action::Burst(_)) && self.capacity.event_us.is_none() {
                return Err(wrong("a burst needs capacity.event_us".to_owned()));
            }
            let has_other_clients = match action {
                Action::Redis(_) | Action::Cache(_) => self.serial_space() == Some(0),
                _ => action
                    .request()
                    .is_some_and(|ask| [Some(0), Some(ask.space)].contains(&self.serial_space())),
            };
            if has_other_clients || self.serial_space() == Some(0) && !self.loads.is_empty() {
                let what = "a serial keyspace has only watchers, bursts and the clients of `serial` and `jobs`; other clients need an \
                            ordinary keyspace as the first one";
                return Err(wrong(what.to_owned()));
            }
            if let Some(name) =
                datacenter_of(action).filter(|name| self.datacenters.nodes_in(name).is_empty())
            {
                return Err(wrong(format!("there is no data centre {name:?}")));
            }
        }
        Ok(())
    }

    /// The history does not have the keys whose values `expire` may remove, so it could not judge any other request for them.
    fn check_expiries(&self) -> Result<(), PlanInvalid> {
        let changes = self.requests().filter(|ask| ask.what.may_expire_value());
        let keys: BTreeSet<_> = changes.map(|ask| &ask.key).collect();
        let is_allowed = |ask: &ClientRequest| {
            ask.expect.is_none()
                && matches!(ask.what, RequestKind::Expire { .. } | RequestKind::Put { ttl_ms: None, .. })
        };
        for (place, step) in (1..).zip(&self.steps) {
            if step.act.request().is_some_and(|ask| keys.contains(&ask.key) && !is_allowed(ask)) {
                let what = "a key with `expire` takes only that and puts without `ttl_ms`, and no `expect`";
                return Err(PlanInvalid::Step { place, at_ms: step.at_ms, what: what.to_owned() });
            }
        }
        Ok(())
    }

    /// The plan without steps and expectations that refer to a missing request.
    #[must_use]
    pub(crate) fn without_dangling_references(mut self) -> Plan {
        let mut earlier = EarlierRequests { loads: !self.loads.is_empty(), ..EarlierRequests::default() };
        self.steps.retain_mut(|step| {
            if let Action::Ask(ask) = &mut step.act {
                ask.expect = ask.expect.filter(|expect| earlier.has_put(*expect));
            }
            let is_complete = earlier.missing(&step.act).is_none();
            earlier.add(&step.act);
            is_complete
        });
        self
    }
}

/// The requests before a step.
#[derive(Default)]
struct EarlierRequests {
    /// Whether each is a put, by id.
    ids: BTreeMap<u64, bool>,
    /// Whether there may be others, from loads.
    loads: bool,
}

impl EarlierRequests {
    fn check(&mut self, action: &Action, plan: &Plan) -> Result<(), String> {
        let cluster = &plan.cluster;
        let nodes = match action {
            Action::Fault(fault) => fault.nodes(),
            Action::Ask(ask) => {
                self.check_ask(ask, cluster)?;
                ask.retry_by.into_iter().chain([ask.by]).collect()
            }
            Action::Until { wanted, .. } | Action::Throughout { wanted, .. } => {
                wanted.unknown_name().map_or(Ok(()), Err)?;
                wanted.nodes()
            }
            Action::Change {
                what:
                    Change::Alter { space, .. }
                    | Change::Place { space, .. }
                    | Change::PurgeByMajority { space }
                    | Change::Quota { space, .. }
                    | Change::Order { space, .. },
                ..
            } if *space >= cluster.keyspaces.len() => {
                return Err(format!("there is no keyspace {space}"));
            }
            Action::Change { by, what: Change::Serial { space } } => {
                plan.check_conversion(*space).map(|()| vec![*by])?
            }
            Action::Conversion(clients) => plan.check_conversion(clients.space).map(|()| Vec::new())?,
            Action::Change { by: node, what: Change::Create { .. } | Change::Drop }
            | Action::Configure { node, .. } => plan.check_reuse().map(|()| vec![*node])?,
            Action::Reuse(_) => plan.check_reuse().map(|()| Vec::new())?,
            Action::Change { by, what } => [what.nodes(), vec![*by]].concat(),
            Action::Session(request) => request.ask.retry_by.into_iter().chain([request.ask.by]).collect(),
            Action::Watch { what, .. } => what.check(cluster)?.into_iter().collect(),
            Action::Burst(burst) if burst.space >= cluster.keyspaces.len() => {
                return Err(format!("there is no keyspace {}", burst.space));
            }
            Action::Burst(burst) => burst.by.clone(),
            Action::Redis(clients) => clients.readers.iter().copied().chain([clients.writer]).collect(),
            Action::Cache(clients) => clients.check(plan).map(|()| Vec::new())?,
            Action::Serial(clients) => clients.check(plan)?,
            Action::Ranges(clients) => clients.check(plan)?,
            Action::Transactions(clients) => clients.check(plan)?,
            Action::Jobs(_) => plan.check_serial_space().map(|()| Vec::new())?,
            Action::Again(_) | Action::Say(_) => Vec::new(),
        };
        self.missing(action).map_or(Ok(()), Err)?;
        self.add(action);
        check_nodes(&nodes, cluster.nodes)
    }

    fn check_ask(&self, ask: &ClientRequest, cluster: &ClusterSpec) -> Result<(), String> {
        if ask.space >= cluster.keyspaces.len() {
            return Err(format!("there is no keyspace {}", ask.space));
        }
        if Key::new(ask.key.clone().into_bytes()).is_err() {
            return Err(format!("the key has {} bytes", ask.key.len()));
        }
        if self.ids.contains_key(&ask.id) {
            return Err(format!("the id {} is taken", ask.id));
        }
        match ask.expect {
            Some(expect) if !self.has_put(expect) => {
                Err(format!("no earlier put has the expected value: {expect}"))
            }
            _ => Ok(()),
        }
    }

    /// Whether there is a put of the value that is expected.
    fn has_put(&self, expect: Expect) -> bool {
        let Expect::Sees(id) = expect else { return true };
        self.loads || self.ids.get(&id).is_some_and(|is_put| *is_put)
    }

    /// An error text if it refers to a missing request.
    fn missing(&self, action: &Action) -> Option<String> {
        match action {
            Action::Again(id) if !self.loads && !self.ids.contains_key(id) => {
                Some(format!("no earlier step has request #{id}"))
            }
            Action::Until { wanted: Condition::Copies { of, .. }, .. }
            | Action::Throughout { wanted: Condition::Copies { of, .. }, .. }
                if !self.has_put(Expect::Sees(*of)) =>
            {
                Some(format!("no earlier step has put #{of}"))
            }
            _ => None,
        }
    }

    fn add(&mut self, action: &Action) {
        if let Action::Ask(ask) = action {
            use RequestKind::{Create, Put, Swap, Update};
            self.ids.insert(ask.id, matches!(ask.what, Put { .. } | Create | Update | Swap));
        }
    }
}

/// The data centre whose nodes an action needs. The cluster itself refuses other changes with unknown names.
fn datacenter_of(action: &Action) -> Option<&str> {
    match action {
        Action::Fault(Fault::Cut { ways: Cut::Datacenter(name), .. })
        | Action::Change { what: Change::AddDatacenter { name }, .. }
        | Action::Until { wanted: Condition::Lag { datacenter: name, .. }, .. }
        | Action::Throughout { wanted: Condition::Lag { datacenter: name, .. }, .. } => Some(name),
        _ => None,
    }
}

fn check_nodes(named: &[usize], nodes: usize) -> Result<(), String> {
    let unknown = named.iter().find(|node| !(1..=nodes).contains(*node));
    unknown.map_or(Ok(()), |node| Err(format!("there is no node {node}")))
}

impl Load {
    fn check(&self, nodes: usize) -> Result<(), String> {
        if self.to_ms < self.from_ms {
            return Err(format!("to_ms = {} is before from_ms = {}", self.to_ms, self.from_ms));
        }
        check_nodes(&self.by, nodes).map_err(|why| format!("by: {why}"))
    }
}

impl PlacedKey {
    fn check(&self, topology: &Topology, keyspace: KeyspaceId) -> Result<(), String> {
        let PlacedKey { name, replicas } = self;
        let replicas_of = |partition| topology.replicas(BucketId { keyspace, partition });
        let (nodes, n) = (topology.members().len(), replicas_of(PartitionId(0)).len());
        let distinct: BTreeSet<_> = replicas.iter().collect();
        let are_nodes = check_nodes(replicas, nodes).is_ok();
        if distinct.len() < replicas.len() || replicas.len() > n || !are_nodes {
            return Err(format!("the key {name} can't have the replicas {replicas:?} with n = {n}"));
        }
        let orders: usize = (0..replicas.len()).map(|taken| nodes - taken).product();
        if orders > ORDERS_MAX {
            return Err(format!(
                "the replicas of the key {name} have one of {orders} possible orders, and a ring may lack some if \
                 there are more than {ORDERS_MAX}: use fewer replicas or nodes"
            ));
        }
        let wanted: Vec<_> = replicas.iter().map(|k| node_id(*k)).collect();
        if !PartitionId::all().any(|partition| replicas_of(partition).starts_with(&wanted)) {
            return Err(format!(
                "no partition has the replicas {replicas:?} of the key {name}: use another order, or more nodes"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(rest: &str) -> String {
        match Plan::parse(&format!("seed = 1\nrun_ms = 100\n{rest}")) {
            Ok(_) => "accepted".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_request_that_is_never_asked_is_not_asked_again_nor_seen_nor_copied() {
        let step = |action: &str| refused(&format!("[[step]]\nat_ms = 5\ndo = {{ {action} }}\n"));
        assert_eq!(step("again = 99"), "step 1 (at 5 ms): no earlier step has request #99");
        assert_eq!(
            step("until = { wanted = { copies = { key = \"k\", of = 99, count = 0 } }, within_ms = 0 }"),
            "step 1 (at 5 ms): no earlier step has put #99"
        );
        let get = "id = 1, by = 1, key = \"k\", level = \"ONE\", what = \"get\"";
        assert_eq!(
            step(&format!("ask = {{ {get}, expect = {{ sees = 1 }} }}")),
            "step 1 (at 5 ms): no earlier put has the expected value: the value of #1"
        );
    }

    #[test]
    fn a_load_that_ends_before_it_begins_or_asks_a_node_that_is_not_there_is_refused() {
        assert_eq!(refused("[[load]]\nfrom_ms = 9\nto_ms = 8\n"), "load 1: to_ms = 8 is before from_ms = 9");
        assert_eq!(refused("[[load]]\nby = [1, 9]\n"), "load 1: by: there is no node 9");
    }

    #[test]
    fn an_order_of_replicas_that_a_ring_may_not_have_is_refused() {
        let key = "[[key]]\nname = \"k\"\nreplicas = [1, 2, 3, 4]\n[cluster]\nnodes = 9\n";
        let is = refused(&format!("{key}keyspaces = [{{ n = 5 }}]\n"));
        assert!(is.contains("one of 3024 possible orders"), "{is}");
        let keys = "key = [{ name = \"k\", replicas = [1, 2] }, { name = \"j\", replicas = [1, 3] }]";
        let is = refused(&format!("{keys}\n[cluster]\nnodes = 3\nkeyspaces = [{{ n = 2 }}]\n"));
        assert!(is.contains("no partition has the replicas"), "{is}");
    }

    #[test]
    fn data_centres_must_fit_the_nodes_and_the_steps() {
        let with = |us: &str, copies: u8, rest: &str| {
            refused(&format!(
                "[datacenters]\nnodes = {{ eu = [1, 2], us = {us} }}\ncopies.us = {copies}\n{rest}"
            ))
        };
        let cut = "[[step]]\nat_ms = 5\ndo.fault.cut = { ways.datacenter = \"mars\", ms = 1 }";
        assert_eq!(with("[3, 4]", 2, ""), "accepted");
        assert_eq!(
            with("[2, 3]", 2, ""),
            "invalid cluster: datacenters.nodes must list each of the nodes 1 to 4 once"
        );
        assert!(with("[3, 4]", 3, "").starts_with("invalid cluster: "));
        assert_eq!(with("[3, 4]", 2, cut), "step 1 (at 5 ms): there is no data centre \"mars\"");
    }

    #[test]
    fn a_burst_is_refused_if_shards_have_no_limit() {
        let burst = "[[step]]\nat_ms = 5\ndo.burst = {}";
        assert_eq!(refused(burst), "step 1 (at 5 ms): a burst needs capacity.event_us");
        assert_eq!(refused(&format!("capacity.event_us = 500\n{burst}")), "accepted");
    }

    #[test]
    fn an_impossible_watcher_is_refused() {
        for (fields, why) in [
            ("by = 9", "there is no node 9"),
            ("by = 1, space = 1", "there is no keyspace 1"),
            ("by = 1, key = ''", "the key or prefix has 0 bytes"),
            ("by = 1, key = 'k', prefix = 'p'", "a watcher has a key or a prefix, not both"),
        ] {
            let step =
                format!("[[step]]\nat_ms = 5\ndo.watch = {{ watcher = 1, what.start = {{ {fields} }} }}");
            assert_eq!(refused(&step), format!("step 1 (at 5 ms): {why}"));
        }
    }

    #[test]
    fn what_names_a_request_goes_with_it() {
        let ask = "ask = { id = 1, by = 1, key = \"k\", level = \"ONE\", what = { put = {} } }";
        let text = format!(
            "seed = 1\nrun_ms = 100\n[[step]]\nat_ms = 5\ndo = {{ {ask} }}\n\
             [[step]]\nat_ms = 6\ndo = {{ again = 1 }}\n"
        );
        let mut plan = Plan::parse(&text).unwrap();
        assert_eq!(plan.clone().without_dangling_references(), plan);
        plan.steps.remove(0);
        assert_eq!(plan.without_dangling_references().steps, []);
    }
}
