//! A transaction that runs as one program for each key, and puts their replies back into the order of its commands.

use quorate_commands::Reply;
use quorate_wire::{Executed, Publication, RequestBody, Writes};

use crate::encode::Writer;
use crate::transaction::Position;

/// The requests of a split transaction that have not started, and the results of those that have finished.
#[derive(Debug)]
pub(crate) struct SplitTransaction {
    requests: std::vec::IntoIter<RequestBody>,
    commands: Vec<Vec<Position>>,
    /// The replies of each program.
    replies: Vec<Vec<Reply>>,
    publications: Vec<Publication>,
    only_reads: bool,
}

impl SplitTransaction {
    pub(crate) fn new(requests: Vec<RequestBody>, commands: Vec<Vec<Position>>) -> SplitTransaction {
        let replies = vec![Vec::new(); requests.len()];
        let only_reads = requests.iter().all(|request| {
            matches!(request, RequestBody::Program { program, .. } if program.writes == Writes::Never)
        });
        let requests = requests.into_iter();
        SplitTransaction { requests, commands, replies, publications: Vec::new(), only_reads }
    }

    /// Whether none of its programs can write.
    pub(crate) fn only_reads(&self) -> bool {
        self.only_reads
    }

    pub(crate) fn keys(&self) -> usize {
        self.replies.len()
    }

    pub(crate) fn next_request(&mut self) -> Option<RequestBody> {
        self.requests.next()
    }

    pub(crate) fn add_result(&mut self, program: usize, executed: &Executed) {
        self.replies[program] = executed.replies().to_vec();
        self.publications.extend_from_slice(executed.publications());
    }

    pub(crate) fn first_replies_mut(&mut self) -> &mut [Reply] {
        &mut self.replies[0]
    }

    pub(crate) fn publications(&self) -> &[Publication] {
        &self.publications
    }

    /// Writes the reply to `EXEC`. All programs must have finished.
    pub(crate) fn reply(&self, w: &mut Writer<'_>) {
        w.array(self.commands.len());
        for positions in &self.commands {
            let parts = positions.iter().map(|at| self.replies[at.program][at.instruction].clone());
            w.reply(&parts.reduce(combine).unwrap_or(Reply::Null));
        }
    }
}

/// The reply to a command from those to two of its parts: counts are added, values are listed, and an error wins.
fn combine(first: Reply, second: Reply) -> Reply {
    match (first, second) {
        (Reply::Integer(first), Reply::Integer(second)) => Reply::Integer(first + second),
        (Reply::Array(mut values), Reply::Array(more)) => {
            values.extend(more);
            Reply::Array(values)
        }
        (reply @ Reply::Error(_), _) | (_, reply) => reply,
    }
}
