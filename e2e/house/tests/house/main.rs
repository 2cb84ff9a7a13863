//! Applies the house rules to the code and the manual.

mod manual;
mod rules;
