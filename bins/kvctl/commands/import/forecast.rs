//! What a dry run checks in place of writing: whether the cluster has the replicas and the room for the keys.

use futures_util::future::join_all;
use quorate_backup::bulk::{Capacity, Destination, Need};
use quorate_client::ClientError;
use quorate_interchange::Entry;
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

/// The state of the cluster, and what the keys so far need of it. That of a real import is empty.
#[derive(Default)]
pub(super) struct Forecast {
    /// `None` if the user may not observe the cluster.
    known: Option<(Capacity, KeyspaceSpec)>,
    unavailable: Option<String>,
    need: Need,
}

impl Forecast {
    pub(super) async fn new(
        session: &Session,
        args: &Import,
        keyspace: KeyspaceId,
        to: &Destination,
    ) -> Forecast {
        if !args.dry_run {
            return Forecast::default();
        }
        let known = gather(session, "import").await.ok().and_then(|cluster| {
            let spec = cluster.topology.as_ref()?.keyspace(keyspace)?.spec().clone();
            Some((Capacity::of(cluster), spec))
        });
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
        Forecast { known, unavailable, need: Need::default() }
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

    /// Fails if the import would stop.
    pub(super) fn check(&self) -> Result<(), Problem> {
        let mut errors = Vec::from_iter(self.unavailable.clone());
        if let Some((capacity, spec)) = &self.known {
            errors.extend(
                capacity.shortages(&self.need, COMPRESSED).into_iter().chain(capacity.unwritable(spec)),
            );
        }
        let advice = "`kvctl status`; start the nodes or make room, then again".to_owned();
        if errors.is_empty() { Ok(()) } else { Err(Problem { exit: Exit::Unavailable, errors, advice }) }
    }
}
