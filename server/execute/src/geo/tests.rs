//! Tests of geospatial indexes.

use super::area::{Shape, distance};
use super::position::Position;
use crate::testing::{next_random, run_cases};

#[test]
fn geospatial_indexes_answer_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../tests/cases/geo.txt"));
    assert!(commands > 100, "{commands} commands");
}

/// Returns a random number between `min` and `max`.
fn between(min: f64, max: f64, seed: &mut u64) -> f64 {
    min + (max - min) * (next_random(seed) >> 11) as f64 / (1u64 << 53) as f64
}

fn position(seed: &mut u64) -> Position {
    Position {
        longitude: between(-180.0, 180.0, seed),
        latitude: between(-85.0, 85.0, seed),
    }
}

#[test]
fn a_score_keeps_a_position_to_less_than_a_metre() {
    let mut seed = 5;
    for _ in 0..10_000 {
        let position = position(&mut seed);
        let kept = Position::of_score(position.score());
        assert!(distance(position, kept) < 1.0, "{position:?} as {kept:?}");
        assert_eq!(kept.score() as u64, position.score() as u64, "{position:?}");
    }
}

/// Redis misses points across the antimeridian and around the poles, so the test stays away from those.
#[test]
fn the_cells_of_a_search_cover_its_shape() {
    let mut seed = 7;
    for _ in 0..20_000 {
        let centre = Position {
            longitude: between(-90.0, 90.0, &mut seed),
            latitude: between(-60.0, 60.0, &mut seed),
        };
        let size = 10f64.powf(between(0.0, 6.0, &mut seed));
        let shape = if next_random(&mut seed).is_multiple_of(2) {
            Shape::Circle { radius: size }
        } else {
            Shape::Box {
                width: size,
                height: size / 3.0,
            }
        };
        // Close enough that most points are inside the shape.
        let reach = size / 150_000.0;
        let point = Position {
            longitude: centre.longitude + between(-reach, reach, &mut seed),
            latitude: (centre.latitude + between(-reach, reach, &mut seed)).clamp(-85.0, 85.0),
        };
        if shape.distance(centre, point).is_none() {
            continue;
        }
        let score = point.score();
        let is_covered = shape.cells(centre).iter().any(|cell| {
            let (min, max) = cell.scores();
            (min..max).contains(&score)
        });
        assert!(is_covered, "{point:?} in {shape:?} around {centre:?}");
    }
}
