//! The rewriting of tail calls in compiled scripts. A program runs once as a script, and once through `loadstring`,
//! which rewrites nothing. Both runs must compute the same values, and only the first may know the line of its error.
//!
//! Arbitrary source code could tell the runs apart by addresses or by the clock. So an input is a list of expressions
//! in prefix notation, with a letter for each of the [`FORMS`]: `kcd` is `t.note(1.5, 'text')`.

use super::lua::{forget_scripts, run};
use tandem_script::Script;

/// Longest input.
const LETTERS_MAX: usize = 200;
/// Deepest nesting of forms. Lua allows 200 levels of syntax, and a form takes several.
const DEPTH_MAX: usize = 10;

/// The expressions for `a` to `z`, in which each `@` is an operand. None raises an error or yields an address.
const FORMS: [&str; 26] = [
    "nil",
    "(t.one == true)",
    "1.5",
    "'text'",
    "''",
    "...",
    "t.one",
    "t.none()",
    "count_down(3)",
    "(@)",
    "t.note(@, @)",
    "(@ and @ or @)",
    "unpack({@, @})",
    "(function(...) return note(@) end)(...)",
    "(function(...) return t.note(@, @) end)(...)",
    "(function(...) return t:method(@) end)(1, nil)",
    "(function(...) return t.inner['note'](...) end)(@)",
    "(function(...) return t.callable(@) end)()",
    "(function(...) return t.choose()(@) end)()",
    "(function(...) return (t.missing or note)(@) end)()",
    "(function(...) return (note or t.missing)(@) end)()",
    "(function(...) return math.max(0, select('#', @)) end)()",
    "(function(a, ...) local function get() return a end return t.apply(get, @) end)(@)",
    "(function(...) for i = 1, 2 do if i == 2 then return t.escape(function() return i end) end end end)(@)()",
    "coroutine.wrap(function(...) return coroutine.yield(...) end)(@)",
    "(pcall(function(...) return t.missing(...) end, @))",
];

/// The letter for a table constructor whose last block has a number that looks like a tail call. An input may have one.
const LONG_TABLE: u8 = b'L';
const LONG_TABLE_ELEMENTS: usize = 541 * 50;

/// The functions that the forms call. `note` adds its arguments to the trace, and returns them.
const PRELUDE: &str = "
local trace = {}
local function note(...)
  for i = 1, select('#', ...) do trace[#trace + 1] = tostring((select(i, ...))) end
  trace[#trace + 1] = ';'
  return ...
end
local function count_down(n) if n == 0 then return n end return count_down(n - 1) end
local t = {one = 1, note = note, inner = {note = note}}
function t.none() end
function t:method(...) return note(self.one, ...) end
function t.choose() return note end
function t.apply(get, ...) return note(get(), ...) end
function t.escape(get) return get end
function t.size(list) local n = 0 for _ in pairs(list) do n = n + 1 end return n end
function t.raise(text) error(text, 2) end
t.callable = setmetatable({}, {__call = function(_, ...) return t.note(...) end})
";

/// Returns the trace as the message of an error, which begins with this line unless the call is a tail call.
const LAST_LINE: &str =
    "return select(2, pcall(function() return t.raise(table.concat(trace, ' ')) end))";

/// Appends the next expression. An operand that is missing or too deep is nil. Returns `None` for an unknown letter.
fn write_expression(letters: &mut &[u8], depth: usize, source: &mut String) -> Option<()> {
    if letters.is_empty() || depth == DEPTH_MAX {
        source.push_str("nil");
        return Some(());
    }
    let letter = *letters.split_off_first()?;
    if letter == LONG_TABLE && !letters.contains(&LONG_TABLE) {
        source.push_str("(function() return t.size({");
        source.push_str(&"t.one,".repeat(LONG_TABLE_ELEMENTS));
        source.push_str("}) end)()");
        return Some(());
    }
    let form = FORMS.get(usize::from(letter.checked_sub(b'a')?))?;
    for character in form.chars() {
        match character {
            '@' => write_expression(letters, depth + 1, source)?,
            _ => source.push(character),
        }
    }
    Some(())
}

fn program(mut letters: &[u8]) -> Option<String> {
    if letters.len() > LETTERS_MAX {
        return None;
    }
    let mut source = PRELUDE.to_owned();
    while !letters.is_empty() {
        source.push_str("note(");
        write_expression(&mut letters, 0, &mut source)?;
        source.push_str(")\n");
    }
    source.push_str(LAST_LINE);
    Some(source)
}

fn evaluate(body: &str, argument: &str) -> String {
    let script = Script::parse(body.as_bytes()).unwrap();
    let result = run(&script, argument.as_bytes());
    result.as_str().unwrap().to_owned()
}

pub(super) fn check(input: &[u8]) -> bool {
    let Some(source) = program(input) else {
        return false;
    };
    let original = evaluate("return assert(loadstring(ARGV[1]))()", &source);
    let rewritten = evaluate(&source, "");
    forget_scripts();
    let line = source.lines().count();
    let expected = format!("user_script:{line}: {original}");
    assert_eq!(rewritten, expected, "{}", input.escape_ascii());
    true
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "abcdefghi",
        "jkcdlacdmcg",
        "ncocdpfqdrc",
        "sctdukcdvh",
        "wcdxaykcdzc",
    ];
    seeds.map(Vec::from).into()
}
