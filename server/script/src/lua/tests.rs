//! Misuse of the interface that its types allow is caught before it reaches Lua.

use super::{Error, Kept, Lua, Native, Outcome, Stack};
use crate::state::State;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

fn interpreter() -> Lua {
    let state = State::new("7.2.0", 1, 1 << 20, || false);
    Lua::new(Rc::new(state)).unwrap()
}

/// Returns the text that a function returns or raises.
fn text_from(lua: &mut Lua, function: &Kept) -> Vec<u8> {
    let read = |_: &Stack<'_>, outcome: Outcome<'_>| {
        let (Ok(value) | Err(value)) = outcome;
        Ok(value.as_string().unwrap().to_vec())
    };
    lua.call(None, function, |_| Ok(()), read).unwrap()
}

#[test]
fn a_stray_value_above_a_new_table_panics_and_is_popped() {
    let mut lua = interpreter();
    let misuse = || lua.enter(|stack| stack.push_table(0, 0, |_| stack.push(true)));
    catch_unwind(AssertUnwindSafe(misuse)).expect_err("a panic");
    assert_eq!(lua.enter(|stack| stack.top.get()), 0);
}

#[test]
fn a_native_cannot_raise_a_value_that_it_has_not_pushed() {
    static FORGETFUL: Native = Native("forgetful", |_| Err(Error::Pushed));
    let mut lua = interpreter();
    let function = lua.enter(|stack| stack.keep(&FORGETFUL)).unwrap();
    assert_eq!(text_from(&mut lua, &function), b"execution failure");
}

#[test]
fn only_a_table_takes_fields() {
    let mut lua = interpreter();
    let text = lua.enter(|stack| stack.keep("text")).unwrap();
    let set = lua.set_fields(&text, [("name", true)]);
    assert_eq!(set, Err(Error::new("table expected")));
}

#[test]
fn even_code_outside_the_sandbox_cannot_create_a_finalizer() {
    let mut lua = interpreter();
    let function = lua.enter(|stack| stack.compile(b"return type(newproxy)", c"=test"));
    assert_eq!(text_from(&mut lua, &function.unwrap()), b"nil");
}
