//! GEOSEARCH, GEOSEARCHSTORE, and GEORADIUS in its four forms (`georadiusGeneric` in Redis' `geo.c`).

use super::area::Shape;
use super::polygon::Polygon;
use super::position::Position;
use super::{answer_distance, answer_position, parse_position, parse_unit, position_of};
use crate::argument::{float, integer, is};
use crate::refusal::{Done, Refusal};
use crate::zset::bounds::Scores;
use crate::zset::{is_zset, store};
use tandem_merge::{Draft, score};
use tandem_proto::{CommandId, Reply};

/// The order of the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    Ascending,
    Descending,
}

/// Arguments of a search.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "five independent options")]
struct SearchRequest<'a> {
    id: CommandId,
    source: &'a [u8],
    centre: Option<Position>,
    shape: Option<Shape>,
    /// Length in metres of the unit of distances.
    unit: f64,
    with_distance: bool,
    with_score: bool,
    with_position: bool,
    order: Option<Order>,
    /// 0 stands for no limit.
    count: usize,
    /// ANY: the first matches suffice, even if they are not the nearest.
    any: bool,
    /// Key in which the results are stored.
    target: Option<&'a [u8]>,
    /// Whether the stored scores are distances instead of positions.
    stores_distance: bool,
}

/// Parses `value [value ...] unit`. Returns the values in metres, and the length of the unit.
fn lengths<const N: usize>(
    args: [&[u8]; N],
    unit: &[u8],
    names: [&'static str; N],
    negative: &'static str,
) -> Result<([f64; N], f64), Refusal> {
    let mut values = [0.0; N];
    for (at, value) in values.iter_mut().enumerate() {
        *value = float(args[at]).map_err(|_| Refusal::Message(names[at]))?;
    }
    if values.iter().any(|value| *value < 0.0) {
        return Err(Refusal::Message(negative));
    }
    let unit = parse_unit(unit)?;
    Ok((values.map(|value| value * unit), unit))
}

/// Parses `count longitude latitude [longitude latitude ...]`. Returns the polygon and the remaining arguments.
fn parse_polygon<'r, 'a>(
    count: &[u8],
    rest: &'r [&'a [u8]],
) -> Result<(Polygon, &'r [&'a [u8]]), Refusal> {
    let count = integer(count)
        .ok()
        .and_then(|count| i32::try_from(count).ok());
    let count = count.ok_or(Refusal::Message("invalid number of vertices"))?;
    let count = usize::try_from(count).unwrap_or(0);
    let pairs = rest.as_chunks::<2>().0.get(..count).filter(|_| count >= 3);
    let too_few = Refusal::Message("GEOSEARCH BYPOLYGON must have at least 3 vertices");
    let vertices = pairs
        .ok_or(too_few)?
        .iter()
        .map(|[longitude, latitude]| parse_position(longitude, latitude))
        .collect::<Result<_, _>>()?;
    Ok((Polygon(vertices), &rest[2 * count..]))
}

impl<'a> SearchRequest<'a> {
    fn parse(id: CommandId, args: &[&'a [u8]], draft: &Draft<'_>) -> Result<Self, Refusal> {
        let is_store = id == CommandId::GeoSearchStore;
        let mut request = Self {
            id,
            source: if is_store { args[2] } else { args[1] },
            centre: None,
            shape: None,
            unit: 1.0,
            with_distance: false,
            with_score: false,
            with_position: false,
            order: None,
            count: 0,
            any: false,
            target: is_store.then_some(args[1]),
            stores_distance: false,
        };
        let exists = is_zset(draft, request.source)?;
        let mut options = match id {
            CommandId::GeoRadius | CommandId::GeoRadiusRo => {
                request.centre = Some(parse_position(args[2], args[3])?);
                request.take_radius(args[4], args[5])?;
                &args[6..]
            }
            CommandId::GeoRadiusByMember | CommandId::GeoRadiusByMemberRo => {
                if exists {
                    request.take_member(args[2], draft)?;
                    request.take_radius(args[3], args[4])?;
                }
                &args[5..]
            }
            CommandId::GeoSearchStore => &args[3..],
            _ => &args[2..],
        };
        let mut has_centre = false;
        while let [option, rest @ ..] = options {
            options = match request.take_option(option, rest)? {
                Some(rest) => rest,
                None => {
                    request.take_area(option, rest, &mut has_centre, exists.then_some(draft))?
                }
            };
        }
        request.check(has_centre)?;
        Ok(request)
    }

    fn is_search(&self) -> bool {
        matches!(self.id, CommandId::GeoSearch | CommandId::GeoSearchStore)
    }

    fn take_member(&mut self, member: &[u8], draft: &Draft<'_>) -> Done {
        let centre = position_of(draft, self.source, member);
        let missing = Refusal::Message("could not decode requested zset member");
        self.centre = Some(centre.ok_or(missing)?);
        Ok(())
    }

    fn take_radius(&mut self, radius: &[u8], unit: &[u8]) -> Done {
        let name = "need numeric radius";
        let ([radius], unit) = lengths([radius], unit, [name], "radius cannot be negative")?;
        (self.shape, self.unit) = (Some(Shape::Circle { radius }), unit);
        Ok(())
    }

    /// Parses an option other than centre and shape. Returns the remaining arguments, or `None` if the option is
    /// unknown.
    fn take_option<'r>(
        &mut self,
        option: &[u8],
        rest: &'r [&'a [u8]],
    ) -> Result<Option<&'r [&'a [u8]]>, Refusal> {
        let may_store = matches!(self.id, CommandId::GeoRadius | CommandId::GeoRadiusByMember);
        if is(option, "withdist") {
            self.with_distance = true;
        } else if is(option, "withhash") {
            self.with_score = true;
        } else if is(option, "withcoord") {
            self.with_position = true;
        } else if is(option, "any") {
            self.any = true;
        } else if is(option, "asc") {
            self.order = Some(Order::Ascending);
        } else if is(option, "desc") {
            self.order = Some(Order::Descending);
        } else if let (true, [count, rest @ ..]) = (is(option, "count"), rest) {
            let count = usize::try_from(integer(count)?).unwrap_or(0);
            if count == 0 {
                return Err(Refusal::Message("COUNT must be > 0"));
            }
            self.count = count;
            return Ok(Some(rest));
        } else if let (true, [target, rest @ ..]) = (
            may_store && (is(option, "store") || is(option, "storedist")),
            rest,
        ) {
            (self.target, self.stores_distance) = (Some(*target), is(option, "storedist"));
            return Ok(Some(rest));
        } else if self.id == CommandId::GeoSearchStore && is(option, "storedist") {
            self.stores_distance = true;
        } else {
            return Ok(None);
        }
        Ok(Some(rest))
    }

    /// Parses the centre or shape of a GEOSEARCH, and returns the remaining arguments. `draft` is `None` if the source
    /// does not exist, in which case no member is looked up.
    fn take_area<'r>(
        &mut self,
        option: &[u8],
        rest: &'r [&'a [u8]],
        has_centre: &mut bool,
        draft: Option<&Draft<'_>>,
    ) -> Result<&'r [&'a [u8]], Refusal> {
        let is_member = self.is_search() && is(option, "frommember");
        let is_position = self.is_search() && is(option, "fromlonlat");
        let is_radius = self.is_search() && is(option, "byradius");
        let is_box = self.is_search() && is(option, "bybox");
        let is_polygon = self.is_search() && is(option, "bypolygon");
        Ok(match rest {
            [member, rest @ ..] if is_member && !*has_centre => {
                if let Some(draft) = draft {
                    self.take_member(member, draft)?;
                }
                *has_centre = true;
                rest
            }
            [longitude, latitude, rest @ ..] if is_position && !*has_centre => {
                self.centre = Some(parse_position(longitude, latitude)?);
                *has_centre = true;
                rest
            }
            [radius, unit, rest @ ..] if is_radius && self.shape.is_none() => {
                self.take_radius(radius, unit)?;
                rest
            }
            [width, height, unit, rest @ ..] if is_box && self.shape.is_none() => {
                let names = ["need numeric width", "need numeric height"];
                let negative = "height or width cannot be negative";
                let ([width, height], unit) = lengths([width, height], unit, names, negative)?;
                (self.shape, self.unit) = (Some(Shape::Box { width, height }), unit);
                rest
            }
            [count, rest @ ..] if is_polygon && !*has_centre && self.shape.is_none() => {
                let (polygon, rest) = parse_polygon(count, rest)?;
                self.centre = Some(polygon.centre());
                self.shape = Some(Shape::Polygon(polygon));
                *has_centre = true;
                rest
            }
            _ => return Err(Refusal::Syntax),
        })
    }

    fn check(&self, has_centre: bool) -> Done {
        let message = |text| Err(Refusal::Message(text));
        let shows_more = self.with_distance || self.with_score || self.with_position;
        if self.target.is_some() && shows_more {
            return message(if self.is_search() {
                "GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            } else {
                "STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD \
                 options"
            });
        }
        let name = match self.id {
            CommandId::GeoSearchStore => "GEOSEARCHSTORE",
            _ => "GEOSEARCH",
        };
        if self.is_search() && !has_centre {
            let text = "exactly one of FROMMEMBER or FROMLONLAT can be specified for";
            return Err(Refusal::For(text, name));
        }
        if self.is_search() && self.shape.is_none() {
            let text = "exactly one of BYRADIUS and BYBOX can be specified for";
            return Err(Refusal::For(text, name));
        }
        if self.any && self.count == 0 {
            return message("the ANY argument requires COUNT argument");
        }
        Ok(())
    }

    /// Returns the members inside the shape, sorted and limited as requested.
    fn find(&self, draft: &Draft<'_>) -> Vec<Match> {
        let Some((centre, shape)) = self.centre.zip(self.shape.as_ref()) else {
            return Vec::new();
        };
        let elements = draft.by_score(self.source);
        let mut found = Vec::new();
        let limit = if self.any { self.count } else { usize::MAX };
        for cell in shape.cells(centre) {
            let (min, max) = cell.scores();
            let range = Scores::half_open(min, max).find(&elements);
            let near = elements.range(range).filter_map(|(member, value)| {
                let position = Position::of_score(score(value));
                let distance = shape.distance(centre, position)?;
                Some(Match {
                    member: member.to_vec(),
                    score: score(value),
                    position,
                    distance: distance / self.unit,
                })
            });
            found.extend(near.take(limit - found.len()));
        }
        let nearest_first = self.count > 0 && !self.any;
        let order = self.order.or(nearest_first.then_some(Order::Ascending));
        if let Some(order) = order {
            found.sort_by(|one, other| {
                let ascending = one.distance.total_cmp(&other.distance);
                match order {
                    Order::Ascending => ascending,
                    Order::Descending => ascending.reverse(),
                }
            });
        }
        if self.count > 0 {
            found.truncate(self.count);
        }
        found
    }
}

/// A member that a search has found.
struct Match {
    member: Vec<u8>,
    score: f64,
    position: Position,
    /// Distance from the centre, in the unit of the request.
    distance: f64,
}

/// `GEOSEARCH`, `GEOSEARCHSTORE`, `GEORADIUS`, `GEORADIUSBYMEMBER` and the `_RO` forms of the last two
pub(crate) fn search(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let request = SearchRequest::parse(id, args, draft)?;
    let found = request.find(draft);
    if let Some(target) = request.target {
        let members: Vec<(Vec<u8>, f64)> = found
            .into_iter()
            .map(|one| {
                let score = if request.stores_distance {
                    one.distance
                } else {
                    one.score
                };
                (one.member, score)
            })
            .collect();
        return store(target, &members, draft, reply);
    }
    let more = [
        request.with_distance,
        request.with_score,
        request.with_position,
    ];
    let more = more.into_iter().filter(|is_shown| *is_shown).count();
    reply.array(found.len());
    for one in found {
        if more > 0 {
            reply.array(more + 1);
        }
        reply.bulk(&one.member);
        if request.with_distance {
            answer_distance(one.distance, reply);
        }
        if request.with_score {
            reply.integer(one.score as i64);
        }
        if request.with_position {
            answer_position(one.position, reply);
        }
    }
    Ok(())
}
