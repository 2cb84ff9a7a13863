//! Finds the values inside canonical text (`text.rs`) without parsing them. Other text yields arbitrary parts, but no
//! panic.

/// The quoted name and the text of a member, or an empty name and the text of an element.
pub(super) type Child<'t> = (&'t [u8], &'t [u8]);

/// Iterates over the children of an object or array. A scalar has none.
pub(super) fn children(text: &[u8]) -> Children<'_> {
    match text {
        [b'{' | b'[', inner @ .., _] => Children(inner),
        _ => Children(&[]),
    }
}

/// Members or elements with commas between them, and without brackets around them.
#[derive(Debug, Clone)]
pub(super) struct Children<'t>(&'t [u8]);

impl<'t> Children<'t> {
    fn take_value(&mut self) -> Option<&'t [u8]> {
        let length = value_len(self.0);
        self.0.split_off(..length).filter(|_| length > 0)
    }
}

impl<'t> Iterator for Children<'t> {
    type Item = Child<'t>;

    fn next(&mut self) -> Option<Child<'t>> {
        let first = self.take_value()?;
        if self.0.split_off_first() != Some(&b':') {
            return Some((&[], first));
        }
        let text = self.take_value()?;
        self.0.split_off_first();
        Some((first, text))
    }
}

/// Returns the length of the value with which a text begins.
pub(super) fn value_len(text: &[u8]) -> usize {
    match text.first() {
        Some(b'"') => string_end(text, 1),
        Some(b'{' | b'[') => container_len(text),
        _ => {
            let end = text
                .iter()
                .position(|byte| matches!(byte, b',' | b']' | b'}'));
            end.unwrap_or(text.len())
        }
    }
}

fn container_len(text: &[u8]) -> usize {
    let mut depth = 0_usize;
    let mut at = 0_usize;
    while let Some(byte) = text.get(at) {
        at += 1;
        match byte {
            b'"' => at = string_end(text, at),
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth == 1 => break,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
    }
    at
}

/// Returns the most objects and arrays inside each other; 0 for a scalar.
pub(super) fn depth(text: &[u8]) -> usize {
    let mut depth = 0_usize;
    let mut depth_max = 0_usize;
    let mut at = 0_usize;
    while let Some(byte) = text.get(at) {
        at += 1;
        match byte {
            b'"' => at = string_end(text, at),
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth_max = depth_max.max(depth);
    }
    depth_max
}

/// Returns the offset after the string whose content begins at `at`.
#[inline]
fn string_end(text: &[u8], mut at: usize) -> usize {
    loop {
        at = plain_end(text, at);
        match text.get(at) {
            Some(b'"') => return at + 1,
            Some(_) => at += 2,
            None => return text.len(),
        }
    }
}

/// Returns the offset of the next quote, backslash or control character. Without one, it is not inside the text.
#[inline]
pub(super) fn plain_end(text: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::MAX / 255;
    // Sets the high bit of the first byte that is below `limit`, and of no earlier one.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES << 7);
    while let Some(bytes) = text.get(at..).and_then(<[u8]>::first_chunk::<8>) {
        let word = u64::from_le_bytes(*bytes);
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        let found = below(word, 0x20) | equal(b'"') | equal(b'\\');
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    while !matches!(text.get(at).copied(), None | Some(..0x20 | b'"' | b'\\')) {
        at += 1;
    }
    at
}

/// Appends an object or array. `write` appends the value of each child.
pub(super) fn join<'t>(
    [open, close]: [u8; 2],
    children: impl IntoIterator<Item = Child<'t>>,
    out: &mut Vec<u8>,
    mut write: impl FnMut(&'t [u8], &mut Vec<u8>),
) {
    out.push(open);
    for (index, (name, text)) in children.into_iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        if !name.is_empty() {
            out.extend_from_slice(name);
            out.push(b':');
        }
        write(text, out);
    }
    out.push(close);
}
