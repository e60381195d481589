//! What commands produce: answers, error texts, tables, prompts, files and exit codes.

pub mod answer;
pub mod confirm;
pub mod datacenter;
pub mod exit;
pub mod failure;
pub mod files;
pub mod problem;
pub mod progress;
pub mod receipt;
pub mod reply;
pub mod table;
pub mod terminal;
pub mod text;
