//! Finds out how the functions of a chunk use the variables that they capture, from the binary format of Lua 5.1
//! (`ldump.c`). `variables.lua` concludes from this whether a library can remember anything between calls.
//!
//! ```text
//! header 12 bytes | function
//! function = source | two ints | four bytes | code | constants | functions | lines | variables | upvalues
//! ```
//! Every doubt makes a use stronger: variables of the same name count as one, and words of the code that are only
//! operands are read as instructions too.

use std::collections::BTreeMap;

const HEADER_BYTES: usize = 12;
const INT_BYTES: usize = 4;
const NUMBER_BYTES: usize = 8;
/// Most instructions that are searched for the lookup of a field.
const KEY_INSTRUCTIONS_MAX: usize = 16;

const MOVE: u32 = 0;
const LOAD_CONSTANT: u32 = 1;
const GET_UPVALUE: u32 = 4;
const GET_GLOBAL: u32 = 5;
const GET_TABLE: u32 = 6;
const SET_UPVALUE: u32 = 8;
const CALL: u32 = 28;

/// A use of a captured variable, from the weakest to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Use {
    /// A field of its value is read.
    Indexed,
    /// Its value is used in another way, so a table may change.
    Exposed,
    Assigned,
}

impl Use {
    /// Returns the name that `variables.lua` knows.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Indexed => "indexed",
            Self::Exposed => "exposed",
            Self::Assigned => "assigned",
        }
    }
}

/// The strongest use of each variable, by its name.
pub(crate) type Uses<'b> = BTreeMap<&'b [u8], Use>;

/// Returns `None` if the bytes are not a compiled chunk.
pub(crate) fn uses_in(compiled: &[u8]) -> Option<Uses<'_>> {
    let mut cursor = Cursor {
        rest: compiled.get(HEADER_BYTES..)?,
        uses: Uses::new(),
    };
    cursor.function()?;
    cursor.rest.is_empty().then_some(cursor.uses)
}

struct Instruction {
    opcode: u32,
    /// The operands A, B and C of `lopcodes.h`.
    target: u32,
    source: u32,
    key: u32,
}

impl Instruction {
    fn of(word: [u8; INT_BYTES]) -> Self {
        let word = u32::from_ne_bytes(word);
        Self {
            opcode: word & 0x3F,
            target: (word >> 6) & 0xFF,
            source: word >> 23,
            key: (word >> 14) & 0x1FF,
        }
    }
}

/// Whether `code` replaces the value in a register by one of its fields, and does nothing else with it.
fn only_indexes(code: &[[u8; INT_BYTES]], register: u32) -> bool {
    for word in code.iter().take(KEY_INSTRUCTIONS_MAX) {
        let next = Instruction::of(*word);
        if next.opcode == GET_TABLE && next.target == register {
            return next.source == register && next.key != register;
        }
        // The key is computed in higher registers.
        let is_unrelated = match next.opcode {
            LOAD_CONSTANT | GET_UPVALUE | GET_GLOBAL | CALL => true,
            MOVE => next.source != register,
            GET_TABLE => next.key != register,
            _ => false,
        };
        if !is_unrelated || next.target <= register {
            return false;
        }
    }
    false
}

struct Cursor<'b> {
    rest: &'b [u8],
    uses: Uses<'b>,
}

impl<'b> Cursor<'b> {
    fn take(&mut self, count: usize) -> Option<&'b [u8]> {
        self.rest.split_off(..count)
    }

    fn int(&mut self) -> Option<usize> {
        let bytes = self.take(INT_BYTES)?;
        Some(u32::from_ne_bytes(bytes.try_into().ok()?) as usize)
    }

    fn text(&mut self) -> Option<&'b [u8]> {
        let length = self.take(size_of::<usize>())?;
        let text = self.take(usize::from_ne_bytes(length.try_into().ok()?))?;
        Some(text.strip_suffix(b"\0").unwrap_or(text))
    }

    fn function(&mut self) -> Option<()> {
        self.text()?;
        self.take(2 * INT_BYTES + 4)?;
        let instructions = self.int()?;
        let code = self.take(instructions * INT_BYTES)?;
        for _ in 0..self.int()? {
            match self.take(1)? {
                [0] => self.take(0)?,
                [1] => self.take(1)?,
                [3] => self.take(NUMBER_BYTES)?,
                _ => self.text()?,
            };
        }
        for _ in 0..self.int()? {
            self.function()?;
        }
        let lines = self.int()?;
        self.take(lines * INT_BYTES)?;
        for _ in 0..self.int()? {
            self.text()?;
            self.take(2 * INT_BYTES)?;
        }
        let names: Option<Vec<_>> = (0..self.int()?).map(|_| self.text()).collect();
        self.note_uses(code.as_chunks().0, &names?);
        Some(())
    }

    fn note_uses(&mut self, code: &[[u8; INT_BYTES]], names: &[&'b [u8]]) {
        for (at, word) in code.iter().enumerate() {
            let instruction = Instruction::of(*word);
            let found = match instruction.opcode {
                SET_UPVALUE => Use::Assigned,
                GET_UPVALUE if only_indexes(&code[at + 1..], instruction.target) => Use::Indexed,
                GET_UPVALUE => Use::Exposed,
                _ => continue,
            };
            if let Some(name) = names.get(instruction.source as usize) {
                let known = self.uses.entry(*name).or_insert(found);
                *known = found.max(*known);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_a_chunk_are_rejected() {
        assert_eq!(uses_in(&[0; 40]), None);
        assert_eq!(uses_in(&[]), None);
    }
}
