//! Terminal output: event lines, and on a terminal a table that is redrawn in place below them.

mod mode;
mod progress;
mod shards;
mod table;

use std::io::{ErrorKind, IsTerminal as _, Stdout, Write as _};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tandem_api::condition::rfc3339;
use tandem_plan::events::{Event, Reason};
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval};

use crate::system::clock::unix_ms;
use crate::system::output::Output;

pub(crate) use mode::describe_mode;
pub use progress::Progress;
pub use shards::render_cluster;
pub use table::{align, render, render_remotes};

/// Capacity of the output queue. Excess lines appear only in the log.
const LINES_MAX: usize = 1024;
/// Minimum interval between redraws of the table.
const DRAW_PAUSE: Duration = Duration::from_millis(250);
const WIDTH_DEFAULT: usize = 160;

/// Sends announcements to the user and the log.
#[derive(Debug, Clone)]
pub struct Announcer {
    lines: mpsc::Sender<Announcement>,
    /// Start of every message.
    prefix: String,
}

/// An event or an informational line for the user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Announcement {
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// Event reason, or `None` for an informational line.
    pub reason: Option<Reason>,
    pub message: String,
    /// The part of the message that is new to the reader of a terminal, if there is any.
    news: Option<String>,
}

impl Announcement {
    /// Returns the line for a terminal, or `None` if it would only repeat an earlier one.
    pub(crate) fn line(&self) -> Option<String> {
        let news = self.news.as_ref()?;
        let time = rfc3339(self.at_ms);
        let clock = time.get(11..23).unwrap_or_default();
        Some(format!("{clock} {news}"))
    }
}

impl Announcer {
    /// Creates an announcer and the receiver of its announcements.
    pub fn channel() -> (Self, mpsc::Receiver<Announcement>) {
        let (lines, out) = mpsc::channel(LINES_MAX);
        let prefix = String::new();
        (Self { lines, prefix }, out)
    }

    /// Returns an announcer whose messages begin with the name of a resource.
    #[must_use]
    pub fn about(&self, name: &str) -> Self {
        Self {
            lines: self.lines.clone(),
            prefix: format!("{name}: "),
        }
    }

    /// Announces an informational line.
    pub fn say(&self, line: impl Into<String>) {
        let line: String = line.into();
        self.send(None, &line, Some(&line));
    }

    /// Announces an event.
    pub fn event(&self, event: &Event) {
        self.sequel(event, Some(&event.message));
    }

    /// Announces an event that repeats parts of an earlier one. A terminal shows only the `news`.
    pub(crate) fn sequel(&self, event: &Event, news: Option<&str>) {
        self.send(Some(event.reason), &event.message, news);
    }

    fn send(&self, reason: Option<Reason>, message: &str, news: Option<&str>) {
        let message = format!("{}{message}", self.prefix);
        let word = reason.map_or_else(String::new, |reason| reason.to_string());
        tracing::info!(reason = word, event = %message, "event");
        let announcement = Announcement {
            at_ms: unix_ms(),
            reason,
            message,
            news: news.map(|news| format!("{}{news}", self.prefix)),
        };
        if self.lines.try_send(announcement).is_err() {
            tracing::warn!("event dropped, the queue is full or closed");
        }
    }
}

/// Shows events, and on a terminal the table, until both sources end.
pub async fn show<S: Clone + Default + PartialEq>(
    mut lines: mpsc::Receiver<Announcement>,
    mut status: watch::Receiver<S>,
    render: fn(&S) -> String,
) {
    let mut screen = Screen::new();
    let mut ticks = interval(DRAW_PAUSE);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            line = lines.recv() => match line {
                Some(announcement) => {
                    if let Some(line) = announcement.line() {
                        screen.line(&line);
                    }
                }
                None => return,
            },
            _ = ticks.tick(), if screen.is_terminal => {
                if status.has_changed().is_ok() {
                    let latest = status.borrow_and_update().clone();
                    if latest != S::default() {
                        screen.table(&render(&latest));
                    }
                }
            }
        }
    }
}

/// Standard output and the table that it currently shows. Writes never wait for a stopped terminal; the log has the
/// lines that it misses.
struct Screen {
    output: Output<Stdout>,
    is_terminal: bool,
    drawn: Vec<String>,
}

impl Screen {
    fn new() -> Self {
        Self {
            output: Output::new(std::io::stdout()),
            is_terminal: std::io::stdout().is_terminal(),
            drawn: Vec::new(),
        }
    }

    fn line(&mut self, line: &str) {
        let drawn = std::mem::take(&mut self.drawn);
        let mut text = erase(drawn.len());
        text.push_str(line);
        text.push('\n');
        for row in &drawn {
            text.push_str(row);
            text.push('\n');
        }
        self.drawn = drawn;
        self.output.put(&text);
    }

    fn table(&mut self, table: &str) {
        let width = width();
        let rows: Vec<String> = table
            .lines()
            .map(|line| line.chars().take(width.saturating_sub(1)).collect())
            .collect();
        if rows == self.drawn {
            return;
        }
        let mut text = erase(self.drawn.len());
        for row in &rows {
            text.push_str(row);
            text.push('\n');
        }
        self.drawn = rows;
        self.output.put(&text);
    }
}

/// Moves up over the table and clears what is below.
fn erase(rows: usize) -> String {
    if rows == 0 {
        String::new()
    } else {
        format!("\x1b[{rows}A\x1b[J")
    }
}

fn width() -> usize {
    rustix::termios::tcgetwinsize(std::io::stdout())
        .ok()
        .map(|size| usize::from(size.ws_col))
        .filter(|width| *width > 0)
        .unwrap_or(WIDTH_DEFAULT)
}

/// Writes to standard error, ignoring failures.
pub fn complain(text: &str) {
    progress::erase();
    drop(std::io::stderr().write_all(text.as_bytes()));
}

/// Whether output was lost, for example on a full disk.
static IS_OUTPUT_LOST: AtomicBool = AtomicBool::new(false);

/// Writes to standard output, and waits for a slow reader. A closed pipe is ignored.
pub fn put(text: &str) {
    progress::erase();
    let mut out = std::io::stdout().lock();
    if let Err(error) = out.write_all(text.as_bytes()).and_then(|()| out.flush())
        && error.kind() != ErrorKind::BrokenPipe
        && !IS_OUTPUT_LOST.swap(true, Ordering::Relaxed)
    {
        complain(&format!("tandem: failed to write the output: {error}\n"));
    }
}

/// Returns the exit code of a command that has done its work: a failure if [`put`] has lost output.
pub fn exit_code() -> ExitCode {
    u8::from(IS_OUTPUT_LOST.load(Ordering::Relaxed)).into()
}
