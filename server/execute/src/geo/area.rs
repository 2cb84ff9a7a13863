//! Distances, and the cells of the map that a search has to look at (`geohash_helper.c` in Redis).

use super::polygon::Polygon;
use super::position::{Cell, Position, STEP_MAX};

/// The earth's quadratic mean radius in metres.
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
/// Half of the circumference in the Web Mercator projection, in metres.
const MERCATOR_MAX_M: f64 = 20_037_726.37;

/// Shape of the search area around its centre. Sizes in metres.
#[derive(Debug, Clone)]
pub(crate) enum Shape {
    /// All points within a distance.
    Circle {
        /// Greatest distance from the centre.
        radius: f64,
    },
    /// All points between two meridians and two parallels.
    Box {
        /// From west to east.
        width: f64,
        /// From south to north.
        height: f64,
    },
    /// All points inside a polygon.
    Polygon(Polygon),
}

fn latitude_distance(one: f64, other: f64) -> f64 {
    EARTH_RADIUS_M * (other.to_radians() - one.to_radians()).abs()
}

/// The distance of two points in metres, by the haversine formula.
pub(crate) fn distance(one: Position, other: Position) -> f64 {
    let across = ((other.longitude.to_radians() - one.longitude.to_radians()) / 2.0).sin();
    if across == 0.0 {
        return latitude_distance(one.latitude, other.latitude);
    }
    let (south, north) = (one.latitude.to_radians(), other.latitude.to_radians());
    let along = ((north - south) / 2.0).sin();
    let chord = along * along + south.cos() * north.cos() * across * across;
    2.0 * EARTH_RADIUS_M * chord.sqrt().asin()
}

impl Shape {
    /// Returns the distance of a point from the centre, if the point is inside the shape.
    pub(crate) fn distance(&self, centre: Position, point: Position) -> Option<f64> {
        let distance = || distance(centre, point);
        match *self {
            Self::Circle { radius } => Some(distance()).filter(|distance| *distance <= radius),
            Self::Box { width, height } => {
                let level = Position {
                    longitude: centre.longitude,
                    latitude: point.latitude,
                };
                let is_inside = latitude_distance(point.latitude, centre.latitude) <= height / 2.0
                    && self::distance(point, level) <= width / 2.0;
                is_inside.then(distance)
            }
            Self::Polygon(ref polygon) => polygon.contains(point).then(distance),
        }
    }

    /// Returns the cells that cover the shape. For a circle or a box, these are the cell of the centre and the
    /// neighbours that are needed.
    pub(crate) fn cells(&self, centre: Position) -> Vec<Cell> {
        // Half of the width, half of the height, and the distance of the farthest point from the centre.
        let (width, height, radius) = match *self {
            Self::Circle { radius } => (radius, radius, radius),
            Self::Box { width, height } => {
                let (width, height) = (width / 2.0, height / 2.0);
                (width, height, (width * width + height * height).sqrt())
            }
            Self::Polygon(ref polygon) => return polygon.cells(),
        };
        let angle = |metres: f64| (metres / EARTH_RADIUS_M).to_degrees();
        let up = angle(height);
        // Meridians are closest together on the side that faces the pole.
        let side = if centre.latitude < 0.0 {
            centre.latitude - up
        } else {
            centre.latitude + up
        };
        let aside = angle(width) / side.to_radians().cos();
        let (west, east) = (centre.longitude - aside, centre.longitude + aside);
        let (south, north) = (centre.latitude - up, centre.latitude + up);
        let mut step = step_for(radius, centre.latitude);
        let reach = |step| {
            let cell = Cell::at(centre, step);
            let longitudes = |east| cell.neighbour(east, 0).area().0;
            let latitudes = |north| cell.neighbour(0, north).area().1;
            latitudes(1).max >= north
                && latitudes(-1).min <= south
                && longitudes(1).max >= east
                && longitudes(-1).min <= west
        };
        if step > 1 && !reach(step) {
            step -= 1;
        }
        let cell = Cell::at(centre, step);
        let (longitudes, latitudes) = cell.area();
        let is_needed = |(to_east, to_north): &(i64, i64)| {
            step < 2
                || !(*to_north < 0 && latitudes.min < south
                    || *to_north > 0 && latitudes.max > north
                    || *to_east < 0 && longitudes.min < west
                    || *to_east > 0 && longitudes.max > east)
        };
        let mut cells = Vec::with_capacity(AROUND.len());
        for (to_east, to_north) in AROUND.into_iter().filter(is_needed) {
            // On a coarse grid, the same cell can be the neighbour on both sides.
            let cell = cell.neighbour(to_east, to_north);
            if !cells.contains(&cell) {
                cells.push(cell);
            }
        }
        cells
    }
}

/// Offsets (east, north) of a cell and its neighbours, in the order of Redis. The result of `COUNT ANY` depends on this
/// order.
const AROUND: [(i64, i64); 9] = [
    (0, 0),
    (0, 1),
    (0, -1),
    (1, 0),
    (-1, 0),
    (1, 1),
    (-1, 1),
    (1, -1),
    (-1, -1),
];

/// Returns the precision, in bits for each coordinate, at which a cell and its neighbours cover a radius.
fn step_for(radius_m: f64, latitude: f64) -> u32 {
    if radius_m == 0.0 {
        return STEP_MAX;
    }
    let (mut radius_m, mut step) = (radius_m, 1i32);
    while radius_m < MERCATOR_MAX_M {
        radius_m *= 2.0;
        step += 1;
    }
    step -= 2;
    // Cells are narrower towards the poles.
    step -= i32::from(latitude.abs() > 66.0) + i32::from(latitude.abs() > 80.0);
    step.clamp(1, STEP_MAX as i32) as u32
}
