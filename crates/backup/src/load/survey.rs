//! Reads all that a restore would write, and finds what would stop it. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::KeyspaceId;
use quorate_wire::KeyspaceSpec;

use super::keys::Prepared;
use super::{Loader, destination, serial};
use crate::bulk::{Failure, Need, Room, Stopped, Transactions};
use crate::clock::wall_ms;
use crate::coverage::Gap;
use crate::damage::Damage;
use crate::error::{Damaged, Error, Refused, Unavailable};
use crate::examples::Examples;
use crate::pages::Pages;
use crate::parallel::each;
use crate::records::{Entry, Records};

/// What reading the whole backup has shown.
#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) damage: Damage,
    /// The number of selected keys that have a value.
    pub(crate) selected: u64,
    /// The keys whose values were lost before the backup was made.
    pub(crate) lost: Examples,
    /// The large values that can't be restored. Unlike with other keys, their records do not show that.
    unusable: BTreeSet<(KeyspaceId, bytes::Bytes)>,
    /// The keys that are written before their new keyspace becomes serial.
    pub(crate) before_conversion: BTreeSet<(KeyspaceId, bytes::Bytes)>,
    /// The keys that have other values in the cluster, if that stops the restore.
    pub(super) overlap: Examples,
    refused: Examples,
    unreadable: Examples,
    /// The keyspaces that have a record which can't be copied as it is.
    not_whole: BTreeSet<KeyspaceId>,
    pub(super) need: Need,
    /// The keyspaces that evict in the cluster, by their ids in the backup.
    pub(super) rooms: BTreeMap<KeyspaceId, Room>,
}

impl Survey {
    /// Whether `entry` must be left out when the other keys of its keyspace are written.
    pub(super) fn excludes(&self, entry: &Entry) -> bool {
        let id = (entry.keyspace, entry.key.clone());
        self.unusable.contains(&id) || self.before_conversion.contains(&id)
    }
}

impl Loader<'_> {
    pub(super) async fn survey(&mut self, mut damage: Damage) -> Result<Survey, Error> {
        // Of a running node, only the selected keyspaces are fetched. Their checksums are tested as they are read.
        let stored: Vec<_> = self.sources.iter().filter(|source| !source.is_on_node).collect();
        for (source, verified) in stored.iter().zip(each(&stored, |source| source.verify())) {
            if let Err(problem) = verified {
                damage.report(source.node(), problem);
            }
        }
        let survey = self.survey_records(damage).await?;
        // A copy that lacks a page would have a key that can't be read. Key by key, that one is named and left out.
        let mut has_changed = false;
        for spec in &self.keyspaces {
            let is_damaged = !survey.damage.missing(&self.sources, std::slice::from_ref(spec)).is_empty();
            let lacks_partitions =
                Gap::all(&self.sources, |id| id == spec.id).iter().any(|gap| gap.missing > 0);
            if is_damaged || lacks_partitions || survey.not_whole.contains(&spec.id) {
                has_changed |= self.target.copied.remove(&spec.id);
            }
        }
        if has_changed { self.survey_records(survey.damage).await } else { Ok(survey) }
    }

    async fn survey_records(&self, damage: Damage) -> Result<Survey, Error> {
        let (mut survey, mut pages) = (Survey::default(), Pages::default());
        let room = |(id, theirs): (&_, &KeyspaceSpec)| Some((*id, self.target.capacity.room(theirs.id)?));
        survey.rooms = self.target.specs.iter().filter_map(room).collect();
        let mut records = Records::of(&self.sources, &self.keyspaces, damage)?;
        while let Some(entry) = records.next()? {
            if self.target.copied.contains(&entry.keyspace) {
                self.survey_copy(&entry, &mut pages, &mut survey).await?;
            } else if self.is_selected(&entry) {
                self.survey_key(&entry, &mut pages, &mut survey).await?;
            }
        }
        for (id, room) in survey.rooms.iter_mut().filter(|(_, room)| room.shortage().is_some()) {
            room.scan(&destination(self.client, &self.target.specs[id], self.args)).await;
        }
        Ok(Survey { damage: records.into_damage(), ..survey })
    }

    fn add_need(&self, survey: &mut Survey, entry: &Entry, bytes: usize) {
        self.target.capacity.add(&mut survey.need, &self.target.specs[&entry.keyspace], &entry.key, bytes);
        if let Some(room) = survey.rooms.get_mut(&entry.keyspace) {
            room.add(&entry.key, bytes);
            room.has_expiries |= entry.values(wall_ms()).iter().any(|value| value.expiry.at_ms.is_some());
        }
    }

    async fn survey_copy(&self, entry: &Entry, pages: &mut Pages, survey: &mut Survey) -> Result<(), Error> {
        let capacity = &self.target.capacity;
        if !serial::is_journal(&entry.key) && !serial::can_copy(entry, capacity.value_bytes_max()) {
            survey.not_whole.insert(entry.keyspace);
        } else if self.is_selected(entry) && !entry.values(wall_ms()).is_empty() {
            let Some(whole) = self.whole_key(entry, pages)? else {
                return self.survey_key(entry, pages, survey).await;
            };
            survey.selected += 1;
            self.add_need(survey, entry, whole.data_bytes);
        }
        Ok(())
    }

    async fn survey_key(&self, entry: &Entry, pages: &mut Pages, survey: &mut Survey) -> Result<(), Error> {
        let (capacity, name) = (&self.target.capacity, || entry.name(&self.keyspaces));
        if entry.is_lost {
            survey.lost.add(name());
        }
        let Some(prepared) = self.prepare(entry) else { return Ok(()) };
        survey.selected += 1;
        if self.target.present.has(entry) && !Box::pin(self.is_restored(entry, pages)).await? {
            survey.overlap.add(name());
        }
        let size = match prepared {
            Prepared::Refused(why) => Err(Stopped::Write(Failure::Rejected(why))),
            Prepared::Small(small) => Ok(small.bytes()),
            Prepared::Large(value) => {
                let rehearsal = Transactions::rehearsal(capacity.value_bytes_max());
                let uploaded = self.upload(entry, &value, pages, rehearsal).await?;
                survey.unusable.extend(uploaded.is_err().then(|| (entry.keyspace, entry.key.clone())));
                uploaded.map(|(_, bytes)| bytes)
            }
        };
        match size {
            Ok(bytes) => self.add_need(survey, entry, bytes),
            Err(Stopped::Read(_)) => survey.unreadable.add(name()),
            Err(Stopped::Write(_)) if self.fits_before_conversion(entry) => {
                self.add_need(survey, entry, entry.record.value.as_ref().map_or(0, bytes::Bytes::len));
                survey.before_conversion.insert((entry.keyspace, entry.key.clone()));
            }
            Err(Stopped::Write(why)) => survey.refused.add(format!("{} ({why})", name())),
        }
        Ok(())
    }

    /// What can't be restored. It stops the restore, unless that may be partial.
    pub(super) fn omissions(&self, Survey { damage, refused, unreadable, .. }: &Survey) -> Vec<Error> {
        let mut missing = damage.missing(&self.sources, &self.keyspaces);
        missing.extend(unreadable.if_any().map(|keys| Damaged::Pages { keys }));
        let refused = refused.if_any().map(|keys| Refused::UnfitKeys { keys }.into());
        missing.into_iter().map(Error::from).chain(refused).collect()
    }

    /// What the cluster has too little of. These are estimates, so a partial restore ignores them too.
    pub(super) fn shortages(&self, survey: &Survey) -> Vec<Error> {
        let stored: u64 = self.sources.iter().map(|source| source.snapshot.bytes()).sum();
        let keyspaces = self.sources.iter().flat_map(|source| &source.snapshot.catalog.keyspaces);
        let plain: u64 = keyspaces.map(|one| one.totals.bytes).sum();
        let capacity = &self.target.capacity;
        let room = capacity.shortages(&survey.need, (stored as f64 / plain.max(1) as f64).min(1.0));
        let nodes = self.target.specs.values().filter_map(|spec| capacity.unwritable(spec));
        room.into_iter().chain(nodes).map(|why| Unavailable::Capacity(why).into()).collect()
    }
}
