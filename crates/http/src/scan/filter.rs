//! The parameters `match` and `type` of a scan, which mean what they do in `SCAN`.

use quorate_commands::{PATTERN_TOO_SLOW, glob};
use quorate_types::collection::{Kind, type_name};
use quorate_types::{Limit, Record};

use crate::frontend::Frontend;
use crate::node::Counter;
use crate::params::{self, Params};
use crate::problem::Problem;

/// Which records a scan returns.
pub(super) struct Filter<'a> {
    pattern: Option<&'a [u8]>,
    pub(super) type_name: Option<&'a str>,
    steps_left: usize,
}

impl<'a> Filter<'a> {
    pub(super) fn of(params: &'a Params) -> Result<Filter<'a>, Problem> {
        let type_name = params.text("type")?;
        if type_name
            .is_some_and(|name| !matches!(name, "string" | "stream") && Kind::from_name(name).is_none())
        {
            return Err(params::bad("type", "it must be string, hash, list, set, zset or stream"));
        }
        Ok(Filter { pattern: params.bytes("match"), type_name, steps_left: glob::STEPS_MAX })
    }

    /// How many records to ask for while `lacking` are still to be returned. With a filter, few of them may match.
    pub(super) fn records_to_read(&self, lacking: u64) -> u64 {
        if self.pattern.is_some() || self.type_name.is_some() { super::LIMIT_MAX } else { lacking }
    }

    pub(super) fn accepts(
        &mut self,
        frontend: &Frontend,
        key: &[u8],
        record: &Record,
    ) -> Result<bool, Problem> {
        let value = record.value.as_deref().unwrap_or_default();
        let has_type = self.type_name.is_none_or(|wanted| wanted == type_name(value));
        let Some(pattern) = self.pattern.filter(|_| has_type) else { return Ok(has_type) };
        self.steps_left += glob::STEPS_PER_KEY_BYTE * key.len();
        glob::matches_within(pattern, key, &mut self.steps_left).ok_or_else(|| {
            frontend.count(Counter::Hit(Limit::MatchSteps));
            params::bad("match", &PATTERN_TOO_SLOW.reason.to_string())
        })
    }
}
