//! The layouts of the types that are not imported. The format does not store their lengths, so they must be walked.

use std::io;

use self::Part::{Bytes, ElementOfArray, FieldsOfModule, List, Numbers, Text};
use super::input::Input;

pub(super) enum Part {
    Bytes(u64),
    Numbers(u8),
    Text,
    /// A count, and then these parts that many times.
    List(&'static [Part]),
    FieldsOfModule,
    ElementOfArray,
}

/// The parts of a stream.
const NODES: Part = List(&[Text, Text]);
const PENDING: Part = List(&[Bytes(24), Numbers(1)]);
const IDS: Part = List(&[Bytes(16)]);
const CONSUMERS_BEFORE_7_2: Part = List(&[Text, Bytes(8), IDS]);
const CONSUMERS: Part = List(&[Text, Bytes(16), IDS]);
const GROUPS: Part = List(&[Text, Numbers(3), PENDING, CONSUMERS]);
pub(super) const PRODUCERS: Part = List(&[Text, List(&[Text, Numbers(2)])]);

/// What modules have attached to a key: for each class its name, and its fields.
pub(super) const CLASSES_OF_METADATA: Part = List(&[Bytes(4), FieldsOfModule]);

/// Skips a value of the type `code`, and returns the name of that type.
pub(super) fn skip_value(input: &mut Input<'_>, code: u8) -> io::Result<&'static str> {
    let (name, parts): (_, &[Part]) = match code {
        // The number identifies the module.
        7 => ("module", &[Numbers(1), FieldsOfModule]),
        15 => ("stream", &[NODES, Numbers(3), List(&[Text, Numbers(2), PENDING, CONSUMERS_BEFORE_7_2])]),
        19 => ("stream", &[NODES, Numbers(8), List(&[Text, Numbers(3), PENDING, CONSUMERS_BEFORE_7_2])]),
        21 => ("stream", &[NODES, Numbers(8), GROUPS]),
        26 => ("stream", &[NODES, Numbers(8), GROUPS, Numbers(2), PRODUCERS, Numbers(2)]),
        27 => (
            "stream",
            &[
                NODES,
                Numbers(8),
                List(&[Text, Numbers(3), PENDING, CONSUMERS, IDS]),
                Numbers(2),
                PRODUCERS,
                Numbers(2),
            ],
        ),
        28 => {
            // An optional position for inserts stands between the count and the elements.
            let count = input.number()?;
            skip(input, &[List(&[Numbers(1)])])?;
            return (0..count).try_for_each(|_| skip(input, &[Numbers(1), ElementOfArray])).map(|()| "array");
        }
        _ => return Err(input.unexpected(&format!("the unknown type {code}"))),
    };
    skip(input, parts).map(|()| name)
}

pub(super) fn skip(input: &mut Input<'_>, parts: &[Part]) -> io::Result<()> {
    parts.iter().try_for_each(|part| match part {
        Bytes(count) => input.skip(*count),
        Numbers(count) => (0..*count).try_for_each(|_| input.number().map(drop)),
        Text => input.string(0).map(drop),
        List(element) => (0..input.number()?).try_for_each(|_| skip(input, element)),
        ElementOfArray => match input.number()? {
            0 | 3 => skip(input, &[Text]),
            1 | 2 => input.skip(8),
            _ => Err(input.unexpected("an unknown element of an array")),
        },
        FieldsOfModule => skip_module(input),
    })
}

fn skip_module(input: &mut Input<'_>) -> io::Result<()> {
    loop {
        let field = match input.number()? {
            0 => return Ok(()),
            1 | 2 => Numbers(1),
            3 => Bytes(4),
            4 => Bytes(8),
            5 => Text,
            _ => return Err(input.unexpected("an unknown field of a module")),
        };
        skip(input, &[field])?;
    }
}
