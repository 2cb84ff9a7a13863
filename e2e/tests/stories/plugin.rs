//! `kubectl tandem` and a stand-in for the API server: proxies, kubeconfigs, exit codes, conflicts and digests.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tandem_api::instances::MemberStatus;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::{Server, Story, binary, http, ports};

/// Answers every request with a list of these objects.
fn api_server(items: &[Value]) -> Result<SocketAddr> {
    let list = json!({"metadata": {}, "items": items}).to_string();
    http::serve(move |request| request.answer(200, list.as_bytes()))
}

/// Returns the plugin, with a `KUBECONFIG` that also names a missing file.
fn plugin(directory: &ScratchDirectory, cluster: &Value, verb: &str) -> Result<Command> {
    let kubeconfig = json!({
        "current-context": "c",
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": {}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
    });
    std::fs::write(directory.path().join("config"), kubeconfig.to_string())?;
    let mut command = Command::new(binary::path()?);
    command
        .args(["kubectl", verb])
        .current_dir(directory.path());
    command.env_clear().env("KUBECONFIG", "missing:config");
    Ok(command)
}

#[test]
fn the_plugin_uses_a_proxy_when_kubectl_does() -> Result<()> {
    let _story = Story::begin();
    let (directory, api) = (ScratchDirectory::new(None)?, api_server(&[])?);
    let (sender, seen) = channel();
    let proxy = http::serve(move |request| {
        // `user:p@ss`
        let is_known = |line: &String| line.ends_with("Basic dXNlcjpwQHNz");
        ensure!(request.headers.iter().any(is_known));
        sender.send(request.target.clone())?;
        request.tunnel(api)
    })?;
    let proxy = format!("user:p%40ss@{proxy}");
    let named = format!("api.localhost:{}", api.port());
    for (server, stated, no_proxy, is_proxied) in [
        (api.to_string(), String::new(), "", false),
        (named, String::new(), "127.0.0.1,", true),
        (api.to_string(), format!("http://{proxy}"), "*", true),
    ] {
        let cluster = json!({"server": format!("http://{server}"), "proxy-url": stated});
        let output = plugin(&directory, &cluster, "dups")?
            .envs([("HTTPS_PROXY", &proxy), ("HTTP_PROXY", &proxy)])
            .env("NO_PROXY", no_proxy)
            .output()?;
        ensure!(output.status.success(), "{cluster}: {output:?}");
        ensure!(
            seen.try_recv().ok() == is_proxied.then_some(server),
            "{cluster}"
        );
    }
    Ok(())
}

#[test]
fn a_command_that_meets_an_error_does_not_exit_with_zero() -> Result<()> {
    let _story = Story::begin();
    let directory = ScratchDirectory::new(None)?;
    let at = |api: SocketAddr, verb| {
        plugin(
            &directory,
            &json!({"server": format!("http://{api}")}),
            verb,
        )
    };
    for (reason, code) in [("Copying", 0), ("NoInvitation", 1)] {
        let api = api_server(&[json!({
            "metadata": {"name": "d"},
            "spec": {"source": {"kind": "DoubleMaster", "name": "dm"}, "remote": {"name": "tj", "secretName": "s"}},
            "status": {"conditions": [{
                "type": "Ready", "status": "False", "reason": reason, "message": "",
                "observedGeneration": 1, "lastTransitionTime": "2026-01-01T00:00:00Z",
            }]},
        })])?;
        let output = at(api, "dups")?.output()?;
        ensure!(output.status.code() == Some(code), "{output:?}");
    }
    let full = File::options().write(true).open("/dev/full")?;
    let output = at(api_server(&[])?, "dups")?.stdout(full).output()?;
    ensure!(output.status.code() == Some(1), "{output:?}");
    let refusing = http::serve(|request| request.answer(401, b""))?;
    for verb in ["dups", "report"] {
        let output = at(refusing, verb)?.output()?;
        ensure!(output.status.code() == Some(1), "{output:?}");
    }
    Ok(())
}

/// Starts two masters, of which the second overrules a string and then a field of the first.
fn pair_with_conflicts() -> Result<[Server; 2]> {
    let ports = [ports::free()?, ports::free()?];
    let mut pair = Server::pair(ports, ports, &[])?;
    for server in &mut pair {
        server.stop()?;
    }
    for (server, value) in pair.iter_mut().zip(["lost\x07", "won\u{202e}"]) {
        server.start_again()?;
        server
            .instance()
            .ask::<()>(&["SET", "k\x1b[2J\r\n\0", value])?;
        // The restart gives the two writes different times.
        server.restart()?;
        server.instance().ask::<()>(&["HSET", "h", "\t\"", value])?;
        server.stop()?;
    }
    for server in &mut pair {
        server.start_again()?;
    }
    for server in &pair {
        wait_for("both conflicts", Duration::from_secs(30), || {
            let counts = server.instance().status()?.conflicts;
            Ok((counts.kept == 2).then_some(()))
        })?;
    }
    Ok(pair)
}

fn addresses(pair: &[Server; 2]) -> [SocketAddr; 2] {
    pair.each_ref().map(|server| server.instance().address())
}

/// Serves a resource whose pods `a` and `b` are the servers at these addresses.
fn api_server_of(addresses: [SocketAddr; 2]) -> Result<SocketAddr> {
    let members = ["a", "b"].map(|name| MemberStatus {
        name: name.into(),
        ..MemberStatus::default()
    });
    let resource = json!({"metadata": {"name": "dm"}, "spec": {}, "status": {"members": members}});
    http::serve(move |request| {
        let is_asked =
            |pod: &MemberStatus| request.target.contains(&format!("/pods/{}/", pod.name));
        match members.iter().position(is_asked) {
            Some(index) => request.forward_port(addresses[index]),
            None => request.answer(200, resource.to_string().as_bytes()),
        }
    })
}

#[test]
fn the_conflicts_of_a_real_pair_are_listed_once_and_as_text() -> Result<()> {
    let _story = Story::begin();
    let directory = ScratchDirectory::new(None)?;
    let mut pair = pair_with_conflicts()?;
    let cluster = json!({"server": format!("http://{}", api_server_of(addresses(&pair))?)});
    let list = |words: &str, code: i32| -> Result<String> {
        let mut command = plugin(&directory, &cluster, "conflicts")?;
        let output = command.args(words.split(' ')).output()?;
        ensure!(output.status.code() == Some(code), "{output:?}");
        let is_text = |byte: &u8| matches!(byte, b'\n' | b' '..=b'~');
        ensure!(output.stdout.iter().all(is_text), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };

    let table = list("dm", 0)?;
    let without_time = |line: &str| {
        line.split_whitespace()
            .skip(1)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let wanted = [
        "DB KEY FIELD LOST ON WON ON RULE COUNT",
        r#"0 "h" "\t\"" "lost\x07" 1/1 "won\xe2\x80\xae" 2/1 later-value 1"#,
        r#"0 "k\x1b[2J\r\n\x00" - "lost\x07" 1/1 "won\xe2\x80\xae" 2/1 later-value 1"#,
    ];
    ensure!(table.lines().map(without_time).eq(wanted), "{table}");

    for (options, key, has_more) in [
        ("--match k*", r"k\x1b[2J\r\n\x00", false),
        ("--limit 1", "h", true),
    ] {
        let listing: Value = serde_json::from_str(&list(&format!("dm -o json {options}"), 0)?)?;
        ensure!(listing["conflicts"][0]["key"] == key, "{listing}");
        ensure!(listing["conflicts"][1].is_null(), "{listing}");
        ensure!(listing["hasMore"] == has_more, "{listing}");
        let yaml: Value = serde_saphyr::from_str(&list(&format!("dm -o yaml {options}"), 0)?)?;
        ensure!(yaml == listing, "{yaml}");
    }

    pair[1].stop()?;
    let partial = list("dm", 1)?;
    let beginning = format!("{table}b did not answer: ");
    ensure!(partial.starts_with(&beginning), "{partial}");
    Ok(())
}

/// Runs `kubectl tandem digest` on two instances. Returns its exit code and output.
fn digest(addresses: [SocketAddr; 2], timeout: &str) -> Result<(Option<i32>, String)> {
    let directory = ScratchDirectory::new(None)?;
    let cluster = json!({"server": format!("http://{}", api_server_of(addresses)?)});
    let mut command = plugin(&directory, &cluster, "digest")?;
    let output = command.args(["dm", "--timeout", timeout]).output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok((output.status.code(), text))
}

/// Forwards one connection to a server that seems to have lost its keys: it gives the digests of an empty database.
fn without_keys(server: SocketAddr) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    thread::spawn(move || -> io::Result<()> {
        let ((mut client, _), mut server) = (listener.accept()?, TcpStream::connect(server)?);
        let (mut replies, mut back) = (server.try_clone()?, client.try_clone()?);
        back.set_nodelay(true)?;
        thread::spawn(move || io::copy(&mut replies, &mut back));
        let mut buffer = [0; 4096];
        while let length @ 1.. = client.read(&mut buffer)? {
            let request = String::from_utf8_lossy(&buffer[..length]);
            let request = request.replace("DIGESTS\r\n$1\r\n0", "DIGESTS\r\n$1\r\n1");
            server.write_all(request.as_bytes())?;
        }
        Ok(())
    });
    Ok(address)
}

#[test]
fn a_digest_ends_under_writes_and_tells_lost_keys_from_late_ones() -> Result<()> {
    let _story = Story::begin();
    let ports = [ports::free()?, ports::free()?];
    let pair = Server::pair(ports, ports, &[])?;
    let ([a, b], at) = (addresses(&pair), pair[0].instance());
    at.ask::<()>(&["SET", "k", "v"])?;
    at.ask::<()>(&["ACL", "SETUSER", "u"])?;
    let (code, text) = thread::scope(|scope| {
        let comparing = scope.spawn(|| digest([a, b], "30s"));
        while !comparing.is_finished() {
            at.ask::<()>(&["INCR", "n"])?;
        }
        comparing.join().expect("it does not panic")
    })?;
    ensure!(code == Some(0) && text.ends_with("equal\n"), "{text}");
    ensure!(text.contains("database 256: 0 keys differ"), "{text}");

    let (code, text) = digest([a, without_keys(b)?], "30s")?;
    ensure!(code == Some(3) && text.contains("only here: k\n"), "{text}");

    let behind = Server::start(&[])?;
    let (code, text) = digest([a, behind.instance().address()], "1s")?;
    ensure!(code == Some(4), "{text}");
    Ok(())
}
