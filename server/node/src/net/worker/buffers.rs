//! Keeps the buffers of all clients within `maxmemory-clients`.

use std::sync::atomic::Ordering;

use super::Worker;
use tandem_instance::base::inbox::Message;

impl Worker {
    /// Counts the buffers of a connection after they have changed.
    #[inline]
    pub(super) fn count_buffers(&mut self, index: usize) {
        let Some(connection) = self.connections.get(index) else {
            return;
        };
        let buffers = &self.server.clients.buffers;
        if buffers.count(
            &connection.session.live.counted_bytes,
            connection.held_bytes(),
        ) {
            self.evict_clients();
        }
    }

    #[cold]
    fn evict_clients(&mut self) {
        for (id, client) in self.server.clients.evict() {
            tracing::warn!(
                client = id,
                "client disconnected: the buffers of all clients exceed `maxmemory-clients`"
            );
            self.server
                .stats
                .evicted_clients
                .fetch_add(1, Ordering::Relaxed);
            // The message is read only in the next turn, and other clients may need the memory in this one.
            if let Some((_, own)) = self
                .connections
                .iter_mut()
                .find(|(_, it)| it.session.id == id)
            {
                own.abort();
            }
            client.inbox.send(Message::Kill(id));
        }
    }
}
