//! A TTL lasts for the requested time, however clocks are set.

use crate::support::{Client, Site, converged, pair_on, simple, star_on, until};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use tandem_instance::base::machine::{Clocks, Machine, SystemClocks};
use tandem_merge::steady::Reading;
use tandem_proto::value::Value;

const HOUR_MS: i64 = 3_600_000;

/// Simulated clocks that a test can set or advance.
#[derive(Debug, Clone, Default)]
struct Time(Arc<[AtomicI64; 2]>);

impl Time {
    /// Sets the wall clock forward, or back.
    fn set_by(&self, ms: i64) {
        self.0[1].fetch_add(ms * 1000, Ordering::Relaxed);
    }

    /// Advances both clocks.
    fn pass(&self, ms: i64) {
        self.0[0].fetch_add(ms * 1000, Ordering::Relaxed);
        self.set_by(ms);
    }

    fn machine(&self) -> Machine {
        Machine {
            clocks: Arc::new(self.clone()),
            ..Machine::default()
        }
    }
}

impl Clocks for Time {
    fn read(&self) -> Reading {
        let real = SystemClocks.read();
        Reading {
            uptime_us: real.uptime_us + self.0[0].load(Ordering::Relaxed),
            wall_us: real.wall_us + self.0[1].load(Ordering::Relaxed),
        }
    }

    fn boot_id(&self) -> String {
        "one".to_owned()
    }
}

fn exists(client: &mut Client, key: &str) -> bool {
    client.integer(&["EXISTS", key]) == 1
}

/// Sets a key with a TTL of a minute, and checks that it lasts that long.
#[track_caller]
fn assert_lasts_a_minute(client: &mut Client, time: &Time, key: &str) {
    client.ok(&["SET", key, "1", "PX", "60000", "NX"]);
    assert_eq!(
        client.call(&["SET", key, "2", "PX", "60000", "NX"]),
        Value::Null
    );
    time.pass(50_000);
    assert!(exists(client, key), "gone early");
    time.pass(11_000);
    assert!(!exists(client, key), "the key outlived its TTL");
}

#[test]
fn a_ttl_lasts_although_the_wall_clock_is_set() {
    let time = Time::default();
    let site = Site::start_on(&[], time.machine());
    let mut client = site.client();
    for step in [5_000, -5_000, HOUR_MS, -HOUR_MS, -HOUR_MS] {
        client.ok(&["SET", "before", "1", "PX", "60000"]);
        time.set_by(step);
        assert!(exists(&mut client, "before"), "{step}");
        assert_lasts_a_minute(&mut client, &time, "after");
        assert!(!exists(&mut client, "before"), "{step}");
    }
}

#[test]
fn a_ttl_lasts_although_the_wall_clock_is_set_while_the_server_is_down() {
    let time = Time::default();
    let mut site = Site::prepare(&[]);
    for step in [HOUR_MS, -HOUR_MS] {
        site.begin_on(time.machine());
        site.client().ok(&["SET", "k", "1", "PX", "60000"]);
        site.end();
        time.set_by(step);
        site.begin_on(time.machine());
        let mut client = site.client();
        time.pass(50_000);
        assert!(exists(&mut client, "k"), "{step}");
        time.pass(11_000);
        assert!(!exists(&mut client, "k"), "{step}");
        site.end();
    }
}

#[test]
fn a_ttl_lasts_although_the_other_masters_clock_is_ahead() {
    for ahead_ms in [5_000, HOUR_MS] {
        let times = [Time::default(), Time::default()];
        times[1].set_by(ahead_ms);
        let (one, two) = pair_on(&[], [times[0].machine(), times[1].machine()]);
        two.client().ok(&["SET", "theirs", "1"]);
        converged(&one, &two);

        let mut client = one.client();
        client.ok(&["SET", "l", "1", "NX", "PX", "2000"]);
        assert!(exists(&mut client, "l"), "{ahead_ms}");
        times[0].pass(1_000);
        assert!(exists(&mut client, "l"), "{ahead_ms}");

        // A key stamped by the fast clock expires by the clock of the instance that set the TTL.
        assert_eq!(client.integer(&["PEXPIRE", "theirs", "2000"]), 1);
        assert!(exists(&mut client, "theirs"), "{ahead_ms}");
        times[0].pass(2_100);
        assert!(!exists(&mut client, "theirs"), "{ahead_ms}");
        assert!(!exists(&mut client, "l"), "{ahead_ms}");
    }
}

#[test]
fn a_member_whose_clock_is_ahead_raises_an_alarm_and_wins_only_until_it_is_corrected() {
    const AHEAD_MS: i64 = 600_000;
    let times = [Time::default(), Time::default()];
    times[0].set_by(AHEAD_MS);
    let [mut hub, ahead, right] = star_on(&[], times.each_ref().map(Time::machine));
    let winner_of_conflict = |hub: &mut Site| {
        hub.end();
        ahead.client().ok(&["SET", "k", "earlier"]);
        for time in &times {
            time.pass(1_000);
        }
        right.client().ok(&["SET", "k", "later"]);
        hub.begin();
        converged(&ahead, &right);
        right.client().text(&["GET", "k"])
    };
    assert_eq!(winner_of_conflict(&mut hub), "earlier");
    for site in [&hub, &right] {
        until("the skew is reported", || {
            site.status().clock_skew_ms > 500_000
        });
    }
    right.client().ok(&["SET", "k", "informed"]);
    converged(&ahead, &right);
    assert_eq!(ahead.client().text(&["GET", "k"]), "informed");

    // The instance slews towards the corrected clock by 1 % of the elapsed time.
    times[0].set_by(-AHEAD_MS);
    for time in &times {
        time.pass(101 * AHEAD_MS);
    }
    until("the later write wins", || {
        winner_of_conflict(&mut hub) == "later"
    });
}

/// Clocks that pause an I/O thread directly after it has read them, while a test holds `gate`.
#[derive(Default)]
struct Pausing {
    time: Time,
    gate: Mutex<()>,
    has_paused: AtomicBool,
}

impl Clocks for Pausing {
    fn read(&self) -> Reading {
        let reading = self.time.read();
        if std::thread::current().name() == Some("tandem-io") && self.gate.is_locked() {
            self.has_paused.store(true, Ordering::SeqCst);
            drop(self.gate.lock());
        }
        reading
    }

    fn boot_id(&self) -> String {
        self.time.boot_id()
    }
}

#[test]
fn a_ttl_does_not_begin_before_its_request_was_sent() {
    let clocks = Arc::new(Pausing::default());
    let mut site = Site::prepare(&["--io-threads", "1"]);
    site.begin_on(Machine {
        clocks: clocks.clone(),
        ..Machine::default()
    });
    let mut client = site.client();
    client.ok(&["SET", "other", "1"]);
    let gate = clocks.gate.lock();
    client.send(b"SET lock 1 ");
    until("a turn begins", || clocks.has_paused.load(Ordering::SeqCst));
    clocks.time.pass(100_000);
    client.send(b"PX 60000\r\n");
    drop(gate);
    assert_eq!(client.reply(), simple("OK"));
    assert!(exists(&mut client, "lock"));
}

#[test]
fn absolute_times_follow_the_wall_clock() {
    let time = Time::default();
    let site = Site::start_on(&[], time.machine());
    let mut client = site.client();
    time.set_by(HOUR_MS);
    let now_ms = time.read().wall_us / 1000;
    let end = (now_ms + 60_000).to_string();
    client.ok(&["SET", "k", "1", "PXAT", &end]);
    let left = client.integer(&["PTTL", "k"]);
    assert!((50_000..=60_000).contains(&left), "{left}");
    let shown = client.integer(&["PEXPIRETIME", "k"]);
    assert!(shown.abs_diff(now_ms + 60_000) < 100, "{shown}");
    time.pass(61_000);
    until("the key ends", || !exists(&mut client, "k"));
}
