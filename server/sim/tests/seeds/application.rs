//! An application that uses only `-rw`, or the master of one member of a hub. Its clients follow routes late, time
//! out, close and connect again.

use crate::client::Client;
use crate::failure::Failure;
use crate::instance::Pause;
use crate::network::{CLIENTS, Packet, Request, State};
use crate::world::World;

/// Longest delay of a packet.
const DELAY_MS_MAX: usize = 20;
/// Longest time until a packet is sent again, after the network or a frozen machine has dropped it.
const RETRANSMISSION_MS_MAX: usize = 300;

impl World {
    pub(crate) fn packet_due(&mut self) -> u64 {
        self.now_ms + self.random.below(DELAY_MS_MAX) as u64
    }

    /// Holds back the packets that cannot arrive now, and forgets connections that both ends have closed.
    pub(crate) fn move_packets(&mut self) {
        let mut open = std::mem::take(&mut self.network.open);
        open.retain(|_, one| {
            !one.is_abandoned || (one.is_established && one.state != State::Closed)
        });
        for connection in open.values_mut() {
            let instance = &self.instances[connection.to];
            let is_frozen = matches!(instance.pause, Some((Pause::Machine, _)));
            let is_blocked = is_frozen || self.is_cut(connection.from, connection.to);
            connection.is_established |= !is_blocked;
            if is_blocked {
                let wait_ms = self.settings.step_ms_max + self.random.below(RETRANSMISSION_MS_MAX);
                let close_ms = self.random.pick(&[0, 0, 0, 200]);
                let (requests, replies) = (&mut connection.requests.0, &mut connection.replies.0);
                for (due_ms, packet) in requests.iter_mut().chain(replies) {
                    let is_close = matches!(packet, Packet::Close);
                    *due_ms = self.now_ms + wait_ms as u64 + u64::from(is_close) * close_ms;
                }
            } else if instance.store.is_none() && connection.state != State::Closed {
                connection.state = State::Closed;
                connection.replies.send(Packet::Reset, self.now_ms);
            }
        }
        self.network.open = open;
    }

    pub(crate) fn run_clients(&mut self) -> Result<(), Failure> {
        let mut clients = std::mem::take(&mut self.clients);
        for (number, client) in clients.iter_mut().enumerate() {
            if let Some(trouble) = self.await_reply(number, client)? {
                self.report.given_up += 1;
                self.say(|| format!("client {number} gives up: {trouble}"));
                if self.settings.is_calm {
                    return Err(Failure::new("refused in a planned move", trouble));
                }
            }
            if client.pending.is_none() && !self.is_healing {
                let key = self.ledger.next();
                let request = client.next_request(key, self.now_ms, &mut self.random);
                client.pending = Some((request, self.now_ms));
                self.send_request(client);
            } else if client.connection.is_none() {
                self.send_request(client);
            }
        }
        self.clients = clients;
        Ok(())
    }

    /// Sends the pending request, over a new connection if there is none.
    fn send_request(&mut self, client: &mut Client) {
        let Some((request, _)) = client.pending else {
            return;
        };
        if client.connection.is_none() {
            let routed = self.history.routed(self.now_ms - client.route_delay_ms);
            let target = self.master_of(1).filter(|_| !self.is_leaving(1)).or(routed);
            client.connection = target.map(|to| self.network.connect(CLIENTS, to));
        }
        if let Some(id) = client.connection {
            let due_ms = self.packet_due();
            self.network
                .send(id, Packet::Request(request, None), due_ms);
        }
    }

    /// Takes the reply to the pending request, if it has come. Returns why the client gives that request up.
    fn await_reply(
        &mut self,
        number: usize,
        client: &mut Client,
    ) -> Result<Option<String>, Failure> {
        let now_ms = self.now_ms;
        let packet = client.connection;
        let packet = packet.and_then(|id| self.network.receive(id, now_ms));
        let Some((request, since_ms)) = client.pending else {
            self.hang_up(client);
            return Ok(None);
        };
        let trouble = match packet {
            Some(Packet::Reply(Some(value))) => {
                self.say(|| format!("client {number} gets {value} for {request:?}"));
                (client.pending, client.unset) = (None, None);
                self.report.acknowledged += 1;
                if self.random.in_thousand(client.reconnects) {
                    self.hang_up(client);
                }
                let is_new = self.history.acknowledged(request, value, now_ms);
                if !is_new && (self.settings.is_calm || self.settings.has_unique_ids()) {
                    let text = format!("id {value} was handed out twice");
                    return Err(Failure::new("duplicate id", text));
                }
                return Ok(None);
            }
            _ if now_ms >= since_ms + client.timeout_ms => "a timeout",
            None => return Ok(None),
            // The instance has closed the connection between two commands. The client repeats its request.
            Some(Packet::Close) if self.settings.is_calm || request == Request::NextId => {
                self.hang_up(client);
                return Ok(None);
            }
            Some(Packet::Reply(None)) => "an error",
            Some(_) => "a lost connection",
        };
        client.pending = None;
        self.hang_up(client);
        Ok(Some(format!("{request:?} ends in {trouble}")))
    }

    fn hang_up(&mut self, client: &mut Client) {
        if let Some(id) = client.connection.take() {
            let due_ms = self.packet_due();
            self.network.abandon(id, due_ms);
        }
    }
}
