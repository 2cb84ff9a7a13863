//! The listener of `unixsocket`, and its file.

use mio::net::UnixListener;
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs::Permissions;
use std::io;
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

/// A listening socket whose file is removed when the value is dropped.
pub(super) struct UnixSocket {
    pub(super) listener: UnixListener,
    path: PathBuf,
}

impl UnixSocket {
    /// Listens at `path`, replacing the socket of a process that has ended. A `mode` of 0 leaves
    /// the permissions to the umask.
    pub(super) fn bind(path: &Path, mode: u32, backlog: i32) -> io::Result<Self> {
        let is_socket = path
            .symlink_metadata()
            .is_ok_and(|file| file.file_type().is_socket());
        let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
        if is_socket && mio::net::UnixStream::connect(path).is_err_and(is_refused) {
            std::fs::remove_file(path)?;
        }
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        socket.bind(&SockAddr::unix(path)?)?;
        socket.listen(backlog)?;
        let bound = Self {
            listener: UnixListener::from_std(socket.into()),
            path: path.to_owned(),
        };
        if mode != 0 {
            std::fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        Ok(bound)
    }

    /// Accepts a connection.
    ///
    /// NOTE: It has the type of a TCP connection, because workers only read, write and shut down
    /// their sockets. Addresses and TCP options are not available.
    pub(super) fn accept(&self) -> io::Result<TcpStream> {
        let (socket, _) = self.listener.accept()?;
        Ok(OwnedFd::from(UnixStream::from(socket)).into())
    }
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.path));
    }
}
