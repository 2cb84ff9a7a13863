//! JSON documents that are saved and loaded whole: throughput, processor time and stored size, beside Kvrocks.

use anyhow::Result;

use super::load::Load;
use super::request::{Order, Requests};
use super::server::{Kind, Server};
use super::settings::Settings;
use super::table::{Better, Row, Table};
use super::throughput::{add_round, measure};

/// Number of keys. They are so few that no log is purged while they are loaded.
const DOCUMENTS: u64 = 500;

/// Returns a list of records of 10 kB. Its random digits keep documents from being compressed against each other.
fn records() -> String {
    let user = r#"{"id":1~~~~~,"name":"user-~~~~~~","email":"u~~~~~~@example.org","score":1~.5,"tags":["new","active"]}"#;
    format!(r#"{{"users":[{}]}}"#, [user; 100].join(","))
}

/// Returns an embedding of 1,536 numbers, which has 14.6 kB.
fn embedding() -> String {
    let pairs = vec!["0.0~~~~~,-0.0~~~~~"; 768];
    format!(r#"{{"vector":[{}]}}"#, pairs.join(","))
}

/// Measures each kind of document in fresh servers.
pub fn run(settings: &Settings, table: &mut Table) -> Result<()> {
    for (name, text) in [
        ("Whole records", records()),
        ("Whole embedding", embedding()),
    ] {
        if !settings.wants_row(name) {
            continue;
        }
        let name = format!("{name}, {:.1} kB", text.len() as f64 / 1e3);
        let servers = [
            Server::start(settings, Kind::Kvrocks, &[])?,
            Server::start(settings, Kind::Tandem, &[])?,
        ];
        let writes = Requests::parse(&format!("JSON.SET doc:### $ {text}"));
        let reads = Requests::parse("JSON.GET doc:###");
        let sizes = servers
            .each_ref()
            .map(|server| fill(server, &writes, text.len()));
        let measures = ["log", "tables"].map(|place| format!("{name}, size in the {place} / text"));
        table.add_measured(Better::Lower, &measures, &[sizes]);
        // Reads come first, so that their processor time includes no compaction.
        for (command, requests) in [("JSON.GET", &reads), ("JSON.SET", &writes)] {
            add_rates(
                settings,
                &servers,
                &format!("{name}, {command}"),
                requests,
                table,
            )?;
        }
    }
    Ok(())
}

/// Writes each document once. Returns the sizes of the log and of the tables, as multiples of the text.
fn fill(server: &Server, writes: &Requests, text_bytes: usize) -> Result<Vec<f64>> {
    let before = server.log_bytes()?;
    server.serve(Load::new(server.address(), writes, Order::each(DOCUMENTS)))?;
    let log_bytes = server.log_bytes()?.saturating_sub(before);
    let checkpoint = match server.kind() {
        Kind::Kvrocks => "FLUSHMEMTABLE",
        Kind::Redis | Kind::Tandem => "SAVE",
    };
    server.patient_client()?.ask([checkpoint])?;
    let total = DOCUMENTS as f64 * text_bytes as f64;
    Ok(vec![
        log_bytes as f64 / total,
        server.table_bytes()? as f64 / total,
    ])
}

/// Adds a row for each pipeline depth.
fn add_rates(
    settings: &Settings,
    servers: &[Server],
    name: &str,
    requests: &Requests,
    table: &mut Table,
) -> Result<()> {
    for &pipeline in &settings.pipeline {
        let mut row = Row::new(format!("{name}, pipeline {pipeline}, /s"), Better::Higher);
        for round in 0..settings.rounds {
            let mut measured = Vec::new();
            for server in servers {
                let order = Order::random(DOCUMENTS, round as u64);
                let load = Load {
                    pipeline,
                    count_max: settings.operations() / 5,
                    ..Load::new(server.address(), requests, order)
                };
                measured.push(measure(load, server)?.1);
            }
            add_round(&mut row, &measured);
        }
        table.add(&row);
    }
    Ok(())
}
