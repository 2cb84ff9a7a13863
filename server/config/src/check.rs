//! Checks for contradictory settings.

use crate::error::{ConfigError, Origin};
use crate::{Address, AuthClients, Config};
use tandem_acl::DEFAULT_USER;
use tandem_proto::ServerId;

/// Settings that contradict each other.
struct Contradiction {
    /// The error is located where the first of these keys was set.
    keys: Vec<&'static str>,
    problem: String,
    remedy: &'static str,
}

fn refuse(
    keys: &[&'static str],
    problem: String,
    remedy: &'static str,
) -> Result<(), Contradiction> {
    Err(Contradiction {
        keys: keys.to_vec(),
        problem,
        remedy,
    })
}

/// Returns the contradictions between settings. `origin` returns where a key was set.
pub(crate) fn check(config: &Config, origin: &dyn Fn(&str) -> Option<Origin>) -> Vec<ConfigError> {
    let results = [
        check_clients(config),
        check_ports(config),
        check_rw_port(config),
        check_external(config),
        check_tls(config),
        check_passwords(config, origin),
        check_pair(config),
        check_primary(config),
    ];
    let locate = |found: Contradiction| ConfigError::Combination {
        origin: found
            .keys
            .into_iter()
            .find_map(origin)
            .unwrap_or(Origin::Default),
        problem: found.problem,
        remedy: found.remedy.to_owned(),
    };
    let found = results.into_iter().filter_map(Result::err);
    found.map(locate).collect()
}

fn check_clients(config: &Config) -> Result<(), Contradiction> {
    if config.maxclients > config.clients_possible {
        return refuse(
            &["maxclients"],
            format!(
                "`maxclients` is {}, and the limit of open files allows {}",
                config.maxclients, config.clients_possible
            ),
            "raise the limit (`ulimit -n`, `LimitNOFILE`) and restart, or give less",
        );
    }
    Ok(())
}

fn check_primary(config: &Config) -> Result<(), Contradiction> {
    if let Some(primary) = &config.replicaof
        && is_self(config, primary)
    {
        return refuse(
            &["replicaof"],
            format!("`replicaof` names this server itself ({primary:#})"),
            "give the host and port of its primary",
        );
    }
    Ok(())
}

fn check_ports(config: &Config) -> Result<(), Contradiction> {
    if config.port == 0 && config.tls_port == 0 && config.unixsocket.is_none() {
        return refuse(
            &["port"],
            "`port` is 0 and there is no `tls-port` or `unixsocket`".to_owned(),
            "give clients one of them",
        );
    }
    if config.tls_port != 0 && [config.port, config.link_port()].contains(&config.tls_port) {
        return refuse(
            &["tls-port", "port"],
            format!(
                "`tls-port` is {}, which clients without TLS or links use",
                config.tls_port
            ),
            "give TLS a port of its own, or set `port 0`",
        );
    }
    let taken = [config.port, config.tls_port, config.link_port()];
    if config.metrics_port != 0 && taken.contains(&config.metrics_port) {
        return refuse(
            &["metrics-port", "port"],
            format!(
                "`metrics-port` is {}, which clients or links use",
                config.metrics_port
            ),
            "give metrics a port of their own, such as 9121",
        );
    }
    let mut others = taken.into_iter().chain(config.rw_port);
    let is_taken = config.sentinel_port == config.metrics_port
        || others.any(|port| port == config.sentinel_port);
    if config.sentinel_port != 0 && is_taken {
        return refuse(
            &["sentinel-port", "port"],
            format!(
                "`sentinel-port` is {}, which clients, links or metrics use",
                config.sentinel_port
            ),
            "give Sentinel clients a port of their own, such as 26379",
        );
    }
    Ok(())
}

fn check_rw_port(config: &Config) -> Result<(), Contradiction> {
    if config.rw_port_writer_only && config.rw_port.is_none() {
        return refuse(
            &["rw-port-writer-only"],
            "`rw-port-writer-only` is set, and there is no `rw-port`".to_owned(),
            "set both, or neither",
        );
    }
    Ok(())
}

fn check_external(config: &Config) -> Result<(), Contradiction> {
    const KEY: &str = "external-port-offset";
    let ports = [
        config.client_port(),
        config.rw_port.unwrap_or(0),
        config.sentinel_port,
    ];
    let highest = ports.into_iter().max().unwrap_or(0);
    let (problem, remedy) = match config.external_port_offset {
        0 if config.external_address.is_some() => (
            "is 0, but `external-address` is set",
            "set both, or neither",
        ),
        0 => return Ok(()),
        _ if !has_password(config) => ("is set, and there is no password", "set `requirepass`"),
        _ if config.rw_port == Some(0) => {
            ("is set, and `rw-port` is `auto`", "give `rw-port` a number")
        }
        offset if highest.checked_add(offset).is_none() => ("leads beyond port 65535", "lower it"),
        _ => return Ok(()),
    };
    refuse(
        &[KEY, "external-address"],
        format!("`{KEY}` {problem}"),
        remedy,
    )
}

fn has_password(config: &Config) -> bool {
    let default = config.users.get(DEFAULT_USER);
    config.requirepass.is_some()
        || config.requirepass_file.is_some()
        || default.is_some_and(|user| !user.is_open())
}

fn check_tls(config: &Config) -> Result<(), Contradiction> {
    let user = if config.tls_port != 0 {
        "tls-port"
    } else if config.tls_replication {
        "tls-replication"
    } else if config.tls_allow_plaintext {
        "tls-allow-plaintext"
    } else {
        return Ok(());
    };
    let needs_authority = config.tls_replication || config.tls_auth_clients != AuthClients::No;
    let files = [
        ("tls-cert-file", &config.tls_cert_file, true),
        ("tls-key-file", &config.tls_key_file, true),
        (
            "tls-ca-cert-file",
            &config.tls_ca_cert_file,
            needs_authority,
        ),
    ];
    let missing = files
        .iter()
        .find(|(_, file, is_needed)| *is_needed && file.is_none());
    let Some((missing, ..)) = missing else {
        return Ok(());
    };
    refuse(
        &[user, missing],
        format!("`{user}` is set without `{missing}`"),
        if *missing == "tls-ca-cert-file" && !config.tls_replication {
            "name the file of the CA that signs the certificates of clients, or set `tls-auth-clients no`"
        } else {
            "name the file, in PEM format"
        },
    )
}

fn check_passwords(
    config: &Config,
    origin: &dyn Fn(&str) -> Option<Origin>,
) -> Result<(), Contradiction> {
    let twice = [
        (
            "requirepass",
            "requirepass-file",
            config.requirepass.is_some() && config.requirepass_file.is_some(),
        ),
        (
            "masterauth",
            "masterauth-file",
            config.masterauth.is_some() && config.masterauth_file.is_some(),
        ),
        (
            "link-secret",
            "link-secret-file",
            config.link_secret.is_some() && config.link_secret_file.is_some(),
        ),
    ];
    for (plain, file, is_twice) in twice {
        // `CONFIG SET` may replace a password from a file until the next start.
        if is_twice && !matches!(origin(file), None | Some(Origin::ConfigSet)) {
            return refuse(
                &[plain, file],
                format!("`{plain}` and `{file}` are both set"),
                "keep one of the two",
            );
        }
    }
    if config.userpass.is_some() && !has_password(config) {
        return refuse(
            &["userpass"],
            "`userpass` is set without `requirepass`, so clients without a password would have all permissions"
                .to_owned(),
            "set `requirepass` to the administrator's password",
        );
    }
    Ok(())
}

fn check_pair(config: &Config) -> Result<(), Contradiction> {
    let parts = [
        ("double-master-ip", !config.double_master_ip.is_empty()),
        ("double-master-port", config.double_master_port != 0),
        (
            "double-master-server-id",
            config.double_master_server_id != ServerId::NONE,
        ),
    ];
    let keys_where = |given| {
        parts
            .into_iter()
            .filter(move |part| part.1 == given)
            .map(|p| p.0)
    };
    let given: Vec<&str> = keys_where(true).collect();
    let missing: Vec<String> = keys_where(false).map(|key| format!("`{key}`")).collect();
    if !given.is_empty() && !missing.is_empty() {
        return refuse(
            &given,
            format!("`{}` is set without {}", given[0], missing.join(" and ")),
            "set all three double-master keys together, or none",
        );
    }
    if let Some(peer) = config.double_master() {
        if config.server_id == ServerId::NONE {
            return refuse(
                &given,
                "a double master needs an id of its own, and `server-id` is not set".to_owned(),
                "set `server-id` to a number from 1 to 2147483647 other than the peer's",
            );
        }
        if config.server_id == peer.server_id {
            return refuse(
                &["double-master-server-id", "server-id"],
                format!(
                    "`server-id` and `double-master-server-id` are both {}",
                    peer.server_id
                ),
                "give each master an id of its own",
            );
        }
        if config.replicaof.is_some() {
            return refuse(
                &["replicaof", "double-master-ip"],
                "`replicaof` and the double-master keys are both set".to_owned(),
                "keep one: a replica of a master, or a master of a pair",
            );
        }
        if is_self(config, &peer.target) {
            return refuse(
                &given,
                format!(
                    "the double-master keys name this server itself ({:#})",
                    peer.target
                ),
                "set `double-master-ip` and `double-master-port` to those of the other master",
            );
        }
    }
    Ok(())
}

/// Whether `address` refers to this server, as far as the configuration shows. Names are not
/// resolved.
fn is_self(config: &Config, address: &Address) -> bool {
    let is_announced = config.replica_announce_ip.as_ref() == Some(&address.host)
        && config.replica_announce_port.unwrap_or(config.client_port()) == address.port;
    let is_bound = address.port == config.client_port()
        && config
            .bind
            .iter()
            .any(|bind| bind.is_reached_by(&address.host));
    is_announced || is_bound
}

/// Returns warnings about valid but risky settings. Password files have been read before.
pub(crate) fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    if config.is_exposed() && !has_password(config) {
        let consequence = if config.protected_mode {
            "clients of other machines are refused"
        } else {
            "any client that reaches this server reads and writes"
        };
        warnings.push(format!(
            "`bind` lets other machines in and there is no password: {consequence}; set `requirepass`"
        ));
    }
    if config.userpass.is_none() && !config.userblacklist.is_empty() {
        warnings.push(
            "`userblacklist` restricts only the clients that log in with `userpass`, which is not set".to_owned(),
        );
    }
    let dials = config.replicaof.is_some() || config.double_master().is_some();
    if dials && config.requirepass.is_some() && config.masterauth.is_none() {
        warnings.push(
            "`requirepass` is set and `masterauth` is not; if the other server has a password, \
             too, it refuses this one until `masterauth` is that password"
                .to_owned(),
        );
    }
    if !config.replica_read_only {
        warnings.push(
            "`replica-read-only no` has no effect: a replica never takes writes of clients; make \
             it a master of a pair to write on both sides"
                .to_owned(),
        );
    }
    if config.repl_ping_replica_period >= config.repl_timeout {
        warnings.push(
            "`repl-ping-replica-period` is not below `repl-timeout`; an idle link will be taken \
             as broken"
                .to_owned(),
        );
    }
    warnings
}
