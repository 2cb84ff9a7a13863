//! The search for state in a library of functions. If it finds none, a second call must see what the first one saw.
//!
//! An input is an expression in prefix notation, with a letter for each of the [`FORMS`]: `hc` is `change(flat)`.

use super::lua::call_twice;

/// Longest input. Lua allows 200 levels of syntax, and a form takes several.
const LETTERS_MAX: usize = 16;

/// The expressions for `a` to `z`, in which each `@` is an operand. None raises an error.
const FORMS: [&str; 26] = [
    "1",
    "count",
    "flat",
    "flat.n",
    "nested.inner",
    "module.get()",
    "module:touch()",
    "change(@)",
    "flat[@]",
    "flat[change(@)]",
    "(@ and @)",
    "(@ or @)",
    "({@})[1]",
    "(select(1, @))",
    "trap()[@]",
    "flat[trap()[@]]",
    "(function(a) return change(a) end)(@)",
    "(function() local a = flat return a[@] end)()",
    "(function() local a = flat a = a[change(a)] return a end)()",
    "(function() local a = flat local b = a a = a.n return b end)()",
    "(function() local b = trap() local a = flat local c = b[a] a = a.n return c end)()",
    "(function() local a = flat local b = a.n return a end)()",
    "(function() count = count + 1 return @ end)()",
    "(function() flat.n = flat.n + 1 return @ end)()",
    "module.change(@)",
    "(@ == @)",
];

const PRELUDE: &str = "#!lua name=fuzz
local count, flat = 0, {n = 0}
local nested = {inner = flat}
local function change(t) if type(t) == 'table' then t.n = t.n + 1 end return t end
local function trap() return setmetatable({}, {__index = function(_, key) return change(key) end}) end
local module = {n = 0, change = change, touch = change, get = function() return flat.n end}
redis.register_function('f', function() local _ = ";

/// Appends the next expression. A missing operand is nil. Returns `None` for an unknown letter.
fn write_expression(letters: &mut &[u8], source: &mut String) -> Option<()> {
    let Some(letter) = letters.split_off_first() else {
        source.push_str("nil");
        return Some(());
    };
    let form = FORMS.get(usize::from(letter.checked_sub(b'a')?))?;
    for character in form.chars() {
        match character {
            '@' => write_expression(letters, source)?,
            _ => source.push(character),
        }
    }
    Some(())
}

pub(super) fn check(mut input: &[u8]) -> bool {
    let mut source = PRELUDE.to_owned();
    if input.len() > LETTERS_MAX || write_expression(&mut input, &mut source).is_none() {
        return false;
    }
    source.push_str(" return count + flat.n + module.n end)");
    if let Some(replies) = call_twice(&source) {
        assert_eq!(replies, [b":0\r\n"; 2], "{source}");
    }
    true
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    ["hc", "jkdf", "pe", "yt", "zwaxb"].map(Vec::from).into()
}
