//! Dispatch table of the commands on geospatial indexes.

use super::search;
use crate::env::Env;
use crate::refusal::Done;
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply};

/// Runs a command on geospatial indexes. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    use CommandId as Id;
    Some(match id {
        Id::GeoAdd => super::geoadd(args, draft, env, reply),
        Id::GeoPos => super::geopos(args, draft, reply),
        Id::GeoHash => super::geohash(args, draft, reply),
        Id::GeoDist => super::geodist(args, draft, reply),
        Id::GeoSearch
        | Id::GeoSearchStore
        | Id::GeoRadius
        | Id::GeoRadiusRo
        | Id::GeoRadiusByMember
        | Id::GeoRadiusByMemberRo => search::search(id, args, draft, reply),
        _ => return None,
    })
}
