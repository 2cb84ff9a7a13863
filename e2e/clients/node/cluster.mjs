// Counts with ioredis in the cluster whose first port is its argument. See python/cluster_test.py.

import { setTimeout } from "node:timers/promises";
import Redis from "ioredis";

const COUNTERS = 16;

const cluster = new Redis.Cluster([{ host: "127.0.0.1", port: Number(process.argv[2]) }], { scaleReads: "slave" });
cluster.on("error", (error) => console.error("ioredis:", error.message));
for (let turn = 0; ; turn++) {
  const key = `ioredis:${turn % COUNTERS}`;
  try {
    const number = await cluster.incr(key);
    await cluster.get(key);
    console.log(key, String(number));
  } catch (error) {
    console.error("ioredis:", error.message);
  }
  await setTimeout(10);
}
