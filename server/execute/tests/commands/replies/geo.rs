//! Tests of geospatial indexes.

use crate::site::run_cases;

#[test]
fn geospatial_indexes_answer_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../cases/geo.txt"));
    assert!(commands > 100, "{commands} commands");
}

#[test]
fn polygon_searches_answer_as_valkey_does() {
    let (commands, _) = run_cases(include_str!("../../cases/geo_polygon.txt"));
    assert!(commands > 20, "{commands} commands");
}
