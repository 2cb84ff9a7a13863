//! Reads the values on the stack, and builds tables.

use super::error::{Error, Result, check_size};
use super::stack::{Push, Stack};
use mlua_sys as ffi;
use std::ffi::{CStr, c_int};

/// Sizes of an empty table, of an element of its array, and of any other field.
const TABLE_BYTES: usize = 64;
const ELEMENT_BYTES: usize = 16;
const FIELD_BYTES: usize = 40;

/// A value on the stack.
#[derive(Clone, Copy)]
pub(crate) enum Value<'s> {
    Nil,
    /// `cjson.null`, the only user data.
    Null,
    Boolean(bool),
    Number(f64),
    String(&'s [u8]),
    Table(Table<'s>),
    Function(Slot<'s>),
    Coroutine(Slot<'s>),
}

/// The place of a value on the stack.
#[derive(Clone, Copy)]
pub(crate) struct Slot<'s> {
    stack: &'s Stack<'s>,
    index: c_int,
}

/// A table on the stack, which can only be read. Its metatable is ignored.
#[derive(Clone, Copy)]
pub(crate) struct Table<'s>(Slot<'s>);

/// A table that is being filled. Nothing else refers to it, so it cannot be traversed meanwhile.
pub(crate) struct NewTable<'s> {
    slot: Slot<'s>,
    count: usize,
    capacity: usize,
}

/// A Rust value that becomes a table.
pub(crate) trait Contents {
    /// Returns the number of array elements for which the table should have room.
    fn elements(&self) -> usize {
        0
    }

    fn fill(self, table: &mut NewTable<'_>) -> Result;
}

// SAFETY: `push_table` asserts that it leaves only the table.
unsafe impl<T: Contents> Push for T {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        let elements = self.elements();
        stack.push_table(elements, 0, |table| self.fill(table))
    }
}

impl<'s> Value<'s> {
    /// Returns the name of the type in Lua.
    pub(crate) fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Null => "userdata",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Function(_) => "function",
            Self::Coroutine(_) => "thread",
        }
    }

    pub(crate) fn is_nil(self) -> bool {
        matches!(self, Self::Nil)
    }

    pub(crate) fn as_string(self) -> Option<&'s [u8]> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn as_table(self) -> Option<Table<'s>> {
        match self {
            Self::Table(table) => Some(table),
            _ => None,
        }
    }

    /// Like [`Self::as_table`], but fails for any other value.
    pub(crate) fn to_table(self) -> Result<Table<'s>> {
        self.as_table().ok_or_else(|| Error::new("table expected"))
    }

    /// Returns a number that is an integer. -0 is none.
    pub(crate) fn as_integer(self) -> Option<i64> {
        let Self::Number(number) = self else {
            return None;
        };
        let integer = crate::number::truncate(number);
        ((integer as f64).to_bits() == number.to_bits()).then_some(integer)
    }
}

// SAFETY: each arm pushes one value.
unsafe impl Push for Value<'_> {
    fn push_onto(self, stack: &Stack<'_>) -> Result {
        match self {
            Self::Boolean(value) => return stack.push(value),
            Self::Number(number) => return stack.push(number),
            Self::String(text) => return stack.push(text),
            Self::Nil => {
                // SAFETY: the slot is claimed.
                unsafe { ffi::lua_pushnil(stack.claim_slot()?) };
            }
            Self::Null => {
                // SAFETY: the slot is claimed.
                unsafe { ffi::lua_pushlightuserdata(stack.claim_slot()?, std::ptr::null_mut()) };
            }
            Self::Table(Table(slot)) | Self::Function(slot) | Self::Coroutine(slot) => {
                assert!(std::ptr::addr_eq(slot.stack, stack), "another stack");
                // SAFETY: the slot is claimed, and the copied one is lent.
                unsafe { ffi::lua_pushvalue(stack.claim_slot()?, slot.index) };
            }
        }
        Ok(())
    }
}

impl Stack<'_> {
    /// Returns the value in a slot.
    ///
    /// # Safety
    /// The slot must exist and keep its value while the result is in use.
    #[inline]
    pub(super) unsafe fn value(&self, index: c_int) -> Value<'_> {
        let slot = Slot { stack: self, index };
        // SAFETY: each conversion is for the type of the value.
        unsafe {
            match ffi::lua_type(self.thread, index) {
                ffi::LUA_TSTRING => Value::String(self.text(index)),
                ffi::LUA_TNUMBER => Value::Number(ffi::lua_tonumber(self.thread, index)),
                ffi::LUA_TBOOLEAN => Value::Boolean(ffi::lua_toboolean(self.thread, index) != 0),
                ffi::LUA_TTABLE => Value::Table(Table(slot)),
                ffi::LUA_TFUNCTION => Value::Function(slot),
                ffi::LUA_TTHREAD => Value::Coroutine(slot),
                ffi::LUA_TNIL => Value::Nil,
                _ => Value::Null,
            }
        }
    }

    /// Returns the string in a slot. A number there becomes a string.
    ///
    /// # Safety
    /// As for [`Self::value`]. The value must be a string or a number.
    #[inline]
    pub(super) unsafe fn text(&self, index: c_int) -> &[u8] {
        let mut length = 0;
        // SAFETY: a string does not move, and lives while it is on the stack.
        unsafe {
            let start = ffi::lua_tolstring(self.thread, index, &raw mut length);
            std::slice::from_raw_parts(start.cast(), length)
        }
    }

    /// Pushes a table with room for `elements` in its array and `fields` others, and lets `fill` add to it.
    pub(crate) fn push_table(
        &self,
        elements: usize,
        fields: usize,
        fill: impl FnOnce(&mut NewTable<'_>) -> Result,
    ) -> Result {
        // Lua rounds the number of fields up to a power of two.
        let bytes = (elements.saturating_mul(ELEMENT_BYTES))
            .saturating_add(fields.saturating_mul(2 * FIELD_BYTES));
        check_size(bytes.saturating_add(TABLE_BYTES), self.bytes_left())?;
        // SAFETY: the slot is claimed, and the sizes are below the limit.
        unsafe { ffi::lua_createtable(self.claim_slot()?, elements as c_int, fields as c_int) };
        let index = self.top.get();
        fill(&mut NewTable {
            slot: Slot { stack: self, index },
            count: 0,
            capacity: elements + fields,
        })?;
        assert_eq!(self.top.get(), index, "only the table");
        Ok(())
    }
}

impl Table<'_> {
    /// Returns the result of Lua's `#`.
    pub(crate) fn len(self) -> usize {
        // SAFETY: the slot holds a table.
        unsafe { ffi::lua_objlen(self.0.stack.thread, self.0.index) }
    }

    /// Lends the value of a key.
    #[inline]
    pub(crate) fn get<T>(
        self,
        key: impl Push,
        read: impl FnOnce(Value<'_>) -> Result<T>,
    ) -> Result<T> {
        let Slot { stack, index } = self.0;
        stack.scope(|| {
            stack.push(key)?;
            // SAFETY: the value replaces the key, and is popped after `read`.
            read(unsafe {
                ffi::lua_rawget_(stack.thread, index);
                stack.value(stack.top.get())
            })
        })
    }

    /// Lends the metatable, if there is one.
    #[inline]
    pub(crate) fn metatable<T>(
        self,
        read: impl FnOnce(Table<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        let Slot { stack, index } = self.0;
        stack.scope(|| {
            // SAFETY: the slot is claimed. If it is not filled, the scope ends at once.
            if unsafe { ffi::lua_getmetatable(stack.claim_slot()?, index) } == 0 {
                return Ok(None);
            }
            let index = stack.top.get();
            read(Table(Slot { stack, index })).map(Some)
        })
    }

    /// Lends each key with its value.
    pub(crate) fn each(self, mut read: impl FnMut(Value<'_>, Value<'_>) -> Result) -> Result {
        let Slot { stack, index } = self.0;
        stack.scope(|| {
            stack.push(Value::Nil)?;
            let key = stack.top.get();
            // SAFETY: the previous key is on top, and a slot is claimed for the value. Both stay during `read`.
            // Lua finds that key again: `read` cannot change the table, and the collector does not move its entries.
            unsafe {
                while ffi::lua_next(stack.claim_slot()?, index) != 0 {
                    read(stack.value(key), stack.value(key + 1))?;
                    stack.truncate(key);
                }
            }
            Ok(())
        })
    }

    /// Returns the number of keys, and the highest one if all are positive integers.
    pub(crate) fn survey(self) -> Result<(i64, Option<i64>)> {
        let mut count = 0;
        let mut last = Some(0);
        self.each(|key, _| {
            let index = key.as_integer().filter(|index| *index > 0);
            last = last.zip(index).map(|(last, index)| index.max(last));
            count += 1;
            Ok(())
        })?;
        Ok((count, last))
    }
}

impl NewTable<'_> {
    /// Adds the value that `push` pushes to the array.
    #[inline]
    pub(crate) fn append(&mut self, push: impl FnOnce() -> Result) -> Result {
        self.count_entry(ELEMENT_BYTES)?;
        let Slot { stack, index } = self.slot;
        let top = stack.top.get();
        push()?;
        assert_eq!(stack.top.get(), top + 1, "one value");
        // SAFETY: the slot was pushed here, so it is not lent. The memory limit bounds the count.
        unsafe { ffi::lua_rawseti_(stack.thread, index, self.count as c_int) };
        stack.top.set(top);
        Ok(())
    }

    /// Adds a value to the array.
    #[inline]
    pub(crate) fn push(&mut self, value: impl Push) -> Result {
        let stack = self.slot.stack;
        self.append(|| stack.push(value))
    }

    /// Adds the key and the value that `push_pair` pushes.
    pub(crate) fn insert(&mut self, push_pair: impl FnOnce() -> Result) -> Result {
        self.count_entry(FIELD_BYTES)?;
        let Slot { stack, index } = self.slot;
        let top = stack.top.get();
        push_pair()?;
        assert_eq!(stack.top.get(), top + 2, "a key and a value");
        // SAFETY: the key is not used after this statement.
        match unsafe { stack.value(top + 1) } {
            Value::Nil => return Err(Error::new("table index is nil")),
            Value::Number(key) if key.is_nan() => return Err(Error::new("table index is NaN")),
            _ => {}
        }
        // SAFETY: the key is valid. Both slots were pushed here, so they are not lent.
        unsafe { ffi::lua_rawset(stack.thread, index) };
        stack.top.set(top);
        Ok(())
    }

    pub(crate) fn set(&mut self, key: impl Push, value: impl Push) -> Result {
        let stack = self.slot.stack;
        self.insert(|| {
            stack.push(key)?;
            stack.push(value)
        })
    }

    /// Sets the metatable that was given to [`Stack::name_metatable`].
    pub(crate) fn set_metatable(&mut self, name: &CStr) -> Result {
        let Slot { stack, index } = self.slot;
        stack.scope(|| {
            // SAFETY: the slot is claimed, and the registry has no metatable. Its named values are tables.
            unsafe {
                ffi::lua_getfield_(stack.claim_slot()?, ffi::LUA_REGISTRYINDEX, name.as_ptr());
                ffi::lua_setmetatable(stack.thread, index);
            }
            Ok(())
        })
    }

    /// Counts a new entry. Fails if the table would double, and the memory for that is not left.
    fn count_entry(&mut self, bytes: usize) -> Result {
        if self.count >= self.capacity {
            self.capacity = (self.count + 1).next_power_of_two();
            check_size(self.capacity * bytes, self.slot.stack.bytes_left())?;
        }
        self.count += 1;
        Ok(())
    }
}
