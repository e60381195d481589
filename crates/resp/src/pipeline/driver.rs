//! Runs the commands that the driver answers.
//!
//! They are barriers, except for publications: these wait for other earlier commands, so that a subscriber can read what was
//! written before, but not for each other.

use bytes::BytesMut;
use quorate_commands::unsupported;
use quorate_types::Limit;
use quorate_wire::{Broadcast, BroadcastReply, KeyCounts, RequestBody};

use crate::context::Context;
use crate::effects::{Counts, DriverReply, DriverRequest, Effects};
use crate::encode::Writer;
use crate::login::WRONG_PASSWORD;
use crate::pending::{PendingCommand, ReplyFormat, Work, command_and_request, number};
use crate::pipeline::Pipeline;
use crate::subscriptions::{CHANNELS_LISTED_MAX, CHANNELS_MAX, PATTERNS_MAX};

impl Pipeline {
    pub(crate) fn request_from_driver(
        &mut self,
        request: DriverRequest,
        format: ReplyFormat,
        context: &Context,
        effects: &mut Effects,
    ) {
        effects.driver_requests.push((number(self.pending.next_position(), 0), request));
        self.push(Work::Driver(format, None), context);
    }

    /// Asks the driver once the earlier commands have taken effect.
    pub(crate) fn request_in_order(
        &mut self,
        request: DriverRequest,
        format: ReplyFormat,
        context: &Context,
        effects: &mut Effects,
    ) {
        let position = self.pending.next_position();
        let previous = position.checked_sub(1).and_then(|at| self.pending.at(at)).map(|entry| &entry.work);
        let may_start = matches!(
            (previous, &format),
            (None, _)
                | (Some(Work::Driver(ReplyFormat::Deliveries { .. }, _)), ReplyFormat::Deliveries { .. })
        );
        self.push(Work::DeferredDriver(Box::new(request), format), context);
        if may_start {
            self.send_deferred(position, effects);
        }
    }

    /// Sends the request of the command at `position`, which must be a [`Work::DeferredDriver`].
    pub(super) fn send_deferred(&mut self, position: u64, effects: &mut Effects) {
        let Some(entry) = self.pending.at(position) else { return };
        let Work::DeferredDriver(request, format) = std::mem::replace(&mut entry.work, Work::Receipt) else {
            return;
        };
        if let ReplyFormat::Deliveries { sent_bytes } = format {
            self.flow.buffer(sent_bytes);
            self.flow.remove_barrier();
        }
        entry.work = Work::Driver(format, None);
        effects.driver_requests.push((number(position, 0), *request));
    }

    /// Continues the command that asked the driver.
    pub(crate) fn on_driver_reply(
        &mut self,
        id: u64,
        reply: &DriverReply,
        context: &Context,
        effects: &mut Effects,
    ) {
        if let (DriverReply::Down(down), Some(map)) = (reply, &context.settings.cluster)
            && self.continue_ring_command(id, map.taken_over(down), context, effects)
        {
            return;
        }
        if let DriverReply::Broadcast(all) = reply
            && self.on_deliveries(id, all)
        {
            return self.advance(context, effects);
        }
        let Some(PendingCommand { proto, work, .. }) = self.pending.at(command_and_request(id).0) else {
            return;
        };
        let counts =
            || if let DriverReply::Broadcast(all) = reply { KeyCounts::all(all) } else { Vec::new() };
        let (format, answer) = match work {
            Work::Driver(format, answer) => (format, answer),
            Work::Status { counted, .. } => {
                *counted = counts();
                return context.submit(id, RequestBody::Status, effects);
            }
            Work::Wait(wait) => {
                self.last.writes.on_counted(&counts(), &context.settings.about);
                *wait = wait.with_flushed(self.last.writes.flushed());
                return self.advance(context, effects);
            }
            _ => return,
        };
        let mut encoded = BytesMut::new();
        let w = &mut Writer::new(&mut encoded, *proto);
        if let Some(error) = error(reply, format, &mut effects.counts) {
            effects.counts.errors += 1;
            w.error(&error);
        } else {
            write_reply(reply, format, context, w);
        }
        match format {
            ReplyFormat::Deliveries { sent_bytes } => self.flow.release_bytes(*sent_bytes),
            _ => self.flow.remove_barrier(),
        }
        self.flow.buffer(encoded.len());
        *answer = Some(encoded.freeze());
        self.advance(context, effects);
    }
}

/// The error for `reply`, if it is a failure.
fn error(reply: &DriverReply, format: &ReplyFormat, counts: &mut Counts) -> Option<String> {
    Some(match (reply, format) {
        (DriverReply::LoginFailed, _) => WRONG_PASSWORD.into(),
        (DriverReply::Killed(0), ReplyFormat::OneClient) => "ERR No such client".into(),
        (DriverReply::NoKeyspace(name), _) => {
            format!("UNSUPPORTED there is no keyspace {name}. Create it with `kvctl keyspace create {name}`")
        }
        (DriverReply::NotCreated(why), _) => {
            format!(
                "TRYAGAIN the keyspace of this database can't be created now, and the connection is closed: {why}"
            )
        }
        (DriverReply::Altered(Err(why)), _) => {
            format!("TRYAGAIN not all keyspaces have the new flags yet: {why}")
        }
        (DriverReply::LinkFull, _) => {
            "TRYAGAIN the queue to another node is full (broadcast_backlog): nothing was sent".into()
        }
        (DriverReply::Subscriptions(None), _) => {
            counts.limits.push(Limit::Subscriptions);
            format!(
                "TRYAGAIN a node has at most {CHANNELS_MAX} subscriptions to channels and {PATTERNS_MAX} to patterns \
                 (subscriptions_max), and long ones count as several: none was added. Use another node"
            )
        }
        (DriverReply::Broadcast(BroadcastReply { is_truncated: true, .. }), ReplyFormat::Lines) => {
            counts.limits.push(Limit::ClientsListed);
            let what = format!(
                "listing more than {} bytes of the clients of one node (clients_listed_max)",
                Broadcast::CLIENTS_BYTES_MAX
            );
            unsupported(&what, "use TYPE or ID, or unset resp.all_clients").to_string()
        }
        (DriverReply::Broadcast(BroadcastReply { is_truncated: true, .. }), _) => {
            counts.limits.push(Limit::ChannelsListed);
            let what = format!(
                "listing more than {CHANNELS_LISTED_MAX} channels of a node, or with so slow a pattern (channels_listed_max)"
            );
            unsupported(&what, "use a narrower or simpler pattern").to_string()
        }
        _ => return None,
    })
}

fn write_reply(reply: &DriverReply, format: &ReplyFormat, context: &Context, w: &mut Writer<'_>) {
    match (reply, format) {
        (_, ReplyFormat::Fixed(reply)) => w.reply(reply),
        (DriverReply::Killed(_), ReplyFormat::OneClient) => w.status("OK"),
        (DriverReply::Killed(count), _) => w.count(*count),
        (DriverReply::Clients(clients), _) => {
            w.verbatim(
                &clients
                    .iter()
                    .map(|client| client.line(context.now.wall_ms, context.labels))
                    .collect::<String>(),
            );
        }
        (DriverReply::Down(down), ReplyFormat::Cluster(view)) => {
            if let Some(map) = &context.settings.cluster {
                map.reply(*view, down, w);
            }
        }
        (DriverReply::Subscriptions(Some(confirmation)), _) => {
            confirmation.pushes.iter().for_each(|push| push.write(w));
        }
        (DriverReply::Broadcast(all), ReplyFormat::Deliveries { .. }) => {
            w.count(all.counts.iter().copied().fold(0, u64::saturating_add));
        }
        (DriverReply::Broadcast(all), ReplyFormat::Lines) => {
            w.verbatim(&String::from_utf8_lossy(&all.names.concat()));
        }
        (DriverReply::Broadcast(all), ReplyFormat::NumberOfNames) => w.count(all.names.len() as u64),
        (DriverReply::Broadcast(all), ReplyFormat::CountOfEach(names)) => {
            w.array(2 * names.len());
            for (at, name) in names.iter().enumerate() {
                w.bulk(name);
                w.count(all.counts.get(at).copied().unwrap_or(0));
            }
        }
        (DriverReply::Broadcast(all), _) => w.bulks(all.names.iter()),
        _ => w.null(),
    }
}
