//! Disables tail calls of table members, such as `return redis.call(...)`. A tail call removes the caller from the
//! stack, so an error could not report its line in the script. Tail calls of plain functions are kept, because scripts
//! may rely on them for unbounded recursion.
//!
//! `return f(x)` compiles to a tail call followed by a return of all results. An ordinary call works with the same
//! return, so only the opcode has to change. This is done in the binary format of Lua 5.1 (`ldump.c`).
//!
//! ```text
//! header 12 bytes | function
//! function = source | two ints | four bytes | code | constants | functions | lines | variables | upvalues
//! ```

const REGISTERS: usize = 256;
const HEADER_BYTES: usize = 12;
const INT_BYTES: usize = 4;
const NUMBER_BYTES: usize = 8;
/// Mask of the opcode in an instruction. The destination register is in the next 8 bits.
const OPCODE_MASK: u32 = 0x3F;
const CALL: u32 = 28;
const TAIL_CALL: u32 = 29;
const SET_LIST: u32 = 34;
/// `GETTABLE` and `SELF`: a member of a table, such as `redis.call`.
const MEMBERS: [u32; 2] = [6, 11];
/// The other opcodes that can load the callee: `MOVE`, `GETUPVAL`, `GETGLOBAL`, `CALL`, `CLOSURE` and `VARARG`.
const OTHERS: [u32; 6] = [0, 4, 5, 28, 36, 37];

fn opcode(instruction: u32) -> u32 {
    instruction & OPCODE_MASK
}

fn register(instruction: u32) -> usize {
    (instruction >> 6) as usize % REGISTERS
}

/// Whether the next word is a plain number, which may look like any instruction.
///
/// A table constructor stores its elements in numbered blocks of 50. The number is in the 9 bits after the register.
/// If it does not fit, those are zero, and it takes a word of its own.
fn is_followed_by_number(instruction: u32) -> bool {
    let block = instruction >> 14 & 0x1FF;
    opcode(instruction) == SET_LIST && block == 0
}

/// Changes the instructions of one function.
fn rewrite(code: &mut [[u8; INT_BYTES]]) {
    let mut holds_member = [false; REGISTERS];
    let mut words = code.iter_mut();
    while let Some(word) = words.next() {
        let instruction = u32::from_ne_bytes(*word);
        let operation = opcode(instruction);
        let is_member = &mut holds_member[register(instruction)];
        if operation == TAIL_CALL && *is_member {
            let call = instruction & !OPCODE_MASK | CALL;
            *word = call.to_ne_bytes();
            *is_member = false;
        } else if MEMBERS.contains(&operation) {
            *is_member = true;
        } else if OTHERS.contains(&operation) {
            *is_member = false;
        } else if is_followed_by_number(instruction) {
            words.next();
        }
    }
}

/// Turns tail calls of table members into ordinary calls. Returns `None` if the bytes are not a compiled chunk.
pub(crate) fn keep_callers(mut compiled: Vec<u8>) -> Option<Vec<u8>> {
    let mut cursor = Cursor {
        bytes: &mut compiled,
        at: HEADER_BYTES,
    };
    cursor.function()?;
    (cursor.at == compiled.len()).then_some(compiled)
}

struct Cursor<'b> {
    bytes: &'b mut [u8],
    at: usize,
}

impl Cursor<'_> {
    fn take(&mut self, count: usize) -> Option<&mut [u8]> {
        let end = self.at.checked_add(count)?;
        let taken = self.bytes.get_mut(self.at..end)?;
        self.at = end;
        Some(taken)
    }

    fn int(&mut self) -> Option<usize> {
        let bytes = self.take(INT_BYTES)?;
        Some(u32::from_ne_bytes((&*bytes).try_into().ok()?) as usize)
    }

    fn text(&mut self) -> Option<()> {
        let length = self.take(size_of::<usize>())?;
        let length = usize::from_ne_bytes((&*length).try_into().ok()?);
        self.take(length).map(drop)
    }

    fn function(&mut self) -> Option<()> {
        self.text()?;
        self.take(2 * INT_BYTES + 4)?;
        let instructions = self.int()?;
        let (code, _) = self.take(instructions * INT_BYTES)?.as_chunks_mut();
        rewrite(code);
        for _ in 0..self.int()? {
            match self.take(1)? {
                [0] => {}
                [1] => drop(self.take(1)?),
                [3] => drop(self.take(NUMBER_BYTES)?),
                _ => self.text()?,
            }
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
        for _ in 0..self.int()? {
            self.text()?;
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_a_chunk_are_rejected() {
        assert_eq!(keep_callers(vec![0; 40]), None);
        assert_eq!(keep_callers(Vec::new()), None);
    }
}
