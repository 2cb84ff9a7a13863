//! Describes a view in the formats of Redis Sentinel. Fields about a Sentinel's own pings and elections are left out.

use super::view::{Member, Replica, Sentinel, View};
use std::net::IpAddr;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::version::REDIS_VERSION;
use tandem_proto::status::quorum::majority_of;
use tandem_proto::{Address, Reply};

/// Writes descriptions for one client.
#[derive(Debug)]
pub(super) struct Describer {
    pub(super) master_name: String,
    /// The address at which the client has reached this instance.
    pub(super) local: IpAddr,
}

impl Describer {
    fn host(&self, address: &Address) -> String {
        match address.host.as_str() {
            "" => self.local.to_canonical().to_string(),
            host => host.to_owned(),
        }
    }

    /// Returns `host port`, the form in events.
    pub(super) fn words(&self, address: &Address) -> String {
        format!("{} {}", self.host(address), address.port)
    }

    /// Returns a replica as the subject of an event.
    pub(super) fn subject(&self, replica: &Address, master: &Address) -> String {
        let (name, master) = (&self.master_name, self.words(master));
        format!(
            "slave {} {} @ {name} {master}",
            self.name(replica),
            self.words(replica)
        )
    }

    fn name(&self, address: &Address) -> String {
        let (host, port) = (self.host(address), address.port);
        format!("{:#}", Address { host, port })
    }

    pub(super) fn address(&self, master: &Member, reply: &mut Reply<'_>) {
        reply.array(2);
        reply.bulk(self.host(&master.address).as_bytes());
        reply.bulk_integer(master.address.port.into());
    }

    pub(super) fn master(&self, master: &Member, view: &View, reply: &mut Reply<'_>) {
        let replicas = view.replicas.len().to_string();
        let fields = [
            ("flags", "master"),
            ("role-reported", "master"),
            ("config-epoch", &master.epoch.to_string()),
            ("num-slaves", &replicas),
            (
                "num-other-sentinels",
                &(view.sentinel_count() - 1).to_string(),
            ),
            ("quorum", &majority_of(view.sentinel_count()).to_string()),
        ];
        self.member(&self.master_name, master, &fields, None, reply);
    }

    pub(super) fn replica(&self, replica: &Replica, view: &View, reply: &mut Reply<'_>) {
        let (flags, link) = match replica.down_since_ms {
            None => ("slave", "ok"),
            Some(_) => ("s_down,slave,disconnected", "err"),
        };
        // Redisson uses a replica only if this is the address of the master.
        let master = view.master.as_ref().map(|it| &it.address);
        let fields = [
            ("flags", flags),
            ("role-reported", "slave"),
            ("master-link-status", link),
            (
                "master-host",
                &master.map_or("?".to_owned(), |it| self.host(it)),
            ),
            ("master-port", &master.map_or(0, |it| it.port).to_string()),
            ("slave-priority", &replica.priority.to_string()),
        ];
        let name = self.name(&replica.member.address);
        self.member(
            &name,
            &replica.member,
            &fields,
            replica.down_since_ms,
            reply,
        );
    }

    pub(super) fn sentinel(&self, sentinel: &Sentinel, reply: &mut Reply<'_>) {
        let (member, since_ms) = (&sentinel.member, sentinel.silent_since_ms);
        let flags = since_ms.map_or("sentinel", |_| "s_down,sentinel,disconnected");
        let fields = [("flags", flags)];
        self.member(&member.instance_id, member, &fields, since_ms, reply);
    }

    /// Libraries skip a member for `s_down`, for `disconnected` or for `s-down-time`, so one that is down has all three.
    fn member(
        &self,
        name: &str,
        member: &Member,
        more: &[(&str, &str)],
        down_since_ms: Option<u64>,
        reply: &mut Reply<'_>,
    ) {
        let down_ms = down_since_ms.map(|since| uptime_ms().saturating_sub(since).to_string());
        let down = down_ms.as_deref().map(|ms| ("s-down-time", ms));
        let (host, port) = (self.host(&member.address), member.address.port.to_string());
        let fields = [
            ("name", name),
            ("ip", &host),
            ("port", &port),
            ("runid", &member.instance_id),
        ];
        reply.map(fields.len() + more.len() + down.iter().len());
        for (field, value) in fields.iter().chain(more).chain(&down) {
            reply.bulk(field.as_bytes());
            reply.bulk(value.as_bytes());
        }
    }

    /// Writes `INFO` with these sections.
    pub(super) fn info(&self, sections: &[&[u8]], view: &View, reply: &mut Reply<'_>) {
        let has = |name: &str| {
            sections
                .iter()
                .any(|it| it.eq_ignore_ascii_case(name.as_bytes()))
        };
        let is_all = sections.is_empty() || ["all", "default", "everything"].into_iter().any(has);
        let mut parts = Vec::new();
        if is_all || has("server") {
            parts.push(format!(
                "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\n"
            ));
        }
        if is_all || has("sentinel") {
            let (name, replicas) = (&self.master_name, view.replicas.len());
            let state = view.master.as_ref().map_or("sdown".to_owned(), |master| {
                format!("ok,address={}", self.name(&master.address))
            });
            parts.push(format!(
                "# Sentinel\r\nsentinel_masters:1\r\nsentinel_tilt:0\r\n\
                 master0:name={name},status={state},slaves={replicas},sentinels={}\r\n",
                view.sentinel_count()
            ));
        }
        reply.verbatim(*b"txt", parts.join("\r\n").as_bytes());
    }
}

/// Writes the reply to `SENTINEL CKQUORUM`: whether a majority of the Sentinels answers.
pub(super) fn quorum(view: &View, reply: &mut Reply<'_>) {
    let others = view.sentinels.iter();
    let usable = 1 + others.filter(|it| it.silent_since_ms.is_none()).count();
    if usable >= majority_of(view.sentinel_count()) {
        reply.simple(&format!(
            "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
        ));
    } else {
        reply.error_display(format_args!(
            "NOQUORUM {usable} usable Sentinels. A majority of the instances does not answer"
        ));
    }
}
