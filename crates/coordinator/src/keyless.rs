//! Programs without a key. They need no replicas, and wait only while slow programs have used up their time.

use quorate_commands::{KeyState, run_program};
use quorate_types::Mono;
use quorate_wire::{Executed, Program, ResponseBody};

use crate::context::Context;
use crate::head::Owner;
use crate::limits::no_time_for_programs;
use crate::load::Charge;
use crate::plan::admit;
use crate::slab::{Kind, Slab, Slot};

/// A request to run a program that has no key.
#[derive(Debug)]
pub struct KeylessProgram {
    /// Who gets the answer.
    pub owner: Owner,
    /// The program.
    pub program: Box<Program>,
    /// The seed of its random numbers.
    pub seed: u64,
    /// When to stop waiting.
    pub deadline: Mono,
}

/// The programs that wait.
#[derive(Debug)]
pub(crate) struct KeylessPrograms(Slab<(KeylessProgram, Charge)>);

impl KeylessPrograms {
    pub(crate) fn new() -> KeylessPrograms {
        KeylessPrograms(Slab::new(Kind::Program))
    }

    pub(crate) fn start(&mut self, context: &mut Context, request: KeylessProgram) {
        let bytes = request.program.bytes() as u64;
        if let Err(why) = admit(context, request.deadline, bytes) {
            return context.refuse(request.owner, why);
        }
        let slot = self.0.insert((request, context.load().enter(bytes)));
        self.proceed(context, slot);
    }

    /// Runs the program in `slot` if there is time for it.
    pub(crate) fn proceed(&mut self, context: &mut Context, slot: Slot) {
        let Some((request, charge)) = self.0.get_mut(slot) else { return };
        let KeylessProgram { owner, ref program, seed, deadline } = *request;
        let (now, environment) = (context.now, &mut context.shared.programs);
        environment.advance(now.mono);
        if now.mono >= deadline {
            context.refuse(owner, no_time_for_programs());
        } else if let Some(delay) = environment.delay(now.mono, program) {
            return context.wake(deadline.min(now.mono + delay), slot);
        } else {
            let value_bytes_max = context.shared.config.value_bytes_max;
            let mut state = KeyState { wall_ms: now.wall_ms, value_bytes_max, seed, ..KeyState::default() };
            state.time_us = environment.wall_us(now.wall_ms);
            let output = run_program(program, None, &mut state, environment);
            let executed = Executed::new(output, false, None);
            context.answer(owner, ResponseBody::Executed(Box::new(executed)), None);
        }
        context.load().on_answer(charge);
        context.load().end(charge);
        self.0.end(slot);
    }
}
