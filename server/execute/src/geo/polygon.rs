//! The area of a search with `BYPOLYGON`, an option of Valkey.

use super::position::{Cell, Position};

/// Three or more vertices. The edges are straight in longitude and latitude, so none crosses the antimeridian.
#[derive(Debug, Clone)]
pub(crate) struct Polygon(pub(crate) Vec<Position>);

impl Polygon {
    /// Returns the point from which distances are measured: the mean of the vertices in space, seen from the centre of
    /// the earth.
    pub(crate) fn centre(&self) -> Position {
        let (mut x, mut y, mut z) = (0.0, 0.0, 0.0);
        for vertex in &self.0 {
            let (longitude, latitude) =
                (vertex.longitude.to_radians(), vertex.latitude.to_radians());
            x += latitude.cos() * longitude.cos();
            y += latitude.cos() * longitude.sin();
            z += latitude.sin();
        }
        Position {
            longitude: f64::atan2(y, x).to_degrees(),
            latitude: f64::atan2(z, f64::hypot(x, y)).to_degrees(),
        }
    }

    /// Returns whether a line from the point to the east crosses an odd number of edges.
    pub(crate) fn contains(&self, point: Position) -> bool {
        let is_crossed = |(from, to): &(&Position, &Position)| {
            if (from.latitude > point.latitude) == (to.latitude > point.latitude) {
                return false;
            }
            let share = (point.latitude - from.latitude) / (to.latitude - from.latitude);
            point.longitude < from.longitude + share * (to.longitude - from.longitude)
        };
        let edges = self.0.iter().zip(self.0.iter().cycle().skip(1));
        edges.filter(is_crossed).count() % 2 == 1
    }

    /// Returns the cells that cover the polygon.
    pub(crate) fn cells(&self) -> Vec<Cell> {
        let corner = |pick: fn(f64, f64) -> f64| {
            self.0.iter().fold(self.0[0], |corner, vertex| Position {
                longitude: pick(corner.longitude, vertex.longitude),
                latitude: pick(corner.latitude, vertex.latitude),
            })
        };
        Cell::covering(corner(f64::min), corner(f64::max))
    }
}
