//! The command line of an instance, and the configuration file for its password.

use tandem_operator_core::resource::server_config;
use tandem_plan::fleet::{Fleet, GroupKind, HUB_KEY, RW_PORT_KEY};
use tandem_plan::outcome::DesiredInstance;

use crate::error::Error;
use crate::files::atomic::write_private;
use crate::files::layout::Layout;
use crate::files::users;
use crate::net::ports::Ports;

/// Returns the arguments of an instance. It starts without a role, and the controller assigns one.
pub(crate) fn arguments(
    valid: &Fleet,
    layout: &Layout,
    instance: &DesiredInstance,
    ports: &Ports,
) -> Vec<String> {
    let address = ports.instance(&instance.name);
    let mut arguments = vec!["server".to_string()];
    if valid.secret_name.is_some() {
        let path = layout.instance_config(&instance.name);
        arguments.extend(["--config".into(), path.display().to_string()]);
    }
    let fixed = [
        ("port", address.port.to_string()),
        ("bind", address.host),
        ("dir", layout.data(&instance.name).display().to_string()),
        ("server-id", instance.server_id.to_string()),
        ("boot-role", "waiting".to_string()),
    ];
    // A fixed offset would collide with the ports of another resource on this machine.
    let rw = (!valid.config.contains_key(RW_PORT_KEY)).then(|| (RW_PORT_KEY, "auto".to_string()));
    let sentinel = ports.sentinel(&instance.name).into_iter();
    let sentinel = sentinel.flat_map(|port| valid.sentinel_config(port));
    for (key, value) in fixed.into_iter().chain(rw).chain(sentinel) {
        arguments.extend([format!("--{key}"), value]);
    }
    if valid.users_secret.is_some() {
        arguments.extend([
            "--aclfile".into(),
            users::copy_path(layout, valid).display().to_string(),
        ]);
    }
    let group = valid.group_of(&instance.name);
    if group.is_some_and(|group| group.kind == GroupKind::Hub) {
        arguments.extend([format!("--{HUB_KEY}"), "yes".into()]);
    }
    for (key, value) in &valid.derived_config {
        arguments.extend([format!("--{key}"), value.clone()]);
    }
    arguments.extend(server_config::arguments(&valid.config));
    arguments
}

/// Writes the configuration file of an instance, when there is a password.
pub(crate) fn write_config(
    layout: &Layout,
    instance: &DesiredInstance,
    password: Option<&str>,
) -> Result<(), Error> {
    let Some(password) = password else {
        return Ok(());
    };
    let text = format!("requirepass {password}\nmasterauth {password}\n");
    write_private(&layout.instance_config(&instance.name), text.as_bytes())
}
