//! Tests of scores, and of the cells that a search reads.

use super::area::{Shape, distance};
use super::polygon::Polygon;
use super::position::{Cell, LATITUDES, Position};
use fastrand::Rng;

/// Returns a random number between `min` and `max`.
fn between(min: f64, max: f64, random: &mut Rng) -> f64 {
    min + (max - min) * random.f64()
}

fn position(random: &mut Rng) -> Position {
    Position {
        longitude: between(-180.0, 180.0, random),
        latitude: between(-85.0, 85.0, random),
    }
}

#[test]
fn a_score_keeps_a_position_to_less_than_a_metre() {
    let mut random = Rng::with_seed(5);
    for _ in 0..10_000 {
        let position = position(&mut random);
        let kept = Position::of_score(position.score());
        assert!(distance(position, kept) < 1.0, "{position:?} as {kept:?}");
        assert_eq!(kept.score() as u64, position.score() as u64, "{position:?}");
    }
}

/// Redis misses points across the antimeridian and around the poles, so the test stays away from those.
#[test]
fn the_cells_of_a_search_cover_its_shape() {
    let mut random = Rng::with_seed(7);
    for _ in 0..20_000 {
        let centre = Position {
            longitude: between(-90.0, 90.0, &mut random),
            latitude: between(-60.0, 60.0, &mut random),
        };
        let size = 10f64.powf(between(0.0, 6.0, &mut random));
        let shape = if random.bool() {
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
            longitude: centre.longitude + between(-reach, reach, &mut random),
            latitude: (centre.latitude + between(-reach, reach, &mut random)).clamp(-85.0, 85.0),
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
    let mut random = Rng::with_seed(11);
    let mut inside = 0;
    for _ in 0..20_000 {
        let (centre, reach) = (
            position(&mut random),
            10f64.powf(between(-4.0, 2.6, &mut random)),
        );
        // Large polygons touch the edges of the map.
        let mut near = |reach: f64| Position {
            longitude: (centre.longitude + between(-reach, reach, &mut random))
                .clamp(-180.0, 180.0),
            latitude: (centre.latitude + between(-reach, reach, &mut random))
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
