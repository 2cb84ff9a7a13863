// Counts with ioredis and node-redis. See python/failover_test.py.

import { setTimeout } from "node:timers/promises";
import Redis from "ioredis";
import { createClient, createCluster, createSentinel, TimeoutReadError } from "redis";

function connectIoredis(mode, nodes) {
  const timeouts = { connectTimeout: 2000, socketTimeout: 2000 };
  if (mode === "sentinel") {
    const sentinels = { sentinels: nodes, name: "mymaster", sentinelCommandTimeout: 1000, failoverDetector: true };
    return new Redis({ ...sentinels, ...timeouts });
  }
  if (mode === "cluster") {
    const scaleReads = "slave"; // Optional: read from replicas.
    return new Redis.Cluster(nodes, { redisOptions: timeouts, slotsRefreshInterval: 2000, scaleReads });
  }
  return new Redis({ ...nodes[0], ...timeouts });
}

function connectNodeRedis(mode, nodes) {
  const socket = { connectTimeout: 2000, socketTimeout: 2000, reconnectStrategy: () => 200 };
  const commandOptions = { timeout: 2000, rejectInFlight: true };
  const options = { socket, commandOptions, pingInterval: 1000 };
  const first = { ...options, socket: { ...socket, ...nodes[0] } };
  if (mode === "sentinel") {
    const clients = { nodeClientOptions: options, sentinelClientOptions: options };
    const sentinel = createSentinel({ name: "mymaster", sentinelRootNodes: nodes, ...clients });
    return sentinel.on("error", console.error).connect();
  }
  const cluster = { rootNodes: [first], defaults: options, topologyRefreshOnReconnectionAttemptStrategy: 1000 };
  const client = mode === "cluster" ? createCluster({ ...cluster, commandOptions }) : createClient(first);
  // Every request resets `socketTimeout`, so a busy client has to reconnect when its ping times out.
  const reconnect = async (error) => {
    if (!(error instanceof TimeoutReadError) || !client.isOpen) return;
    client.destroy();
    while (!client.isOpen) await client.connect().catch(() => setTimeout(200));
  };
  return client.on("error", console.error).on(mode === "cluster" ? "node-error" : "error", reconnect).connect();
}

const [mode, ...addresses] = process.argv.slice(2);
const nodes = addresses.map((address) => address.split(":")).map(([host, port]) => ({ host, port: Number(port) }));

async function retry(name, work) {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      console.error(new Date(), name, String(error));
      await setTimeout(50);
    }
  }
}

async function count(name, client) {
  const keys = [...process.env.TAGS].map((tag) => `${mode}/${name}:{${tag}}`);
  // An application keeps sending requests while earlier ones wait, which defeats an idle timeout.
  setInterval(() => Promise.allSettled(keys.map(async (key) => client.get(key))), 500);
  for (;;) {
    for (const key of keys) {
      const number = await retry(name, () => client.get(key).then(() => client.incr(key)));
      console.log(key, String(number));
      await setTimeout(50);
    }
  }
}

if (mode === "sentinel") {
  const replica = new Redis({ sentinels: nodes, name: "mymaster", role: "slave" });
  console.log("ioredis", (await replica.role())[0]);
  replica.disconnect();
}
if (mode === "defaults") {
  count("ioredis", new Redis({ sentinels: nodes, name: "mymaster" }).on("error", console.error));
  const options = { sentinelRootNodes: nodes, name: "mymaster" };
  count("node-redis", await retry("node-redis", () => createSentinel(options).on("error", console.error).connect()));
} else {
  count("ioredis", connectIoredis(mode, nodes).on("error", console.error));
  count("node-redis", await retry("node-redis", () => connectNodeRedis(mode, nodes)));
}
