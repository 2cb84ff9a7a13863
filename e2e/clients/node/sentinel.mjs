// Counts with ioredis through the Sentinel port that is its argument. See python/failover_test.py.

import { setTimeout } from "node:timers/promises";
import Redis from "ioredis";

const options = { sentinels: [{ host: "127.0.0.1", port: Number(process.argv[2]) }], name: "mymaster" };
const replica = new Redis({ ...options, role: "slave" });
console.log("ioredis", (await replica.role())[0]);
replica.disconnect();

const master = new Redis({ ...options, failoverDetector: true });
master.on("error", (error) => console.error("ioredis:", error.message));
for (;;) {
  try {
    console.log("ioredis", String(await master.incr("ioredis")));
  } catch (error) {
    console.error("ioredis:", error.message);
  }
  await setTimeout(10);
}
