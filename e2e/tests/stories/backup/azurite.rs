//! Microsoft's emulator of Azure's object store on loopback. Its program `azurite-blob` must be on the `PATH`.

use std::process::Command;

use anyhow::Result;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::{ServerProcess, output_of};
use tandem_e2e::story::ports;
use tempfile::TempDir;

use crate::stage::EQUAL_TIMEOUT;

/// The word `dummy` in Base64.
const KEY: &str = "ZHVtbXk=";
/// Creates the container at the URL in its argument, which takes a signature.
const CREATE: &str = r"
const headers = {'x-ms-date': new Date().toUTCString(), 'x-ms-version': '2021-08-06'};
const lines = Object.entries(headers).map(pair => pair.join(':')).join('\n');
const text = `PUT${'\n'.repeat(12)}${lines}\n/dummy/dummy/backups\nrestype:container`;
const signature = require('node:crypto').createHmac('sha256', 'dummy').update(text).digest('base64');
headers.authorization = `SharedKey dummy:${signature}`;
fetch(process.argv[1], {method: 'PUT', headers}).then(reply => process.exit(reply.ok ? 0 : 1));
";

/// A server with the container `backups`.
pub(super) struct Azurite {
    _process: ServerProcess,
    _directory: TempDir,
    endpoint: String,
}

impl Azurite {
    pub(super) fn start() -> Result<Self> {
        let (directory, port) = (TempDir::new()?, ports::free()?);
        let mut command = Command::new("azurite-blob");
        command
            .current_dir(directory.path())
            .env("AZURITE_ACCOUNTS", format!("dummy:{KEY}"));
        command.args([
            "--disableTelemetry",
            "--skipApiVersionCheck",
            "--inMemoryPersistence",
            "--blobHost=127.0.0.1",
        ]);
        let process = ServerProcess::spawn(
            command.arg(format!("--blobPort={port}")),
            &directory.path().join("output"),
        )?;
        let endpoint = format!("http://127.0.0.1:{port}/dummy");
        wait_for("Azurite to create the container", EQUAL_TIMEOUT, || {
            std::net::TcpStream::connect(("127.0.0.1", port))?;
            output_of(Command::new("node").args([
                "-e",
                CREATE,
                &format!("{endpoint}/backups?restype=container"),
            ]))
            .map(Some)
        })?;
        Ok(Self {
            _process: process,
            _directory: directory,
            endpoint,
        })
    }

    /// Returns the variables with which the tools use the container.
    pub(super) fn variables(&self) -> Vec<(&'static str, String)> {
        vec![
            ("TANDEM_STORE", "az://backups/shop".into()),
            ("AZURE_STORAGE_ENDPOINT", self.endpoint.clone()),
            ("AZURE_ALLOW_HTTP", "true".into()),
            ("AZURE_STORAGE_ACCOUNT_NAME", "dummy".into()),
            ("AZURE_STORAGE_ACCOUNT_KEY", KEY.into()),
        ]
    }
}
