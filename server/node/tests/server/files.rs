//! Configuration files as users of Redis, its forks and Pika have them.

mod mistaken;

use super::support::{Site, bulk, free_port, until};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use tandem_config::{Config, Secret};
use tandem_node::process::start::Running;
use tempfile::TempDir;

/// SHA-256 of `x`.
const HASH_OF_X: &str = "2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881";

/// A directory with the file `main.conf`. In texts and messages, `DIR` stands for its path.
struct Files(TempDir);

impl Files {
    fn new(text: &str) -> Self {
        let files = Self(TempDir::new().expect("a directory"));
        files.write("main.conf", text);
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn root(&self) -> String {
        self.0.path().display().to_string()
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("creates");
        std::fs::write(path, text.replace("DIR", &self.root())).expect("writes");
    }

    fn read(&self, name: &str) -> String {
        let text = std::fs::read_to_string(self.path(name)).expect("reads");
        text.replace(&self.root(), "DIR")
    }

    fn load(&self) -> Result<Config, String> {
        let loaded = Config::load(&[format!("{}/main.conf", self.root())]);
        loaded.map_err(|error| error.to_string().replace(&self.root(), "DIR"))
    }

    fn start(&self) -> Site {
        Site::start(&["--config", &format!("{}/main.conf", self.root())])
    }
}

fn load(text: &str) -> Config {
    Files::new(text).load().expect(text)
}

fn refusal(text: &str) -> String {
    Files::new(text).load().expect_err(text)
}

#[test]
fn harmless_keys_share_a_warning_and_others_have_their_own() {
    let config = load(
        "bind ::1\nlocale-collate \"\"\nsave 1 1\nsave 9 9\narray-slice-size 4096\n\
         rdb-version-check strict\nreplica-weighting-factor 2\nrocksdb-ttl-second : 86400 * 7;\n\
         wash-data: true\nsyslog-enabled yes\n",
    );
    let [own, shared] = config.warnings.as_slice() else {
        panic!("{:?}", config.warnings);
    };
    assert!(own.contains("line 10: `syslog-enabled` has no effect: "));
    assert_eq!(
        shared,
        "these keys are not needed and have no effect: save, array-slice-size, rdb-version-check, \
         replica-weighting-factor, rocksdb-ttl-second, wash-data"
    );
}

#[test]
fn keys_of_other_servers_set_their_equivalents() {
    let config = load(
        "primaryauth a\nserver-threads 2\ncommandlog-execution-slower-than 5\nloglevel nothing\n\
         tcp-backlog 65536\nhz 1000\nbinlog-file-size : 100M\n",
    );
    assert_eq!(config.masterauth, Secret::new("a"));
    assert_eq!((config.io_threads, config.slowlog_log_slower_than), (2, 5));
    assert_eq!((config.hz, config.binlog_file_size), (500, 100 << 20));
}

#[test]
fn one_start_names_all_errors() {
    let files = Files::new(
        "prot 1\nloadmodule a.so\nloadmodule b.so\nuser app on -flushal\ninclude DIR/main.conf\n\
         server-id 1\ndouble-master-ip h\ndouble-master-port x\ntls-port 7\naclfile DIR/users.acl\n",
    );
    files.write("users.acl", "user a oon\nuser b db=1\n");
    let error = files.load().unwrap_err();
    for wanted in [
        "line 1: `prot` is not",
        "line 2: `loadmodule` is not supported",
        "line 3: `loadmodule` is not supported",
        "line 4: `user`, rule 2: Unknown command",
        "line 5: failed to include `DIR/main.conf`: the file includes itself",
        "line 8: `double-master-port` cannot be `x`",
        "line 9: `tls-port` is set without",
        "line 1, rule 1: Syntax error; line 2, rule 1: A user cannot",
    ] {
        assert!(error.contains(wanted), "{wanted} in {error}");
    }
    assert!(
        !error.contains("`double-master-ip` is set without"),
        "{error}"
    );
}

#[test]
fn the_later_line_wins() {
    let config = load(
        "timeout 0\nslaveof h 1\ncluster-enabled yes\ntimeout 300\nreplicaof no one\n\
         cluster-enabled no\n",
    );
    assert_eq!(config.get("timeout").as_deref(), Some("300"));
    assert_eq!(config.replicaof, None);
    let pika = load("timeout : 1\ntimeout : 2\n");
    assert_eq!(pika.get("timeout").as_deref(), Some("2"));
    assert!(pika.warnings[0].contains("which Pika would use"));
}

#[test]
fn a_password_is_read_as_its_server_reads_it() {
    for (text, password) in [
        ("port 1\nrequirepass :abc", ":abc"),
        ("port : 1\nrequirepass :abc", "abc"),
        ("port 1\nrequirepass : abc", "abc"),
        ("requirepass : a\"b'c#\\n", "a\"b'c#\\n"),
        ("requirepass : \"a b\"", "a b"),
        ("requirepass \"\\xc3\\xa9\"", "é"),
        ("# mine\rrequirepass abc\rport 1\r", "abc"),
        ("\u{feff}requirepass abc\r\n", "abc"),
    ] {
        assert_eq!(load(text).requirepass, Secret::new(password), "{text}");
    }
    assert!(refusal("port 1\nhz : 1\nrequirepass :abc").contains("begins with a colon"));
    assert!(refusal("requirepass : abc # mine").contains("comment on a line of its own"));
}

#[test]
fn encodings_do_not_hide_a_line() {
    let files = Files::new("");
    let load = |bytes: &[u8]| {
        std::fs::write(files.path("main.conf"), bytes).unwrap();
        files.load()
    };
    let utf16 =
        |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    let latin = b"# r\xe9glages \xb6\xcb\xbf\xda\nrequirepass abc\n";
    for bytes in [&latin[..], &utf16("\u{feff}# a\r\nrequirepass abc\r\n")] {
        assert_eq!(load(bytes).unwrap().requirepass, Secret::new("abc"));
    }
    assert_eq!(load(latin).unwrap().rewrite(latin).unwrap(), latin);
    assert!(load(b"requirepass \xe9").unwrap_err().contains("UTF-8"));
    assert!(load(&utf16("# a\nrequirepass abc\n")).is_err());
}

#[test]
fn a_missing_bind_is_reported() {
    let mentions = |text| load(text).warnings.iter().any(|w| w.contains("`bind`"));
    assert!(mentions("requirepass a"));
    assert!(!mentions("requirepass a\nbind 127.0.0.1"));
}

#[test]
fn the_first_start_is_refused_next_to_data_of_another_server() {
    for (line, name) in [
        ("", "dump.rdb"),
        ("dbfilename shop.rdb", "shop.rdb"),
        ("", "appendonly.aof"),
        ("", "appendonlydir/appendonly.aof.manifest"),
        ("", "db0/strings/CURRENT"),
    ] {
        let files = Files::new(&format!("dir DIR\n{line}"));
        files.write(name, "data");
        let error = files.load().unwrap_err();
        assert!(
            error.contains("which Tandem does not load; set "),
            "{error}"
        );
        files.write("instance.json", "{}");
        let warnings = files.load().unwrap().warnings;
        assert!(
            warnings.iter().any(|w| w.contains("does not load")),
            "{name}"
        );
    }
}

#[test]
fn relative_paths_begin_at_the_directory_of_redis() {
    let files = Files::new("dir DIR\ninclude more.conf\npidfile t.pid\naclfile users.acl\n");
    files.write("more.conf", "logfile t.log");
    let config = files.load().unwrap();
    let paths = ["t.pid", "users.acl", "t.log"].map(|name| Some(files.path(name)));
    assert_eq!([config.pidfile, config.aclfile, config.logfile], paths);
    assert_eq!(load("db-path : d\npidfile : p").pidfile, Some("p".into()));
}

#[test]
fn a_rewrite_overrides_included_files_and_leaves_them_alone() {
    let main = "timeout 1\ninclude DIR/conf.d/*.conf\ninclude DIR/none/*\nhz 30\n";
    let files = Files::new(main);
    files.write(
        "conf.d/1.conf",
        "timeout 2\nhz 20\nmaxclients 50\nreplicaof h 1\n",
    );
    files.write("conf.d/2.conf", "timeout 3\nmasterauth secret\n");
    files.write("conf.d/.old.conf", "nonsense");
    let mut config = files.load().unwrap();
    assert_eq!((config.get("timeout"), config.hz), (Some("3".into()), 30));
    let changes = [("timeout", "4"), ("hz", "40"), ("maxclients", "10000")];
    config.set(&changes).unwrap();
    config.replicaof = None;
    for _ in 0..2 {
        let path = files.path("main.conf");
        let text = config.rewrite(&std::fs::read(&path).unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
        assert_eq!(
            files.read("main.conf"),
            main.replace("hz 30", "hz 40")
                + "# Written by CONFIG REWRITE\nmaxclients 10000\ntimeout 4\nreplicaof \"\"\n"
        );
        assert_eq!(files.load().unwrap().matching(b"*"), config.matching(b"*"));
    }
}

#[test]
fn a_renamed_command_has_only_its_new_name() {
    let files = Files::new(
        "rename-command FLUSHALL \"\"\nrename-command SET put-1\nrename-command CONFIG setup\n\
         rename-command BLPOP take\nrename-command MIGRATE \"\"\nslowlog-log-slower-than 0\n",
    );
    let site = files.start();
    let mut client = site.client();
    for words in [&["FLUSHALL"][..], &["set", "k", "v"], &[""]] {
        client.fails_with(words, "ERR unknown command");
    }
    let script = ["EVAL", "return redis.call('flushall')", "0"];
    client.fails_saying(&script, "Unknown Redis command");
    client.expect(&[
        ("MULTI", "OK"),
        ("PUT-1 k v", "QUEUED"),
        ("EXEC", "[OK]"),
        ("EVAL return(redis.call('put-1','k','w')) 0", "OK"),
        ("GET k", "w"),
        ("setup SET masterauth hidden", "OK"),
    ]);
    assert!(!client.line("SLOWLOG GET").contains("hidden"));
    let mut waiting = site.client();
    waiting.ask(&["take", "list", "0"]);
    site.wait_for_blocked(1);
    client.expect(&[("RPUSH list a", "1")]);
    assert_eq!(waiting.next_line(), "[list a]");
}

#[test]
fn users_saved_by_redis_work_and_survive_a_password_change() {
    let default = format!("user default on sanitize-payload #{HASH_OF_X} ~* &* alldbs +@all");
    let files = Files::new(&format!(
        "requirepass \"x\"\n{default}\nuser app on >secret ~app:* +get +psync -migrate\n"
    ));
    let mut site = files.start();
    site.client().expect(&[
        ("AUTH x", "OK"),
        ("CONFIG SET requirepass y", "OK"),
        ("CONFIG REWRITE", "OK"),
    ]);
    site.restart();
    let mut client = site.client();
    client.ok(&["AUTH", "y"]);
    assert!(client.line("ACL DELUSER app").contains("edit its line"));
    client.expect(&[
        ("AUTH app secret", "OK"),
        ("GET app:1", "nil"),
        ("GET other", "NOPERM No permissions to access a key"),
    ]);

    let files = Files::new("requirepass x\naclfile DIR/users.acl\n");
    let users = format!("\u{feff}# mine\r{default}\ruser app on nopass +echo +@json\r");
    files.write("users.acl", &users);
    let site = files.start();
    let mut client = site.client();
    client.ok(&["AUTH", "app", "any"]);
    assert_eq!(client.call(&["ECHO", "a"]), bulk("a"));
}

#[test]
fn the_default_user_never_leaves_the_server_open_by_mistake() {
    let site = Files::new("user default on >x ~* +get\n").start();
    site.client().expect(&[
        ("GET k", "NOAUTH Authentication required."),
        ("AUTH x", "OK"),
        ("GET k", "nil"),
    ]);
    let open = load("user default on nopass ~* &* +@all\nrequirepass x\n");
    assert!(open.users.is_empty() && open.requirepass.is_some());
    assert!(refusal("user default\u{a0}off\n").contains("a name without blanks"));
    assert!(refusal("user default off\nrequirepass x\n").contains("remove this line"));
}

#[test]
fn a_unix_socket_serves_clients_without_a_port() {
    let files = Files::new("port 0\ndir DIR\nunixsocket s\nunixsocketperm 770\npidfile t.pid\n");
    let path = files.path("s");
    let listening = UnixListener::bind(&path).unwrap();
    let taken = Running::start(files.load().unwrap()).unwrap_err();
    assert!(
        taken.to_string().contains("another `unixsocket`"),
        "{taken}"
    );
    // The socket file remains, as after a crash.
    drop(listening);
    until("nothing listens", || UnixStream::connect(&path).is_err());
    let running = Running::start(files.load().unwrap()).unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o770);
    assert_eq!(files.read("t.pid"), format!("{}\n", std::process::id()));
    let (mut socket, mut replies) = (UnixStream::connect(&path).unwrap(), String::new());
    socket.write_all(b"SET k v\r\nGET k\r\nQUIT\r\n").unwrap();
    socket.read_to_string(&mut replies).unwrap();
    assert_eq!(replies, "+OK\r\n$1\r\nv\r\n+OK\r\n");
    running.stop();
    assert!(!path.exists() && !files.path("t.pid").exists());
}

#[test]
#[ignore = "needs IPv6"]
fn all_ports_can_listen_on_both_wildcard_addresses() {
    std::net::TcpListener::bind("[::1]:0").expect("this test needs IPv6 on loopback");
    let metrics = free_port().to_string();
    let site = Site::start(&["--bind", "0.0.0.0 ::", "--metrics-port", &metrics]);
    for host in ["127.0.0.1", "::1"] {
        std::net::TcpStream::connect((host, site.port + 2000)).unwrap();
    }
}
