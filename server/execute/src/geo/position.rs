//! Encodes positions as 52-bit scores in the format of Redis' `geohash.c`. The 26 bits of latitude and longitude are
//! interleaved, so that similar scores are close on the map.

/// A range of degrees.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Degrees {
    pub(crate) min: f64,
    pub(crate) max: f64,
}

/// Longitudes that can be indexed.
pub(crate) const LONGITUDES: Degrees = Degrees {
    min: -180.0,
    max: 180.0,
};
/// Latitudes that can be indexed: those of the Web Mercator projection (EPSG:3857).
pub(crate) const LATITUDES: Degrees = Degrees {
    min: -85.051_128_78,
    max: 85.051_128_78,
};
/// Bits of each coordinate in a score.
pub(crate) const STEP_MAX: u32 = 26;

impl Degrees {
    pub(crate) fn contains(self, degrees: f64) -> bool {
        (self.min..=self.max).contains(&degrees)
    }

    /// Returns the index of the part that contains a coordinate when the range is divided into 2^step parts.
    fn part(self, degrees: f64, step: u32) -> u64 {
        let share = (degrees - self.min) / (self.max - self.min);
        (share * (1u64 << step) as f64) as u64
    }

    /// Returns the range of the part with this index.
    fn of_part(self, part: u64, step: u32) -> Self {
        let degrees =
            |part: u64| self.min + (part as f64 / (1u64 << step) as f64) * (self.max - self.min);
        Self {
            min: degrees(part),
            max: degrees(part + 1),
        }
    }

    fn middle(self) -> f64 {
        f64::midpoint(self.min, self.max)
    }
}

/// A point on the map, in degrees.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Position {
    pub(crate) longitude: f64,
    pub(crate) latitude: f64,
}

impl Position {
    /// Decodes a score to the centre of its cell.
    pub(crate) fn of_score(score: f64) -> Self {
        // An invalid position is shown as in Redis: a negative score by its two's complement, one of 2^64 or more as
        // 0.
        let bits = if score < 0.0 {
            score as i64 as u64
        } else if score < u64::MAX as f64 {
            score as u64
        } else {
            0
        };
        let cell = Cell {
            bits,
            step: STEP_MAX,
        };
        let (longitudes, latitudes) = cell.area();
        Self {
            longitude: longitudes.middle().clamp(LONGITUDES.min, LONGITUDES.max),
            latitude: latitudes.middle().clamp(LATITUDES.min, LATITUDES.max),
        }
    }

    /// Encodes the position, which must be within the indexable ranges.
    pub(crate) fn score(self) -> f64 {
        Cell::at(self, STEP_MAX).bits as f64
    }

    /// Returns the standard geohash of 11 characters. Its latitudes extend to the poles. The last character is always
    /// 0, because the 52 bits are used up.
    pub(crate) fn geohash(self) -> [u8; 11] {
        const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let all = Degrees {
            min: -90.0,
            max: 90.0,
        };
        let latitude = all.part(self.latitude, STEP_MAX);
        let longitude = LONGITUDES.part(self.longitude, STEP_MAX);
        let bits = spread(latitude) | spread(longitude) << 1;
        std::array::from_fn(|at| {
            let shift = 52u32.checked_sub((at as u32 + 1) * 5);
            ALPHABET[shift.map_or(0, |shift| (bits >> shift) as usize % 32)]
        })
    }
}

/// A cell of the map when both ranges are cut into 2^step parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cell {
    bits: u64,
    step: u32,
}

impl Cell {
    /// The cell of a position.
    pub(crate) fn at(position: Position, step: u32) -> Self {
        let latitude = LATITUDES.part(position.latitude, step);
        let longitude = LONGITUDES.part(position.longitude, step);
        Self {
            bits: spread(latitude) | spread(longitude) << 1,
            step,
        }
    }

    /// Returns the smallest cells, four at most, that cover the area between two corners.
    pub(crate) fn covering(south_west: Position, north_east: Position) -> Vec<Self> {
        let (west, east) = (south_west.longitude, north_east.longitude);
        let (south, north) = (south_west.latitude, north_east.latitude);
        let fits = |&step: &u32| {
            LONGITUDES.part(east, step) - LONGITUDES.part(west, step) <= 1
                && LATITUDES.part(north, step) - LATITUDES.part(south, step) <= 1
        };
        let step = (1..=STEP_MAX).rev().find(fits).unwrap_or(0);
        let corners = [(west, south), (west, north), (east, south), (east, north)];
        let cell = |(longitude, latitude)| {
            Self::at(
                Position {
                    longitude,
                    latitude,
                },
                step,
            )
        };
        let mut cells = Vec::from(corners.map(cell));
        cells.sort_by_key(|cell| cell.bits);
        cells.dedup();
        cells
    }

    /// The longitudes and latitudes that it covers.
    pub(crate) fn area(self) -> (Degrees, Degrees) {
        let (latitude, longitude) = (gather(self.bits), gather(self.bits >> 1));
        (
            LONGITUDES.of_part(longitude, self.step),
            LATITUDES.of_part(latitude, self.step),
        )
    }

    /// Returns the cell at this offset to the east and north, wrapping around at the edges.
    pub(crate) fn neighbour(self, east: i64, north: i64) -> Self {
        let moved = |part: u64, by: i64| part.wrapping_add_signed(by) & ((1 << self.step) - 1);
        let latitude = moved(gather(self.bits), north);
        let longitude = moved(gather(self.bits >> 1), east);
        Self {
            bits: spread(latitude) | spread(longitude) << 1,
            step: self.step,
        }
    }

    /// Returns the half-open range of scores in this cell.
    pub(crate) fn scores(self) -> (f64, f64) {
        let shift = 2 * (STEP_MAX - self.step);
        (
            (self.bits << shift) as f64,
            ((self.bits + 1) << shift) as f64,
        )
    }
}

const MASKS: [u64; 6] = [
    0x5555_5555_5555_5555,
    0x3333_3333_3333_3333,
    0x0f0f_0f0f_0f0f_0f0f,
    0x00ff_00ff_00ff_00ff,
    0x0000_ffff_0000_ffff,
    0x0000_0000_ffff_ffff,
];

/// Moves each of the lower 32 bits from position i to position 2i
/// (<https://graphics.stanford.edu/~seander/bithacks.html#InterleaveBMN>).
fn spread(bits: u64) -> u64 {
    let steps = (0..5).rev();
    steps.fold(bits & MASKS[5], |bits, at| {
        (bits | bits << (1 << at)) & MASKS[at]
    })
}

/// Reverses [`spread`], ignoring the odd bits.
fn gather(bits: u64) -> u64 {
    (0..5).fold(bits & MASKS[0], |bits, at| {
        (bits | bits >> (1 << at)) & MASKS[at + 1]
    })
}
