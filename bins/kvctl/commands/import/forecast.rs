//! What a dry run checks in place of writing: whether the cluster has the replicas and the room for the keys.
//!
//! A keyspace that evicts refuses no write, so a real import checks its room too.

use futures_util::future::join_all;
use quorate_backup::bulk::{Capacity, Destination, Need, Room};
use quorate_client::{ClientError, Options};
use quorate_interchange::Entry;
use quorate_status::ClusterStatus;
use quorate_types::KeyspaceId;
use quorate_wire::KeyspaceSpec;

use crate::cli::interchange::Import;
use crate::cluster::cluster_status::gather;
use crate::cluster::session::Session;
use crate::output::exit::Exit;
use crate::output::problem::Problem;

/// How many keys are read to find partitions that have too few replicas.
const PROBES: usize = 64;
/// The part of their size that values are assumed to keep on disk. It is low, so that an import that fits is not said to fail.
const COMPRESSED: f64 = 0.25;

/// The state of the cluster, and what the keys so far need of it. A real import has only `evicting`.
#[derive(Default)]
pub(super) struct Forecast {
    /// `None` if the user may not observe the cluster.
    known: Option<(Capacity, KeyspaceSpec)>,
    unavailable: Option<String>,
    need: Need,
    /// The room in a keyspace that evicts, and the status before the import.
    pub(super) evicting: Option<(Room, ClusterStatus)>,
}

impl Forecast {
    pub(super) async fn new(
        session: &Session,
        args: &Import,
        keyspace: KeyspaceId,
        to: &Destination,
    ) -> Forecast {
        let topology = session.topology(&Options::default().deadline(session.timeout)).await;
        let spec = topology.and_then(|topology| Some(topology.keyspace(keyspace)?.spec().clone()));
        let spec = spec.filter(|spec| args.dry_run || spec.is_cache() || spec.evicts_at_quota());
        let cluster = if spec.is_some() { gather(session, "import").await.ok() } else { None };
        let known = cluster.clone().map(Capacity::of).zip(spec);
        let evicting = known.as_ref().and_then(|(capacity, _)| capacity.room(keyspace)).zip(cluster);
        if !args.dry_run {
            return Forecast { evicting, ..Forecast::default() };
        }
        let unavailable = match &known {
            Some((capacity, spec)) if args.request.write_level().is_none() => capacity.unavailable(spec),
            _ => {
                let reads =
                    (0..PROBES).map(|number| to.client.get(format!("kvctl-probe-{number}"), &to.options));
                let mut errors = join_all(reads).await.into_iter().filter_map(Result::err);
                errors
                    .find(|error| matches!(error, ClientError::Unavailable { .. }))
                    .map(|error| error.to_string())
            }
        };
        Forecast { known, unavailable, need: Need::default(), evicting }
    }

    /// Why the cluster would refuse the siblings of `entry`, if it would.
    pub(super) fn too_large(&self, entry: &Entry) -> Option<String> {
        let (capacity, spec) = self.known.as_ref().filter(|(_, spec)| spec.policy.has_siblings())?;
        capacity.too_large(spec, &entry.values).map(|why| format!("its values are too large: {why}"))
    }

    /// Counts a key, or a part of one, that has `bytes`.
    pub(super) fn add(&mut self, key: &[u8], bytes: usize) {
        if let Some((capacity, spec)) = &self.known {
            capacity.add(&mut self.need, spec, key, bytes);
        }
    }

    /// Reads the sizes of the keys that the import may replace, if the keyspace evicts.
    pub(super) async fn scan(&mut self, of: &Destination) {
        if let Some((room, _)) = &mut self.evicting {
            room.scan(of).await;
        }
    }

    /// Why the keys so far would cause evictions, if they would.
    pub(super) fn shortage(&self) -> Option<String> {
        self.evicting.as_ref()?.0.shortage()
    }

    /// Fails if the import would stop.
    pub(super) fn check(&self) -> Result<(), Problem> {
        let mut errors: Vec<_> = self.unavailable.clone().into_iter().chain(self.shortage()).collect();
        if let Some((capacity, spec)) = &self.known {
            errors.extend(
                capacity.shortages(&self.need, COMPRESSED).into_iter().chain(capacity.unwritable(spec)),
            );
        }
        let advice = "`kvctl status`; start the nodes or make room, then again".to_owned();
        if errors.is_empty() { Ok(()) } else { Err(Problem { exit: Exit::Unavailable, errors, advice }) }
    }
}
