// Adds BullMQ jobs with 50 producers, and completes them with a worker of the same concurrency.
//
//     node --input-type=module --eval SOURCE PORT COUNT

import { Queue, Worker } from 'bullmq';

const CONCURRENCY = 50;
const [port, count] = process.argv.slice(-2).map(Number);
const connection = { host: '127.0.0.1', port };

const queue = new Queue('bench', { connection });
const worker = new Worker('bench', async (job) => job.data.number, { connection, concurrency: CONCURRENCY });
let completed = 0;
const done = new Promise((resolve, reject) => {
  worker.on('completed', () => ++completed === count && resolve());
  worker.on('failed', (_, error) => reject(error));
  worker.on('error', reject);
});

let added = 0;
async function produce() {
  while (added < count) {
    await queue.add('mail', { number: added++, to: 'someone@example.com' }, { removeOnComplete: 1000 });
  }
}

await Promise.all([done, ...Array.from({ length: CONCURRENCY }, produce)]);
await worker.close();
await queue.close();
