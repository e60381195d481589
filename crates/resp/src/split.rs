//! A transaction that runs as one program for each key, and puts their replies back into the order of its commands.

use quorate_commands::{Args, Reply, Statement, find};
use quorate_wire::{Executed, Instruction, Program, Publication, RequestBody, Writes};

use crate::encode::Writer;
use crate::limits::Split;
use crate::request_options::RequestOptions;
use crate::transaction::{Block, Position, Reach, Transaction};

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

    /// The parts of a transaction on any keys that only deletes, unless they are too many.
    pub(crate) fn of_deletions(whole: &Program, options: RequestOptions) -> Option<SplitTransaction> {
        let mut open = Transaction::new(Reach::OneKey(Split::All));
        // The first instruction only starts the transaction.
        for instruction in &whole.instructions[1..] {
            let added = match instruction {
                Instruction::Command(buffer, spans) => {
                    let args = Args::new(buffer, 0, spans);
                    open.add_command(find(args.at(0))?, &Statement::Delete, &args)
                }
                Instruction::Reply(reply) => open.add_reply(reply.clone()),
                Instruction::Script(_) => return None,
            };
            added.ok()?;
        }
        let Block { programs, commands, .. } = open.finish().ok()?;
        let request = |(key, part)| options.program(key, Program { may_write: whole.may_write, ..part });
        Some(SplitTransaction::new(programs.into_iter().map(request).collect(), commands))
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
