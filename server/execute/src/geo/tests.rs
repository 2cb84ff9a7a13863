//! Tests of geospatial indexes.

use super::area::{Shape, distance};
use super::polygon::Polygon;
use super::position::{Cell, LATITUDES, Position};
use crate::testing::{next_random, run_cases};

#[test]
fn geospatial_indexes_answer_as_redis_does() {
    let (commands, _) = run_cases(include_str!("../../tests/cases/geo.txt"));
    assert!(commands > 100, "{commands} commands");
}

#[test]
fn polygon_searches_answer_as_valkey_does() {
    let (commands, _) = run_cases(include_str!("../../tests/cases/geo_polygon.txt"));
    assert!(commands > 20, "{commands} commands");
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

#[test]
fn the_cells_of_a_polygon_hold_each_of_its_points_once() {
    let (mut seed, mut inside) = (11, 0);
    for _ in 0..20_000 {
        let (centre, reach) = (
            position(&mut seed),
            10f64.powf(between(-4.0, 2.6, &mut seed)),
        );
        // Large polygons touch the edges of the map.
        let mut near = |reach: f64| Position {
            longitude: (centre.longitude + between(-reach, reach, &mut seed)).clamp(-180.0, 180.0),
            latitude: (centre.latitude + between(-reach, reach, &mut seed))
                .clamp(LATITUDES.min, LATITUDES.max),
        };
        let polygon = Polygon([reach; 5].map(&mut near).into());
        let score = near(reach / 2.0).score();
        if polygon.contains(Position::of_score(score)) {
            let ranges = polygon.cells().into_iter().map(Cell::scores);
            let holders = ranges.filter(|&(min, max)| (min..max).contains(&score));
            assert_eq!(holders.count(), 1, "{score} in {polygon:?}");
            inside += 1;
        }
    }
    assert!(inside > 2000, "{inside} points");
}
