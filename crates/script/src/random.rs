//! `math.random` with the generator of Redis, which is `lrand48` of POSIX, so that a seed gives the same numbers.

use mlua::{Error, Lua, Result, Table, Variadic};

use crate::running::{RANDOM_STATE, with_host};

pub(crate) fn install(lua: &Lua, math: &Table) -> Result<()> {
    math.set("random", lua.create_function(|_, bounds: Variadic<f64>| random(&bounds))?)?;
    let seed = |_: &Lua, seed: f64| {
        RANDOM_STATE.set(Some(u64::from(low_bits(seed) as u32) << 16 | 0x330e));
        Ok(())
    };
    math.set("randomseed", lua.create_function(seed)?)
}

fn random(bounds: &[f64]) -> Result<f64> {
    // Each script begins without a state, so that none can choose the numbers of the next one.
    let state = RANDOM_STATE.get().unwrap_or_else(|| with_host(|host| host.random()));
    let state = state.wrapping_mul(0x5_deec_e66d).wrapping_add(11) % (1 << 48);
    RANDOM_STATE.set(Some(state));
    let fraction = f64::from((state >> 17) as i32 % i32::MAX) / f64::from(i32::MAX);
    let (min, max) = match *bounds {
        [] => return Ok(fraction),
        [max] => (1.0, f64::from(low_bits(max))),
        [min, max] => (low_bits(min).into(), low_bits(max).into()),
        _ => return Err(Error::runtime("wrong number of arguments")),
    };
    if min > max {
        return Err(Error::runtime("bad argument to 'random' (interval is empty)"));
    }
    Ok((fraction * (max - min + 1.0)).floor() + min)
}

fn low_bits(number: f64) -> i32 {
    number as i64 as i32
}
