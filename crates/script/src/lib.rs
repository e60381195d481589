//! Runs the Lua scripts of Redis clients in a sandbox, with limits on time and memory.
