//! Client requests and their answers.

use quorate_node::TracedRequest;
use quorate_types::Trace;

use super::slow::target;
use super::*;

impl Cluster {
    pub fn now(&self, node: usize) -> Now {
        let wall_ms = WALL_START_MS + self.now.0 / 1_000_000 + self.nodes[node].wall_ahead_ms;
        Now { mono: self.now, wall_ms }
    }

    pub fn index(&self, id: NodeId) -> usize {
        self.nodes.iter().position(|node| node.id == id).expect("one of the four")
    }

    pub fn replicas(&self, key: &str) -> Vec<usize> {
        let partition = self.ring.token(key.as_bytes()).partition();
        self.ring.replicas(partition, self.plan.policy.n).iter().map(|&id| self.index(id)).collect()
    }

    pub fn place(&self, node: usize, key: &str) -> Place {
        let partition = self.ring.token(key.as_bytes()).partition();
        Place { node, shard: partition.shard(self.plan.shards) }
    }

    /// Sends a request to a node; see [`Cluster::answer`].
    pub fn ask(&mut self, node: usize, key: &str, body: RequestBody) -> ReadKind {
        self.next_number += 1;
        let asked = ReadKind { session: node as u64, number: self.next_number };
        self.ask_as(asked, self.place(node, key), body);
        asked
    }

    /// Sends a request with a given number, which may be a duplicate.
    pub fn ask_as(&mut self, asked: ReadKind, to: Place, body: RequestBody) {
        let request =
            Request { number: asked.number, time_left_ms: self.patience_ms, want_receipt: true, body };
        let session = SessionId(asked.session);
        let origin =
            Origin { connection: asked.session, session, number: asked.number, tag: Tag::new(self.now, 7) };
        self.target.insert(asked.number, target(&request.body));
        let what = What::Event(Event::Request { origin, request });
        self.push(Duration::ZERO, Happening { to, generation: self.generation(to.node), what });
    }

    /// [`Cluster::ask`], of a client that names a trace.
    pub fn ask_traced(&mut self, node: usize, key: &str, body: RequestBody, trace: Trace) -> ReadKind {
        self.next_number += 1;
        let (number, to) = (self.next_number, self.place(node, key));
        let request = Request { number, time_left_ms: self.patience_ms, want_receipt: false, body };
        let origin =
            Origin { connection: 1 << 40, session: SessionId::NONE, number, tag: Tag::new(self.now, 7) };
        self.target.insert(number, target(&request.body));
        let what = What::Event(Event::TracedRequest(Box::new(TracedRequest { origin, request, trace })));
        self.push(Duration::ZERO, Happening { to, generation: self.generation(to.node), what });
        ReadKind { session: SessionId::NONE.0, number }
    }

    pub fn put_body(key: &str, value: &str, level: Level, version: Option<Version>) -> RequestBody {
        let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
        let (keyspace, level) = (keyspace(), Some(level.into()));
        RequestBody::Put { keyspace, key, value, level, expiry: ExpiryRequest::Never, version }
    }

    pub fn start_put(&mut self, node: usize, key: &str, value: &str, level: Level) -> ReadKind {
        self.ask(node, key, Cluster::put_body(key, value, level, None))
    }

    pub fn put(&mut self, node: usize, key: &str, value: &str, level: Level) -> WriteOutcome {
        let asked = self.start_put(node, key, value, level);
        self.write_answer(asked)
    }

    pub fn delete(&mut self, node: usize, key: &str, level: Level) -> WriteOutcome {
        let (keyspace, bytes) = (keyspace(), Bytes::copy_from_slice(key.as_bytes()));
        let body = RequestBody::Delete { keyspace, key: bytes, level: Some(level.into()), version: None };
        let asked = self.ask(node, key, body);
        self.write_answer(asked)
    }

    pub fn start_get(&mut self, node: usize, key: &str, level: Level) -> ReadKind {
        let (keyspace, bytes) = (keyspace(), Bytes::copy_from_slice(key.as_bytes()));
        self.ask(node, key, RequestBody::Get { keyspace, key: bytes, level: Some(level.into()) })
    }

    pub fn get(&mut self, node: usize, key: &str, level: Level) -> ReadOutcome {
        let asked = self.start_get(node, key, level);
        match self.answer(asked).body {
            ResponseBody::Read(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    /// The value that a get finds.
    pub fn value(&mut self, node: usize, key: &str, level: Level) -> String {
        match self.get(node, key, level) {
            ReadOutcome::Found { record } => text(&record),
            other => panic!("{key}: {other:?}"),
        }
    }

    pub fn write_answer(&mut self, asked: ReadKind) -> WriteOutcome {
        match self.answer(asked).body {
            ResponseBody::Write(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    pub fn truncate_body(level: Level) -> RequestBody {
        RequestBody::Truncate { keyspace: keyspace(), level: Some(level.into()), version: None, force: false }
    }

    /// Truncates the keyspace through a node, whichever shard it is asked of.
    pub fn truncate(&mut self, node: usize, level: Level) -> WriteOutcome {
        let asked = self.ask(node, "any", Cluster::truncate_body(level));
        self.write_answer(asked)
    }

    /// The keys that pages of all partitions show.
    pub fn scan(&mut self, node: usize, level: Level) -> Vec<String> {
        let mut keys = Vec::new();
        for partition in PartitionId::all() {
            let (keyspace, start, limit) = (keyspace(), quorate_types::PageStart::First, 1_000);
            let body = RequestBody::Page { keyspace, partition, start, limit, level: Some(level.into()) };
            self.next_number += 1;
            let asked = ReadKind { session: node as u64, number: self.next_number };
            self.ask_as(asked, Place { node, shard: partition.shard(self.plan.shards) }, body);
            match self.answer(asked).body {
                ResponseBody::Page(quorate_wire::PageOutcome::Page { entries, .. }) => {
                    keys.extend(entries.iter().map(|(key, _)| String::from_utf8_lossy(key).into_owned()));
                }
                other => panic!("{other:?}"),
            }
        }
        keys.sort();
        keys
    }

    /// Runs until the request is answered; it must be, once.
    pub fn answer(&mut self, asked: ReadKind) -> Response {
        let until = self.now + Duration::from_secs(10);
        while !self.answers.contains_key(&asked) {
            assert!(self.now < until, "{asked:?} was never answered");
            self.step();
        }
        let answers = &self.answers[&asked];
        assert_eq!(answers.len(), 1, "{asked:?} was answered more than once");
        answers[0].clone()
    }
}
