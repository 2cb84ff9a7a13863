//! Groups of electors, on a model of their links and candidacies.

mod failures;
mod group;
mod restored;
