//! The encoded commands for one record.

use tandem_proto::value::encode_command_into;

/// Number of arguments from which a command on many elements is continued in another one.
const ARGUMENTS_MAX: usize = 1024;

/// Commands that a follower runs as one transaction.
#[derive(Debug)]
pub struct Commands {
    bytes: Vec<u8>,
    count: usize,
    /// Commands that follow the transaction, because a server that does not know them would discard all of it.
    optional: Vec<u8>,
    bytes_max: usize,
    is_too_large: bool,
    /// Whether the commands may use forms that Redis 7.0 lacks, to state a change exactly.
    pub(crate) is_for_tandem: bool,
}

impl Commands {
    /// Begins a transaction of at most `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes: Vec::new(),
            count: 0,
            optional: Vec::new(),
            bytes_max,
            is_too_large: false,
            is_for_tandem: false,
        }
    }

    /// Like [`Self::new`], for commands that Tandem runs.
    pub fn for_tandem(bytes_max: usize) -> Self {
        Self {
            is_for_tandem: true,
            ..Self::new(bytes_max)
        }
    }

    /// Checks that there is room for this many bytes. If not, the transaction is given up.
    pub(crate) fn admit(&mut self, bytes: usize) -> bool {
        self.is_too_large |= self.bytes.len() + self.optional.len() + bytes > self.bytes_max;
        !self.is_too_large
    }

    /// Appends a command.
    pub fn push(&mut self, args: &[&[u8]]) {
        if self.admit(args.iter().map(|arg| arg.len()).sum()) {
            encode_command_into(args, &mut self.bytes);
            self.count += 1;
        }
    }

    /// Appends a command that Redis 7.0 lacks.
    pub(crate) fn push_optional(&mut self, args: &[&[u8]]) {
        if self.admit(args.iter().map(|arg| arg.len()).sum()) {
            encode_command_into(args, &mut self.optional);
        }
    }

    /// Appends `name key arguments...` for the elements that `fill` passes to its argument, if there are any.
    pub(crate) fn push_many(
        &mut self,
        (name, key): (&[u8], &[u8]),
        fill: impl FnOnce(&mut dyn FnMut(&[&[u8]])),
    ) {
        let (mut args, mut bytes) = (Vec::new(), 0);
        let push = |commands: &mut Self, args: Vec<Vec<u8>>| {
            if !args.is_empty() {
                let rest = args.iter().map(Vec::as_slice);
                commands.push(&[name, key].into_iter().chain(rest).collect::<Vec<_>>());
            }
        };
        fill(&mut |element| {
            bytes += element.iter().map(|arg| arg.len()).sum::<usize>();
            if self.admit(bytes) {
                args.extend(element.iter().map(|arg| arg.to_vec()));
            }
            if args.len() >= ARGUMENTS_MAX {
                push(self, std::mem::take(&mut args));
                bytes = 0;
            }
        });
        push(self, args);
    }

    /// Returns the commands, between `MULTI` and `EXEC` if there are several, or `None` if they are too large.
    pub fn finish(self) -> Option<Vec<u8>> {
        let (begin, end): (&[u8], &[u8]) = match self.count {
            0 | 1 => (b"", b""),
            _ => (b"*1\r\n$5\r\nMULTI\r\n", b"*1\r\n$4\r\nEXEC\r\n"),
        };
        (!self.is_too_large).then(|| [begin, &self.bytes, end, &self.optional].concat())
    }
}

/// Formats an argument.
pub(crate) fn word(value: impl std::fmt::Display + Copy) -> Vec<u8> {
    value.to_string().into_bytes()
}
