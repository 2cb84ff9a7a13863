//! Geospatial indexes: sorted sets whose scores are positions. GEOSEARCH and its relatives are in
//! `geo/search.rs`.

mod area;
pub(crate) mod commands;
mod polygon;
mod position;
pub(crate) mod search;

use crate::argument::{float, keyword};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use crate::zset::add::{ZaddOptions, put};
use crate::zset::{is_zset, score_of};
use position::{LATITUDES, LONGITUDES, Position};
use tandem_merge::Draft;
use tandem_proto::Reply;

/// Reads `longitude latitude`.
fn parse_position(longitude: &[u8], latitude: &[u8]) -> Result<Position, Refusal> {
    let (longitude, latitude) = (float(longitude)?, float(latitude)?);
    if !LONGITUDES.contains(longitude) || !LATITUDES.contains(latitude) {
        return Err(Refusal::Position(longitude, latitude));
    }
    Ok(Position {
        longitude,
        latitude,
    })
}

/// Parses a unit, and returns its length in metres.
fn parse_unit(unit: &[u8]) -> Result<f64, Refusal> {
    let units = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];
    let unknown = Refusal::Message("unsupported unit provided. please use M, KM, FT, MI");
    keyword(unit, units).ok_or(unknown)
}

/// Writes a distance with four decimals.
fn answer_distance(distance: f64, reply: &mut Reply<'_>) {
    let scaled = (distance * 10_000.0).round_ties_even() as i64;
    let text = format!("{}.{:04}", scaled / 10_000, scaled % 10_000);
    reply.bulk(text.as_bytes());
}

/// Writes longitude and latitude.
fn answer_position(position: Position, reply: &mut Reply<'_>) {
    reply.array(2);
    reply.double(position.longitude);
    reply.double(position.latitude);
}

fn position_of(draft: &Draft<'_>, key: &[u8], member: &[u8]) -> Option<Position> {
    score_of(draft, key, member).map(Position::of_score)
}

/// `GEOADD key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]`
pub(crate) fn geoadd(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (options, rest) = ZaddOptions::parse(&args[2..], &["nx", "xx", "ch"]);
    let triples = match rest.as_chunks::<3>() {
        (triples @ [_, ..], []) if options.check(triples.len()).is_ok() => triples,
        _ => return Err(Refusal::Syntax),
    };
    let mut members = Vec::with_capacity(triples.len());
    for [longitude, latitude, member] in triples {
        members.push((parse_position(longitude, latitude)?.score(), *member));
    }
    put(args[1], options, &members, draft, env, reply)
}

/// `GEOPOS key [member [member ...]]`
pub(crate) fn geopos(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_zset(draft, args[1])?;
    reply.array(args.len() - 2);
    for member in &args[2..] {
        match position_of(draft, args[1], member) {
            Some(position) => answer_position(position, reply),
            None => reply.null_array(),
        }
    }
    Ok(())
}

/// `GEOHASH key [member [member ...]]`
pub(crate) fn geohash(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    is_zset(draft, args[1])?;
    reply.array(args.len() - 2);
    for member in &args[2..] {
        match position_of(draft, args[1], member) {
            Some(position) => reply.bulk(&position.geohash()),
            None => reply.null(),
        }
    }
    Ok(())
}

/// `GEODIST key member1 member2 [M | KM | FT | MI]`
pub(crate) fn geodist(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let metres = match args[4..] {
        [] => 1.0,
        [unit] => parse_unit(unit)?,
        _ => return Err(Refusal::Syntax),
    };
    is_zset(draft, args[1])?;
    let of = |member| position_of(draft, args[1], member);
    match of(args[2]).zip(of(args[3])) {
        Some((one, other)) => answer_distance(area::distance(one, other) / metres, reply),
        None => reply.null(),
    }
    Ok(())
}

#[cfg(test)]
mod tests;
