//! The plugin works with the Role that the manual documents, and through a proxy.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use kube::config::Kubeconfig;
use serde_json::json;
use tandem_e2e::cluster::pair::usual_spec;
use tandem_e2e::cluster::{Operator, Pair, Stage};
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::{binary, http};

use crate::backup::create_claim;

const PAGE: &str = include_str!("../../../../docs/kubernetes/security.md");
const USER: &str = "plugin-user";

/// Binds the documented Roles to [`USER`].
fn bind_roles(stage: &Stage) -> Result<()> {
    let block = PAGE
        .split("```yaml\n")
        .filter_map(|rest| rest.split("```").next())
        .find(|block| block.contains("kind: Role\n"));
    stage.apply(block.context("the page has no Role")?)?;
    for role in ["tandem-plugin", "tandem-plugin-operator"] {
        let binding = json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": role},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": role},
            "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": USER}],
        });
        stage.apply(&binding.to_string())?;
    }
    Ok(())
}

/// Returns a kubeconfig that impersonates [`USER`] and names a proxy.
fn restricted(stage: &Stage) -> Result<String> {
    stage.cluster().ensure_own()?;
    let mut file = Kubeconfig::read_from(stage.cluster().kubeconfig().context("no kubeconfig")?)?;
    for user in file
        .auth_infos
        .iter_mut()
        .flat_map(|one| &mut one.auth_info)
    {
        user.impersonate = Some(USER.into());
    }
    for cluster in file.clusters.iter_mut().flat_map(|one| &mut one.cluster) {
        let server = cluster.server.as_deref().context("no server")?;
        let server = server.trim_start_matches("https://").parse()?;
        let proxy = http::serve(move |request| request.tunnel(server))?;
        cluster.proxy_url = Some(format!("http://{proxy}"));
    }
    Ok(serde_json::to_string(&file)?)
}

fn fetch_page(mut command: Command) -> Result<String> {
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut fetch = || {
        let mut line = String::new();
        BufReader::new(child.stdout.as_mut().context("no output")?).read_line(&mut line)?;
        let address = line.split('/').nth(2).context("no address")?;
        let mut browser = TcpStream::connect(address)?;
        write!(browser, "GET / HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
        let mut status = [0; 12];
        browser.read_exact(&mut status)?;
        Ok(String::from_utf8_lossy(&status).into_owned())
    };
    let fetched = fetch();
    child.kill()?;
    child.wait()?;
    fetched
}

#[test]
#[ignore = "needs a cluster"]
fn the_documented_role_suffices_behind_a_proxy() -> Result<()> {
    let stage = Stage::begin("the role of the plugin")?;
    let _operator = Operator::install_with(&stage, &["replicas=1"])?;
    create_claim(&stage);
    bind_roles(&stage)?;
    let mut spec = usual_spec();
    spec["backup"] = json!({"claimName": "backups"});
    let pair = Pair::start(&stage, &spec)?;
    let directory = ScratchDirectory::new(None)?;
    std::fs::write(directory.path().join("config"), restricted(&stage)?)?;
    let plugin = |words: &str| -> Result<Command> {
        let mut command = Command::new(binary::path()?);
        command.args(["kubectl", "--kubeconfig", "config", "-n", stage.namespace()]);
        command.args(words.split(' ')).current_dir(directory.path());
        Ok(command)
    };

    let elsewhere = plugin("dups -n kube-system")?.output()?;
    ensure!(String::from_utf8(elsewhere.stderr)?.contains("not allowed"));
    ensure!(fetch_page(plugin("page dm --port 0")?)?.ends_with("200"));
    let rebuild = format!("rebuild dm {}", pair.master("a")?.name);
    for words in [
        "status dm",
        "digest dm",
        "conflicts dm --match k* --limit 5",
        "logs dm --tail 1",
        "report --file report.txt",
        "backup dm",
        "switchover dm a",
        "explain dm",
        &rebuild,
        "invite dm --to tj --as bj",
        "invite dm --to tj --as bj --renew",
        "dups",
    ] {
        let output = plugin(words)?.output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`{words}`: {error}");
        stage.says(format_args!("`{words}` works"));
    }
    let report = std::fs::read_to_string(directory.path().join("report.txt"))?;
    let refused = report
        .lines()
        .find(|line| line.contains("you are not allowed"));
    ensure!(refused.is_none(), "{refused:?}");
    Ok(())
}
