//! No name that the manual offers disappears unnoticed, and no reply changes its shape. New names need no change here.
//!
//! `names.txt` has one on each line. Most are found by asking the program. Those that only show in a cluster are read
//! from the checkout in which the test runs.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::process::{ServerProcess, output_of};
use tandem_e2e::story::http::get;
use tandem_e2e::story::{Instance, Server, Story, binary, ports};
use tandem_proto::Value as Reply;

use crate::stage::{TIMEOUT, streams_from_primary};

const NAMES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../e2e/tests/stories/releases/names.txt"
);

// The program does not list the following names, so each of them is tried.
const ROUTES: [&str; 5] = ["/", "/api/resources", "/livez", "/metrics", "/readyz"];
const HUB_COMMANDS: [&str; 8] = [
    "add", "auth", "copy", "info", "ping", "recover", "remove", "transfer",
];
const HUB_KEYS: [(&str, &str); 8] = [
    ("binlog-offset-absolute-consistency", "yes"),
    ("floyd-local-ip", "127.0.0.1"),
    ("floyd-servers", ""),
    ("info-log-level", "1"),
    ("log-file-time-to-roll", "0"),
    ("log-path", "."),
    ("max-log-file-size", "0"),
    ("pika-servers", ""),
];
/// Keys that `CONFIG GET` shows only if they are set.
const HIDDEN_KEYS: [(&str, &str); 1] = [("sync-window-size", "9000")];

/// Commands whose replies have several parts, in an order that gives each something to show. Client libraries parse
/// many of them strictly, so even a new field is a change.
const STRUCTURED: [&str; 25] = [
    "HELLO 3",
    "XADD stream 1 f v",
    "XGROUP CREATE stream g 0",
    "XREADGROUP GROUP g c STREAMS stream >",
    "XINFO STREAM stream",
    "XINFO STREAM stream FULL",
    "XINFO GROUPS stream",
    "XINFO CONSUMERS stream g",
    "XPENDING stream g",
    "XPENDING stream g - + 1",
    "XAUTOCLAIM stream g c 0 0",
    "GEOADD places 1 1 a",
    "GEOSEARCH places FROMMEMBER a BYRADIUS 1 km WITHCOORD WITHDIST WITHHASH",
    "ZMPOP 1 places MIN",
    "LCS key key IDX WITHMATCHLEN",
    "SCAN 0 MATCH key COUNT 1000",
    "ROLE",
    "WAITAOF 0 0 0",
    "ACL GETUSER default",
    "CLIENT TRACKINGINFO",
    "CONFIG SET slowlog-log-slower-than 0",
    "PING",
    "SLOWLOG GET 1",
    "FUNCTION STATS",
    "COMMAND INFO get",
];

/// Fields whose content Kubernetes defines.
const FOREIGN_FIELDS: [&str; 3] = ["affinity", "tolerations", "topologySpread"];

/// Lines such as `cli tandem local --reset` or `metric tandem_keys database`.
#[derive(Default)]
struct Names(BTreeSet<String>);

impl Names {
    fn add(&mut self, kind: &str, names: impl IntoIterator<Item = impl AsRef<str>>) {
        let line = |name: &str| format!("{kind} {name}");
        self.0
            .extend(names.into_iter().map(|name| line(name.as_ref())));
    }
}

fn run(words: &[&str]) -> Result<String> {
    output_of(Command::new(binary::path()?).args(words))
}

/// Returns the text between each `start` and the next `end`.
fn between<'t>(text: &'t str, start: &str, end: char) -> Vec<&'t str> {
    let rests = text.split(start).skip(1);
    rests.filter_map(|rest| rest.split(end).next()).collect()
}

/// Adds the flags, variables and subcommands that the help of a command shows, with their aliases.
fn command_line(path: &[&str], names: &mut Names) -> Result<()> {
    let help = run(&[&["help"], path].concat())?;
    let kind = [&["cli", "tandem"], path].concat().join(" ");
    let section = |title: &str| help.split_once(title).map_or("", |(_, rest)| rest).lines();
    for line in section("\nOptions:\n") {
        let words = line.split([' ', ',']).filter(|word| !word.is_empty());
        let is_flag = |word: &&str| word.starts_with('-') && word.len() > 1;
        names.add(&kind, words.take_while(is_flag));
    }
    for aliases in between(&help, "[alias", ']') {
        let words = aliases.split([' ', ',']).skip(1);
        names.add(&kind, words.filter(|word| !word.is_empty()));
    }
    names.add("variable", between(&help.replace(']', "="), "[env: ", '='));
    let commands = section("\nCommands:\n").take_while(|line| !line.is_empty());
    for command in commands.filter_map(|line| line.split_whitespace().next()) {
        if command != "help" {
            names.add(&kind, [command]);
            command_line(&[path, &[command]].concat(), names)?;
        }
    }
    Ok(())
}

fn routes(of: &str, port: u16, names: &mut Names) -> Result<()> {
    for route in ROUTES {
        let response = wait_for(of, TIMEOUT, || get(port, route).map(Some))?;
        if response.split(' ').nth(1).context("no status")? != "404" {
            names.add(&format!("route {of}"), [route]);
        }
    }
    Ok(())
}

/// Adds the metrics on a page, and the labels of those that have samples.
fn metrics(page: &str, names: &mut Names) {
    for line in page.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["#", "TYPE", name, "counter"] if !name.ends_with("_total") => {
                names.add("metric", [format!("{name}_total")]);
            }
            ["#", "TYPE", name, _] => names.add("metric", [name]),
            [sample, _] => {
                let (name, labels) = sample.split_once('{').unwrap_or_default();
                let labels = labels.split("\",").filter_map(|pair| pair.split_once('='));
                names.add(&format!("metric {name}"), labels.map(|(label, _)| label));
            }
            _ => {}
        }
    }
}

/// Returns the types in a reply, with the names of the fields of its maps.
fn shape(reply: &Reply) -> String {
    let list = |items: &[Reply]| items.iter().map(shape).collect::<Vec<_>>().join(" ");
    match reply {
        Reply::Array(items) => format!("[{}]", list(items)),
        Reply::Map(pairs) => {
            let field = |(name, value): &(Reply, Reply)| {
                format!("{}:{}", name.as_str().unwrap_or("?"), shape(value))
            };
            format!(
                "{{{}}}",
                pairs.iter().map(field).collect::<Vec<_>>().join(" ")
            )
        }
        other => format!("{other:?}").split(['(', ' ']).take(1).collect(),
    }
}

fn shapes(at: Instance, names: &mut Names) -> Result<()> {
    let mut client = Client::connect(at.address())?;
    for command in STRUCTURED {
        let reply = client.ask(command.split(' ').collect::<Vec<_>>())?;
        names.add(&format!("shape {command}:"), [shape(&reply)]);
    }
    Ok(())
}

fn server(names: &mut Names) -> Result<()> {
    let monitors = [ports::free()?, ports::free()?];
    let [first, second] = monitors.map(|port| port.to_string());
    let primary = Server::start(&[&HIDDEN_KEYS[..], &[("metrics-port", &first)]].concat())?;
    names.add("key", HIDDEN_KEYS.map(|(key, _)| key));
    let (at, address) = (primary.instance(), format!("127.0.0.1 {}", primary.port()));
    at.ask::<()>(&["SET", "key", "value"])?;
    shapes(at, names)?;
    let replica = Server::start(&[("metrics-port", &second), ("replicaof", &address)])?;
    streams_from_primary(&replica)?;

    let settings: Vec<(String, String)> = at.ask(&["CONFIG", "GET", "*"])?;
    names.add("key", settings.iter().map(|(key, _)| key));
    names.add("command", at.ask::<Vec<String>>(&["COMMAND", "LIST"])?);
    let refusal = at.refusal(&["TANDEM", "?"])?;
    let (_, known) = refusal.split_once("there are ").context("no subcommands")?;
    names.add("command tandem", known.to_lowercase().split(", "));
    routes("server", monitors[0], names)?;
    for (at, monitor) in [at, replica.instance()].into_iter().zip(monitors) {
        names.add("info", at.info("default")?.keys());
        names.add("info", at.info("tandem")?.keys());
        metrics(&get(monitor, "/metrics")?, names);
    }
    Ok(())
}

fn hub(names: &mut Names) -> Result<()> {
    let admin = Instance::at(ports::free()?);
    let (own_port, sdk_port) = (ports::free()?.to_string(), admin.port.to_string());
    let addresses = [("floyd-local-port", &*own_port), ("sdk-port", &*sdk_port)];
    let options = [&HUB_KEYS[..], &addresses].concat();
    let mut node = Server::prepare_hub_node(ports::free()?, &options)?;
    node.spawn()?;
    admin
        .wait_until_it_answers(TIMEOUT)
        .with_context(|| node.output())?;
    names.add("hub key", options.iter().map(|(key, _)| key));
    for command in HUB_COMMANDS {
        // No command takes this many arguments.
        let refusal = admin.refusal(&[&[command][..], &["?"; 16]].concat())?;
        if refusal.contains("wrong number of arguments") {
            names.add("hub command", [command]);
        }
    }
    Ok(())
}

/// Adds the routes of an operator whose API server never answers.
fn operator(directory: &Path, names: &mut Names) -> Result<()> {
    let api = TcpListener::bind("127.0.0.1:0")?;
    let kubeconfig = json!({
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": {"server": format!("http://{}", api.local_addr()?)}}],
    });
    fs::write(directory.join("kubeconfig"), kubeconfig.to_string())?;
    let (monitor, page) = (ports::free()?, ports::free()?);
    let mut command = Command::new(binary::path()?);
    command
        .arg("operator")
        .env_clear()
        .env("KUBECONFIG", directory.join("kubeconfig"))
        .env("TANDEM_METRICS_ADDRESS", format!("127.0.0.1:{monitor}"))
        .env("TANDEM_PAGE_ADDRESS", format!("127.0.0.1:{page}"));
    let process = ServerProcess::spawn(&mut command, &directory.join("output"))?;
    routes("operator", monitor, names).with_context(|| process.last_output())?;
    if names.0.contains("variable TANDEM_PAGE_ADDRESS") {
        routes("page", page, names)?;
    }
    Ok(())
}

/// Adds the fields below a schema, and the values of enumerations.
fn fields(schema: &Value, path: &str, names: &mut Names) {
    let values = schema["enum"].as_array().into_iter().flatten();
    names.add(&format!("field {path}"), values.filter_map(Value::as_str));
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        names.add("field", [&path]);
        if !FOREIGN_FIELDS.contains(&name.as_str()) {
            fields(field, &path, names);
        }
    }
    for content in [&schema["items"], &schema["additionalProperties"]] {
        if content.is_object() {
            fields(content, &format!("{path}[]"), names);
        }
    }
}

fn resources(directory: &Path, names: &mut Names) -> Result<()> {
    for file in run(&["crds", &directory.display().to_string()])?.lines() {
        let crd: Value = serde_saphyr::from_str(&fs::read_to_string(file)?)?;
        let spec = &crd["spec"];
        let kind = spec["names"]["kind"].as_str().context("no kind")?;
        let short = spec["names"]["shortNames"].as_array().into_iter().flatten();
        names.add(&format!("resource {kind}"), short.filter_map(Value::as_str));
        for version in spec["versions"].as_array().context("no versions")? {
            names.add(&format!("resource {kind}"), version["name"].as_str());
            fields(&version["schema"]["openAPIV3Schema"], kind, names);
        }
    }
    Ok(())
}

fn chart_values(values: &Value, path: &str, names: &mut Names) {
    for (name, value) in values.as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        names.add("chart value", [&path]);
        chart_values(value, &path, names);
    }
}

fn checkout(names: &mut Names) -> Result<()> {
    let read = |path: &str| fs::read_to_string(format!("../{path}")).context(path.to_owned());
    let values = serde_saphyr::from_str(&read("charts/tandem/values.yaml")?)?;
    chart_values(&values, "", names);
    let values = serde_saphyr::from_str(&read("charts/tandem-database/values.yaml")?)?;
    chart_values(&values, "tandem-database", names);
    let alerts = read("charts/tandem/files/alerts.yaml")?;
    names.add("alert", between(&alerts, "- alert: ", '\n'));
    // Another test compares this page with the code.
    let events = read("docs/reference/events.md")?;
    names.add("event", between(&events, "\n| `", '`'));
    let labels = read("operator/api/src/labels.rs")?;
    names.add("label", between(&labels, "= \"tandem.dev/", '"'));
    let source =
        read("operator/kubernetes/src/controller/metrics.rs")?.replace(char::is_whitespace, "");
    for call in [".register(\"", ".register_with_unit(\""] {
        names.add("operator metric", between(&source, call, '"'));
    }
    Ok(())
}

fn offered() -> Result<BTreeSet<String>> {
    let (mut names, directory) = (Names::default(), tempfile::tempdir()?);
    command_line(&[], &mut names)?;
    resources(directory.path(), &mut names)?;
    checkout(&mut names)?;
    server(&mut names)?;
    operator(directory.path(), &mut names)?;
    if names.0.contains("cli tandem hub") {
        hub(&mut names)?;
    }
    Ok(names.0)
}

fn recorded() -> Result<BTreeSet<String>> {
    Ok(fs::read_to_string(NAMES)?
        .lines()
        .map(str::to_owned)
        .collect())
}

#[test]
fn every_recorded_name_is_still_offered() -> Result<()> {
    let _story = Story::begin();
    let (offered, recorded) = (offered()?, recorded()?);
    let removed: Vec<_> = recorded.difference(&offered).collect();
    ensure!(
        removed.is_empty(),
        "these names or shapes are gone; if users gain by that, remove them from names.txt, and give the step in the changelog: {removed:#?}"
    );
    if std::env::var_os("TANDEM_RECORD_INTERFACE").is_some() {
        let lines = offered.iter().flat_map(|name| [name, "\n"]);
        fs::write(NAMES, lines.collect::<String>())?;
    }
    ensure!(!recorded.is_empty(), "no interface is recorded");
    Ok(())
}
