//! Throughput of JSON documents and Bloom filters, beside Kvrocks.

use anyhow::Result;

use super::documents;
use super::load::Load;
use super::request::{Order, Requests};
use super::server::{Kind, Server};
use super::settings::Settings;
use super::table::{Better, Row, Table};

const DOCUMENTS: u64 = 1_000;
const FILTERS: u64 = 100;
/// Number of items that the filters are reserved for together.
const ITEMS: u64 = 1_000_000;

/// Name, command, and how many different requests there are.
const CASES: [(&str, &str, u64); 4] = [
    (
        "JSON.GET of one member",
        "JSON.GET doc:### $.users[40].name",
        DOCUMENTS,
    ),
    (
        "JSON.SET of one member",
        "JSON.SET doc:### $.users[40].score 1~~~~",
        DOCUMENTS,
    ),
    ("BF.ADD", "BF.ADD filter:## item:#######", ITEMS),
    ("BF.EXISTS", "BF.EXISTS filter:## item:#######", ITEMS),
];

/// Returns a document of 10 kB.
fn document() -> String {
    let user = |id| {
        format!(
            r#"{{"id":{id},"name":"user {id}","email":"user{id}@example.org","score":{id}.5,"tags":["new","active"]}}"#
        )
    };
    format!(
        r#"{{"users":[{}]}}"#,
        (0..106).map(user).collect::<Vec<_>>().join(",")
    )
}

fn start(settings: &Settings, kind: Kind) -> Result<Server> {
    let server = Server::start(settings, kind, &[])?;
    let (mut client, document) = (server.client()?, document());
    for number in 0..DOCUMENTS {
        client.ask(["JSON.SET", &format!("doc:{number:03}"), "$", &document])?;
    }
    for number in 0..FILTERS {
        client.ask([
            "BF.RESERVE",
            &format!("filter:{number:02}"),
            "0.01",
            &(ITEMS / FILTERS).to_string(),
        ])?;
    }
    Ok(server)
}

/// Measures whole documents, and then each case at each pipeline depth.
pub fn run(settings: &Settings, table: &mut Table) -> Result<()> {
    documents::run(settings, table)?;
    if !CASES.iter().any(|case| settings.wants_row(case.0)) {
        return Ok(());
    }
    let servers = [
        start(settings, Kind::Kvrocks)?,
        start(settings, Kind::Tandem)?,
    ];
    let (count_max, mut seed) = (if settings.quick { 5_000 } else { 20_000 }, 0);
    for (name, command, count) in CASES.into_iter().filter(|case| settings.wants_row(case.0)) {
        let requests = Requests::parse(command);
        for &pipeline in &settings.pipeline {
            let mut row = Row::new(format!("{name}, pipeline {pipeline}, /s"), Better::Higher);
            for _ in 0..settings.rounds {
                seed += 1;
                let rate = |server: &Server| {
                    let load = Load::new(server.address(), &requests, Order::random(count, seed));
                    server
                        .serve(Load {
                            pipeline,
                            count_max,
                            ..load
                        })
                        .map(|report| report.rate())
                };
                row.pairs.push((rate(&servers[0])?, rate(&servers[1])?));
            }
            table.add(&row);
        }
    }
    Ok(())
}
