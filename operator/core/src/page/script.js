// Polls the API of page.rs and draws it. Texts become text nodes, never markup.

const INTERVAL_MS = 500;
const JOURNAL_INTERVAL_MS = 2000;
const QUOTED_CHARS_MAX = 256;
const SVG_TAGS = ["svg", "path", "text", "polyline", "line", "rect"];
const PHASES = {
  detected: "Decided",
  rw_switched: "-rw switched",
  claimed: "Epoch claimed",
  promoted: "Promoted",
  slot_switched: "Group's Service switched",
  repointed: "Replicas follow",
  paired: "Masters linked",
  tail_taken: "Old primary is back",
  tail_lost: "Last writes lost",
};

const byId = (id) => document.getElementById(id);
const sign = (isWell) => (isWell ? "✓" : "✕");
const tone = (isWell) => ({ class: isWell ? "" : "bad" });
const count = new Intl.NumberFormat("en", { notation: "compact" }).format;
const answers = (member) => ["primary", "double_master", "replica", "waiting"].includes(member?.role);
const flows = (state) => ["Active", "Lagging", "Syncing", "streaming", "full_resync"].includes(state);

function bytes(number) {
  const power = Math.min(4, Math.floor(Math.log2(number || 1) / 10));
  return `${Number((number / 1024 ** power).toFixed(1))} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

function tag(name, attributes, ...children) {
  const node = SVG_TAGS.includes(name)
    ? document.createElementNS("http://www.w3.org/2000/svg", name)
    : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  node.append(...children.flat(2).filter(Boolean));
  return node;
}

// Changes only what differs, so that focus, selections and animations survive an update.
function patch(parent, wanted) {
  const nodes = [...wanted.childNodes];
  while (parent.childNodes.length > nodes.length) parent.lastChild.remove();
  nodes.forEach((node, index) => {
    const old = parent.childNodes[index];
    if (!old) return parent.append(node);
    if (old.isEqualNode(node)) return;
    if (!node.tagName || old.tagName !== node.tagName || old.id !== node.id) return old.replaceWith(node);
    for (const key of old.getAttributeNames()) if (!node.hasAttribute(key)) old.removeAttribute(key);
    for (const { name, value } of node.attributes) old.setAttribute(name, value);
    patch(old, node);
  });
}

const show = (id, ...children) => patch(byId(id), tag("div", {}, ...children));

// The links that an instance receives over. It may not have noticed yet that a source is gone.
function linksOf(member, status) {
  const source = (link) => status.members.find((other) => other.name === link.source);
  return (answers(member) ? member.links : []).map((link) => ({
    ...link,
    state: answers(source(link)) ? link.state : "no contact",
  }));
}

function card(member, isPrimary, status, faults) {
  const role = isPrimary ? "primary" : member.role.replace(/primary|double_master/, "primary, not in charge");
  const link = ({ source, state, lagRecords, progress }) =>
    tag("small", tone(flows(state)), `← ${source}: `, state === "streaming" ? `lag\u00a0${count(lagRecords)}` : state.replace("_", " "),
      flows(state) && progress && `, ${progress}`);
  const button = (fault) =>
    tag("button", { value: `${member.name}/${fault.toLowerCase()}`, "aria-label": `${fault} ${member.name}` }, fault);
  return tag("div", { id: member.name, class: `card ${answers(member) ? (isPrimary ? "primary" : "") : "down"}` },
    tag("b", {}, member.name),
    tag("p", tone(answers(member)), `${sign(answers(member))} ${role}`, member.node && ` on ${member.node}`),
    tag("small", {}, member.reason),
    tag("div", {}, linksOf(member, status).map(link)),
    faults && tag("div", { class: "buttons" }, ["Kill", "Hang", "Cut"].map(button)));
}

function group({ name, state, epoch, primary }, status, faults) {
  const members = status.members.filter((member) => member.slot === name);
  const cards = (isPrimary) =>
    members.filter((member) => (member.name === primary) === isPrimary).map((member) => card(member, isPrimary, status, faults));
  return tag("section", { class: "group" },
    tag("h3", {}, `${name === "hub" ? "Hub" : `Group ${name}`} · ${state} · epoch ${epoch}`),
    tag("div", {}, primary ? cards(true) : tag("div", { class: "card down bad" }, "✕ no primary")),
    tag("div", {}, cards(false)));
}

function remote({ name, state, reason, writer, lagRecords, lagSeconds }) {
  return tag("section", { class: "group" },
    tag("h3", {}, "Remote cluster"),
    tag("div", { id: `remote/${name}`, class: flows(state) ? "card" : "card down" },
      tag("b", {}, name),
      tag("p", tone(flows(state)), `${sign(flows(state))} ${state}`),
      tag("small", {}, `lag ${count(lagRecords)}, ${lagSeconds} s · writer: ${writer}`),
      tag("small", {}, reason)));
}

// A line to the right for a replica, and through a lane in the left margin between masters.
function line({ source, receiver, state, lagRecords, both }) {
  const [frame, from, to] = ["picture", source, receiver].map((id) => byId(id)?.getBoundingClientRect());
  if (!from || !to) return [];
  const [y1, y2] = [from, to].map((box) => box.top - frame.top + 36);
  const x1 = (from.left < to.left ? from.right : from.left) - frame.left;
  const x2 = (from.left > to.left ? to.right : to.left) - frame.left;
  const lane = x1 * (0.5 + (0.5 * Math.abs(y2 - y1)) / frame.height);
  const bend = x1 === x2 ? x1 - lane : (x1 + x2) / 2;
  const label = { x: x2 - frame.width * 0.04, y: Math.max(y1, y2) + 16 };
  return [
    tag("path", { d: `M${x1} ${y1}H${bend}V${y2}H${x2}`, class: flows(state) ? (both ? "both" : "") : "bad" }),
    tag("text", { ...label, ...tone(flows(state)) }, flows(state) ? count(lagRecords) : "✕"),
  ];
}

function topology(status, faults) {
  const { gateway, remotes = [] } = status.duplication ?? {};
  const groups = status.groups.filter((one) => one.serverId);
  groups.sort((a, b) => (b.name === "hub") - (a.name === "hub"));
  show("groups", groups.map((one) => group(one, status, faults)), remotes.map(remote));
  // The two directions between masters share a line, which shows the worse of them.
  const links = new Map();
  for (const member of status.members) {
    for (const link of linksOf(member, status)) {
      const key = [link.source, member.name].sort().join();
      const back = links.get(key);
      const lagRecords = Math.max(link.lagRecords, back?.lagRecords ?? 0);
      const state = back && !flows(back.state) ? back.state : link.state;
      links.set(key, { source: link.source, receiver: member.name, state, lagRecords, both: Boolean(back) });
    }
  }
  const abroad = remotes.map((one) => ({ ...one, source: gateway, receiver: `remote/${one.name}`, both: true }));
  show("lines", [...links.values(), ...abroad].map(line));
}

function state({ conditions, waitsFor }, mode) {
  const ready = conditions.find((condition) => condition.type === "Ready");
  const isReady = ready?.status === "True";
  return [
    tag("p", {}, tag("b", tone(isReady), isReady ? "✓ Ready. " : "✕ Not ready. "), ready?.message),
    mode && tag("p", { id: "mode" }, mode),
    conditions.some((condition) => condition.reason === "FailoverPaused") && tag("p", tone(false), "✕ Failover is paused."),
    tag("ul", {}, waitsFor.map((what) => tag("li", {}, `Waiting for ${what}`))),
  ];
}

function curve([field, title, format], samples, failovers) {
  const last = samples.at(-1);
  const span = Math.max(60_000, last.at - samples[0].at);
  const peak = Math.max(...samples.map((sample) => sample[field]));
  const x = (at) => Math.min(100, 100 - (100 * (last.at - at)) / span);
  const points = samples.map((sample) => `${x(sample.at)},${100 - (100 * sample[field]) / (peak || 1)}`);
  const marks = failovers.map(({ at }) => x(at)).filter((at) => at >= 0);
  return tag("figure", { id: field },
    tag("figcaption", {}, tag("small", {}, title), tag("b", {}, format(last[field]))),
    tag("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": true },
      tag("polyline", { points: points.join(" ") }),
      marks.map((at) => tag("line", { x1: at, x2: at, y2: 100 }))),
    tag("small", {}, `peak ${format(peak)} in ${Math.round(span / 60_000)} min`));
}

function failover({ at, text, phases }) {
  const total = Math.max(1, ...phases.map(({ ms }) => ms));
  const row = ({ phase, ms }) =>
    tag("tr", {},
      tag("th", {}, PHASES[phase] ?? phase),
      tag("td", {}, tag("svg", { "aria-hidden": true }, tag("rect", { width: `${(100 * ms) / total}%`, height: "100%" }))),
      tag("td", {}, `${ms} ms`));
  return tag("article", {}, tag("small", {}, new Date(at).toLocaleString()), tag("p", {}, text), tag("table", {}, phases.map(row)));
}

// The id of a shard's own panel. It has the namespace of its cluster, and either kind.
function shardId(cluster, name, resources) {
  const path = [...cluster.id.split("/").slice(1, -1), name].join("/");
  return resources.find(({ id, shards }) => !shards && id.slice(id.indexOf("/") + 1) === path)?.id;
}

function shard({ name, ready, address, partitions }, moves, id, chosen, latest) {
  const leaves = (number) => moves.some(({ partition }) => partition === number);
  return tag("div", { id: `shard/${name}`, class: `card ${ready ? (id === chosen ? "primary" : "") : "down"}` },
    tag("a", id ? { href: `#${id}`, "aria-current": id === chosen } : {}, `${sign(ready)} ${name}`),
    tag("small", {}, `${address} · ${partitions.length} partition${partitions.length === 1 ? "" : "s"}`),
    tag("small", {}, latest ? `${count(latest.writes)} writes per second · ${bytes(latest.disk)} on disk` : ""),
    tag("ul", { class: "partitions" },
      partitions.map((number) => tag("li", { class: leaves(number) ? "moving" : "" }, leaves(number) ? `${number} →` : `${number}`)),
      moves.filter(({ to }) => to === name).map(({ partition }) => tag("li", { class: "moving" }, `→ ${partition}`))));
}

function sharding({ status: { conditions, shards, moves }, activity }, idOf, chosen) {
  const condition = ({ type, status, message }) =>
    tag("p", {}, tag("b", tone(status === "True"), status === "True" ? `✓ ${type}. ` : `✕ Not ${type.toLowerCase()}. `), message);
  show("balance", conditions.filter(({ type }) => type !== "Reconciling").map(condition));
  show("shards", shards.map((one) => shard(one, moves, idOf(one.name), chosen, activity[one.name]?.latest)));
  const all = Object.entries(activity).flatMap(([name, { failovers }]) =>
    failovers.map((one) => ({ ...one, text: `${name}: ${one.text}` })));
  show("all-failovers", all.sort((a, b) => b.at - a.at).slice(0, 5).map(failover), !all.length && "None so far.");
  show("moves", moves.map(({ partition, from, to, phase, message }) =>
    tag("li", {}, tag("b", {}, `Partition ${partition}`), ` ${from} → ${to}: ${phase}`, message && `, ${message}`)));
}

async function call(path, options) {
  const response = await fetch(`api/${path}`, { signal: AbortSignal.timeout(5000), ...options });
  if (!response.ok) throw new Error(await response.text());
  return response;
}

// The API has already escaped every byte that is not part of a visible character.
function quoted(text, isCut) {
  const chars = [...text];
  return tag("code", {}, `"${chars.slice(0, QUOTED_CHARS_MAX).join("")}"`, (isCut || chars.length > QUOTED_CHARS_MAX) && "…");
}

function conflict({ database, key, field, rule, loser, winner, count: writes }) {
  const side = (label, { value, omittedBytes, isRemoval, master, serverId, epoch, time }) =>
    tag("p", {}, label, value === null ? (isRemoval ? "a removal" : "value not recorded") : quoted(value, omittedBytes > 0),
      tag("small", {}, `${master ?? `server ${serverId}`}, epoch ${epoch}, ${time}`));
  return tag("article", {},
    tag("b", {}, quoted(key), field !== null && [" ", quoted(field)]),
    tag("small", {}, `database ${database} · ${rule}`, writes > 1 && ` · latest of ${writes.toLocaleString("en")} lost writes`),
    side("✕ Lost: ", loser),
    side("✓ Won: ", winner));
}

// The latest entries of the chosen resource. They load in the background, so a hung instance does not stop the picture.
let journal = {};

async function load(target) {
  target.dueAt = Infinity;
  target.listing = await call(`conflicts/${target.id}`)
    .then((response) => response.json())
    .catch((error) => ({ unread: { "The operator": error.message } }));
  target.dueAt = performance.now() + JOURNAL_INTERVAL_MS;
}

function latestConflicts(id) {
  if (journal.id !== id) journal = { id, dueAt: 0, listing: {} };
  if (journal.dueAt <= performance.now()) load(journal);
  const { conflicts = [], unread = {} } = journal.listing;
  const gaps = Object.entries(unread).map(([name, reason]) => tag("p", tone(false), `✕ ${name} did not answer: ${reason}`));
  return [...gaps, ...conflicts.map(conflict)];
}

function overruled({ total, dropped }, id, showsData) {
  if (total === null) return "No instance reports a journal of conflicts.";
  if (!total && !dropped) return "None so far.";
  return [
    tag("p", {}, tag("b", {}, `${total} so far`), dropped && `, ${dropped} dropped from the journal`, " (largest count of any instance)"),
    showsData ? latestConflicts(id) : tag("small", {}, 'This page has no login. List them with "kubectl tandem conflicts" or TANDEM CONFLICTS.'),
  ];
}

async function refresh() {
  const { resources, faults } = await (await call("resources")).json();
  let chosen = location.hash.slice(1) || resources[0]?.id;
  show("resources", resources.sort((a, b) => a.ready - b.ready).map(({ id, ready }) =>
    tag("a", { href: `#${id}`, "aria-current": id === chosen }, `${sign(ready)} ${id.replace("/", " ")}`)));
  // A sharded cluster appears above the chosen shard, by default its first.
  const cluster = resources.find((one) =>
    one.shards && (one.id === chosen || one.shards.some((name) => shardId(one, name, resources) === chosen)));
  byId("cluster").hidden = !cluster;
  if (cluster) {
    const idOf = (name) => shardId(cluster, name, resources);
    if (chosen === cluster.id) chosen = cluster.shards.map(idOf).find(Boolean);
    sharding(await (await call(`resources/${cluster.id}`)).json(), idOf, chosen);
  }
  const isKnown = resources.some(({ id }) => id === chosen);
  document.querySelector("main").hidden = !isKnown;
  byId("subject").hidden = !(cluster && isKnown);
  byId("subject").textContent = `Everything below is about the shard ${chosen?.split("/").pop()}`;
  if (cluster && !isKnown) return;
  if (!isKnown) return `This operator does not manage ${chosen ?? "any resource"}. "kubectl tandem page" connects to the leading one.`;

  const { status, mode, failovers, samples, conflicts } = await (await call(`resources/${chosen}`)).json();
  const curves = [
    ["writes", "Writes per second", count],
    ["lag", "Largest lag, in records", count],
    ["memory", "Memory, largest instance", bytes],
    ["disk", "Disk, largest instance", bytes],
  ];
  topology(status, faults);
  show("state", state(status, mode));
  show("services", status.services.map(({ name, address, targets }) =>
    tag("li", {}, tag("b", {}, name), ` ${address} → ${targets.join(", ") || "✕ no target"}`)));
  show("curves", samples.length && curves.map((one) => curve(one, samples, failovers)));
  show("conflicts", overruled(conflicts, chosen, faults));
  show("failovers", failovers.sort((a, b) => b.at - a.at).map(failover),
    !failovers.length && `None so far.${faults ? " Press Kill on a primary to see one." : ""}`);
}

byId("groups").addEventListener("click", async ({ target }) => {
  if (target.tagName !== "BUTTON") return;
  const answer = call(`faults/${target.value}`, { method: "POST", headers: { "x-tandem-page": "1" } });
  show("notice", await answer.then((response) => response.text(), (error) => `✕ ${error.message}`));
});

for (;;) {
  if (!document.hidden) show("problem", await refresh().catch((error) => `✕ This picture is out of date: ${error.message}`));
  await new Promise((resolve) => setTimeout(resolve, INTERVAL_MS));
}
