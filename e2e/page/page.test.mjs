// A newcomer's first minutes: a real `tandem local`, a real browser, and a client that writes.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { on, once } from "node:events";
import { appendFileSync, copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { chromium } from "playwright-core";

const { TANDEM, CHROMIUM, SCREENSHOTS } = process.env;
const browser = await chromium.launch({ executablePath: CHROMIUM });
after(() => browser.close());

// Runs a program until `stop` is called or the test ends.
function start(t, program, line, env) {
  const child = spawn(program, line.split(" "), { stdio: ["ignore", "pipe", "inherit"], env: { ...process.env, ...env } });
  const ended = once(child, "exit");
  const stop = () => (child.kill("SIGINT"), ended);
  t.after(stop);
  return { lines: createInterface(child.stdout), stop };
}

async function local(t, file, port, env) {
  const { lines, stop } = start(t, TANDEM, `local ${file} --dir ${port} --base-port ${port} --timeout-factor 3`, env);
  for await (const [line] of on(lines, "line", { signal: AbortSignal.timeout(60_000) })) {
    const url = line.match(/live page: (\S+)/)?.[1];
    if (url) return { url, stop };
  }
}

async function open(t, url, options) {
  const page = await browser.newPage(options);
  t.after(() => page.close());
  page.setDefaultTimeout(60_000);
  await page.goto(url);
  const sees = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor({ state: "attached" });
  await sees("#state", "✓ Ready");
  return {
    page,
    sees,
    press: (name) => page.getByRole("button", { name }).click(),
    primary: (group) => page.locator(".group", { has: page.locator("h3", { hasText: group }) }).locator(".primary b").innerText(),
    screenshot: (name) => SCREENSHOTS && page.screenshot({ path: `${SCREENSHOTS}/${name}.png`, fullPage: true }),
  };
}

async function statusOf(url, method, headers) {
  const [response] = await once(request(url, { method, headers }).end(), "response");
  return response.resume().statusCode;
}

test("the default resource shows its mode, and the failover after a kill", async (t) => {
  const { url } = await local(t, "single-master.yaml", 15200);
  const { sees, press, primary, screenshot } = await open(t, url, { viewport: { width: 1180, height: 600 } });
  await sees("#mode", "Quorum mode: a failover loses no acknowledged write.");
  execFileSync("redis-cli", "-p 15200 -r 1000 -i 0.005 INCR visits".split(" "));

  const first = await primary("Group a");
  await press(`Kill ${first}`);
  // It restarts at once, and may be back in time to be elected again.
  await sees("article", new RegExp(`replaces ${first} as the primary.*Old primary is back|${first} is the primary of group a again`));
  await sees("#state", "✓ Ready");
  await screenshot("page");
});

test("the buttons cause faults, and the page and the traces show the repair", async (t) => {
  let traces = "";
  const collector = createServer((spans, response) => spans.on("data", (bytes) => (traces += bytes)).on("end", () => response.end()));
  await once(collector.listen(0, "127.0.0.1").unref(), "listening");
  const OTEL_EXPORTER_OTLP_ENDPOINT = `http://127.0.0.1:${collector.address().port}`;
  const { url, stop } = await local(t, "double-master.yaml", 15400, { OTEL_EXPORTER_OTLP_ENDPOINT });
  const { page, sees, press, primary } = await open(t, url, { viewport: { width: 1180, height: 600 } });

  await sees("#mode", "Async mode: a failover can lose");

  const writer = start(t, "redis-cli", "-p 15403 -r 100000 -i 0.002 INCR visits");
  for (const curve of ["writes", "memory", "disk"]) await sees(`#${curve} b`, /^[1-9]\d/);
  await press(`Cut ${await primary("Group b")}`);
  await sees("#lines text", "✕");
  await sees("#state", "Waiting for");
  await sees("#lag b", /^\d{3}|K/);
  await sees("#state", "✓ Ready");
  await sees("#failovers", "None so far");

  const first = await primary("Group a");
  await press(`Kill ${first}`);
  await sees("article", new RegExp(`replaces ${first}.*signal 9.*Nothing is missing.*Masters linked`));
  await sees("#state", "✓ Ready");
  assert.equal(await page.locator("#lines path:not(.bad)").count(), 3);

  const second = await primary("Group a");
  await press(`Hang ${second}`);
  await sees(`#${second}`, "✕ hung");
  await sees("article", new RegExp(`replaces ${second}.*no answer.*Old primary is back`));

  await writer.stop();
  await stop();
  await sees("#problem", "out of date");
  for (const part of ["reconcile", "DoubleMaster/dm", "FailoverStarted", `make ${second} the primary`]) {
    assert.ok(traces.includes(part), `no span has ${part}`);
  }
});

test("a hub and a remote cluster fit on a phone and need no colour", async (t) => {
  const invite = "kubectl invite shop --as east --to west --remote-resource dm --address 127.0.0.1:18500 --local hub-cluster.yaml";
  copyFileSync("double-master.yaml", "west.yaml");
  appendFileSync("west.yaml", execFileSync(TANDEM, invite.split(" ")));
  const { url } = await local(t, "hub-cluster.yaml", 15500);
  await local(t, "west.yaml", 15700);
  const { page, sees, press, primary, screenshot } = await open(t, url, { viewport: { width: 375, height: 700 }, isMobile: true });
  await page.evaluate(() => (document.documentElement.style.filter = "grayscale(1)"));
  await sees("[id='remote/west']", "✓ Active");
  assert.equal(await page.locator("#lines path").count(), 9);
  await press(`Cut ${await primary("Group tj")}`);
  await sees("h3", "Group tj · Isolated");
  await sees("#lines text", "✕");
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 375);
  await screenshot("page-phone");

  const kill = `${url}api/faults/shop-bj-0/kill`;
  assert.equal(await statusOf(kill, "POST", {}), 404, "a form on another site");
  assert.equal(await statusOf(kill, "POST", { "x-tandem-page": 1, host: "example.org" }), 403, "DNS rebinding");
});

test("the tutorial shows the loser of a conflict, and keys and values stay text", async (t) => {
  const { url } = await local(t, "double-master.yaml", 15300);
  const { page, sees } = await open(t, url);
  await sees("#conflicts", "None so far");
  const section = readFileSync("local.md", "utf8").split("\n## ").find((text) => text.startsWith("See a conflict"));
  const steps = [...section.matchAll(/^ +redis-cli -p 700(\d) (.*)$/gm)].map((match) => match.slice(1));
  const [cut, first, second, heal, get, list] = steps;
  const ask = ([digit, input]) => execFileSync("redis-cli", ["-p", `1530${digit}`], { input, encoding: "utf8" }).trim();
  const odd = String.raw`"<img src=x>\x1b[2J\xe2\x80\xae\xff"`;
  assert.equal(ask(cut), "OK");
  // Both masters have lost their link.
  await page.locator(".card.primary small.bad").nth(1).waitFor();
  for (const step of [first, [2, `HSET ${odd} ${odd} ${odd}`], second, [3, `HSET ${odd} ${odd} plain`], heal]) {
    assert.match(ask(step), /^(OK|1)$/);
  }

  await sees("#conflicts article", /"colour".*later-value.*Lost: "red".*Won: "blue"/);
  await sees("#conflicts article", /Lost: "red".*dm-a, epoch.*Won: "blue".*dm-b, epoch/);
  await sees("#conflicts article", `${odd} ${odd}`);
  await sees("#conflicts article", `Lost: ${odd}`);
  assert.equal(await page.locator("#conflicts img").count(), 0);
  assert.equal(await page.locator("#conflicts article").count(), 2);
  assert.equal(await statusOf(`${url}api/conflicts/DoubleMaster/dm`, "GET", {}), 200);
  // The entries on the page may have come from the other master.
  const signal = AbortSignal.timeout(60_000);
  while (ask(get) !== "blue" || !/^red$/m.test(ask(list))) await delay(100, null, { signal });
});

test("a resource with a password has no buttons and shows no keys", async (t) => {
  copyFileSync("double-master.yaml", "locked.yaml");
  appendFileSync("locked.yaml", "  auth: {secretName: password}\n");
  const { url } = await local(t, "locked.yaml", 15800);
  const { page } = await open(t, url);
  assert.equal(await page.getByRole("button").count(), 0);
  assert.equal(await statusOf(`${url}api/faults/dm-a-0/kill`, "POST", { "x-tandem-page": 1 }), 404);
  assert.equal(await statusOf(`${url}api/conflicts/DoubleMaster/dm`, "GET", {}), 404);
});

test("a sharded cluster shows its partitions and moves above the chosen shard", async (t) => {
  const { url } = await local(t, "sharded.yaml", 15900);
  const { page, sees, press, primary } = await open(t, url);
  await sees("#balance", "✓ Balanced");
  await sees("[id='shard/sc-1']", "8 partitions");
  writeFileSync("sharded.yaml", readFileSync("sharded.yaml", "utf8").replace("shards: 2", "shards: 3"));
  await sees("#moves", /Partition \d+ sc-\d → sc-2/);
  await sees("[id='shard/sc-2']", "5 partitions");

  await page.locator("#shards").getByRole("link", { name: "sc-2" }).click();
  await sees("#services", "sc-2-rw");
  const first = await primary("Group a");
  // After a kill, it could be back in time to be elected again.
  await press(`Hang ${first}`);
  await sees("article", `replaces ${first}`);
});
