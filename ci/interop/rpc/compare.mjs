// Asks two nodes of one cluster, agave's and ours, the same, and says where the answers differ.
// Usage: node compare.mjs AGAVE_URL OUR_URL LEADER_URL LEADER_PID KEYS_DIR
//
// While the cluster makes blocks, both are subscribed to, and a history is made (load.mjs). Then the leader is stopped for good: the chain stands still, and two
// nodes that agree on it can be compared to the last digit. What differs all the same is in explained.json, each entry with its reason, and in docs/reference/rpc.md.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import http from 'node:http';
import { Connection } from '@solana/web3.js';
import WebSocket from 'ws';
import { load } from './load.mjs';

const [agaveUrl, ourUrl, leaderUrl, leaderPid, keys] = process.argv.slice(2);
assert(keys, 'usage: node compare.mjs AGAVE_URL OUR_URL LEADER_URL LEADER_PID KEYS_DIR');
const read = (name) => JSON.parse(readFileSync(new URL(name, import.meta.url), 'utf8'));
const { methods, odd, configs, bodies, pages, sockets } = read('requests.json');
const explained = read('explained.json').map((entry) => ({ ...entry, count: 0 }));
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const agent = new http.Agent({ keepAlive: true, maxSockets: 16 });

// --- Asking.

function ask(url, { method = 'POST', path = '/', type = 'application/json', body = '' }) {
  return new Promise((resolve, reject) => {
    const headers = type ? { 'content-type': type } : {};
    const request = http.request(new URL(path, url), { method, headers, agent, timeout: 60_000 }, (response) => {
      const chunks = [];
      response.on('data', (chunk) => chunks.push(chunk));
      response.on('end', () => resolve({ status: response.statusCode, text: Buffer.concat(chunks).toString() }));
    });
    request.on('timeout', () => request.destroy(new Error(`no answer in 60 s: ${method} ${path} ${body}`)));
    request.on('error', reject);
    request.end(body);
  });
}
const body = (method, params) => JSON.stringify({ jsonrpc: '2.0', id: 1, method, ...(params === undefined ? {} : { params }) });
async function result(url, method, params = []) {
  const { text } = await ask(url, { body: body(method, params) });
  const { result: found, error } = JSON.parse(text);
  assert(!error, `${url} ${method}: ${text}`);
  return found;
}

// --- Comparing.

// Lists that agave writes in no order of their own; and who answers.
const ordered = {
  getIdentity: (answer) => { if (answer) answer.identity = 'its own'; },
  getVoteAccounts: (answer) => [answer?.current, answer?.delinquent].forEach((list) => list?.sort((a, b) => a.votePubkey.localeCompare(b.votePubkey))),
  getClusterNodes: (answer) => answer?.sort((a, b) => a.pubkey.localeCompare(b.pubkey)),
  getSupply: (answer) => answer?.value?.nonCirculatingAccounts.sort(),
  getProgramAccounts: (answer) => (answer?.value ?? answer)?.sort?.((a, b) => a.pubkey.localeCompare(b.pubkey)),
};
const parsed = (text) => { try { return JSON.parse(text); } catch { return text; } };
function shape(name, { status, text }) {
  const answer = parsed(text);
  ordered[name]?.(answer?.result);
  return { status, answer };
}
// Takes `a.b.*.c` out of a value.
function without(value, [first, ...rest]) {
  if (value === null || typeof value !== 'object') return;
  for (const key of first === '*' ? Object.keys(value) : [first]) {
    if (rest.length === 0) delete value[key]; else without(value[key], rest);
  }
}
const isEqual = (one, other) => { try { assert.deepStrictEqual(one, other); return true; } catch { return false; } };
function difference(one, other, path = '') {
  const both = [one, other].every((value) => value !== null && typeof value === 'object');
  if (!both || Array.isArray(one) !== Array.isArray(other)) return `${path || 'all'}: ${short(one)} | ${short(other)}`;
  const key = [...new Set([...Object.keys(one), ...Object.keys(other)])].find((name) => !isEqual(one[name], other[name]));
  return difference(one[key], other[key], path ? `${path}.${key}` : key);
}
const short = (value) => { const text = JSON.stringify(value) ?? 'nothing'; return text.length > 300 ? `${text.slice(0, 300)}…` : text; };

let [asked, equal] = [0, 0];
const different = [];
function judge(name, question, theirs, ours) {
  asked += 1;
  if (isEqual(theirs, ours)) { equal += 1; return; }
  // The values of these keys may differ in any answer, beside one of the other differences. Both sides must have them.
  for (const entry of explained.filter(({ everywhere }) => everywhere)) {
    const mask = (key, value) => (entry.everywhere.includes(key) ? typeof value : value);
    [theirs, ours] = [theirs, ours].map((value) => JSON.parse(JSON.stringify(value), mask));
    if (isEqual(theirs, ours)) { entry.count += 1; return; }
  }
  for (const entry of explained.filter(({ of }) => of.includes(name))) {
    if (entry.asking && !question.includes(entry.asking)) continue;
    if (entry.theirsIsNull && theirs.answer?.result?.value !== null) continue;
    const [one, other] = [theirs, ours].map((value) => structuredClone(value));
    (entry.without ?? []).forEach((path) => { without(one, path.split('.')); without(other, path.split('.')); });
    if (entry.once) for (const side of [one, other]) { side.told = [...new Set(side.told.map((told) => JSON.stringify(told)))]; side.count = side.told.length; }
    if (entry.ourError ? ours.answer?.error?.code === entry.ourError : isEqual(one, other)) { entry.count += 1; return; }
  }
  different.push({ name, question, difference: difference(theirs, ours), theirs, ours });
}

// --- What is asked.

function filled(value, names) {
  if (typeof value === 'string' && value.startsWith('$')) {
    assert(value.slice(1) in names, `nothing is called ${value}`);
    return names[value.slice(1)];
  }
  if (Array.isArray(value)) return value.map((each) => filled(each, names));
  if (value === null || typeof value !== 'object') return value;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, filled(each, names)]));
}
// A good list of parameters, and what can be wrong with it.
function* variants(good) {
  yield good;
  const last = good.at(-1);
  const config = last !== null && typeof last === 'object' && !Array.isArray(last) ? last : {};
  const before = config === last ? good.slice(0, -1) : good;
  for (const [key, values] of Object.entries(configs)) {
    for (const value of values) yield [...before, { ...config, [key]: value }];
  }
}
function* broken(good) {
  yield undefined;
  yield null;
  yield good.slice(0, -1);
  yield { config: good };
  for (const more of [5, null, {}]) yield [...good, more];
  yield [...good, null, null, null];
  for (const index of good.keys()) {
    for (const value of odd) yield good.with ? good.with(index, value) : Object.assign([...good], { [index]: value });
  }
}
function questions(names) {
  const all = new Map();
  const add = (name, params) => { const text = body(name, filled(params, names)); all.set(text, { name, body: text }); };
  for (const [name, goods] of Object.entries(methods)) {
    goods.forEach((good) => add(name, good));
    [...variants(goods[0])].forEach((params) => add(name, params));
    [...broken(goods[0])].forEach((params) => add(name, params));
    [...broken(goods.at(-1))].forEach((params) => add(name, params));
  }
  return [...all.values(), ...bodies.map((text) => ({ name: 'a body', body: text })),
    ...pages.map(([method, path, type]) => ({ name: 'a page', method, path, type, body: type && method === 'POST' ? body('getGenesisHash') : '' }))];
}
async function compareAnswers(names) {
  // These first: in a chain that stands still our node is healthy for some seconds only.
  const needsHealth = ({ name }) => Number(['getHealth', 'sendTransaction'].includes(name));
  const all = questions(names).sort((a, b) => needsHealth(b) - needsHealth(a));
  const next = all.values();
  await Promise.all(Array.from({ length: 8 }, async () => {
    for (const question of next) {
      const [theirs, ours] = await Promise.all([agaveUrl, ourUrl].map((url) => ask(url, question)));
      const text = question.name === 'a page' ? `${question.method} ${question.path} ${question.type}` : question.body;
      judge(question.name, text, shape(question.name, theirs), shape(question.name, ours));
    }
  }));
}

// --- WebSocket.

class Socket {
  static async open(url) {
    const { protocol, hostname, port } = new URL(url);
    const socket = new Socket();
    socket.ws = new WebSocket(`${protocol === 'https:' ? 'wss' : 'ws'}://${hostname}:${Number(port) + 1}/`);
    Object.assign(socket, { waiting: [], told: new Map() });
    socket.ws.on('message', (data) => {
      const message = JSON.parse(data);
      if (message.params?.subscription === undefined) socket.waiting.shift()?.(message);
      else socket.told.get(message.params.subscription)?.push(message) ?? socket.told.set(message.params.subscription, [message]);
    });
    await new Promise((resolve, reject) => { socket.ws.on('open', resolve); socket.ws.on('error', reject); });
    return socket;
  }
  call(method, params) {
    return new Promise((resolve) => { this.waiting.push(resolve); this.ws.send(body(method, params)); });
  }
}
// Subscribes on both sides, and remembers under which names.
class Watch {
  subscriptions = [];
  constructor(sides) { this.sides = sides; }
  async add(method, params) {
    const ids = await Promise.all(this.sides.map(async (side) => (await side.call(method, params)).result));
    assert(ids.every((id) => typeof id === 'number'), `${method} ${JSON.stringify(params)}: ${ids}`);
    this.subscriptions.push({ method, params, ids });
  }
  // Notifications of slots that both saw from beginning to end.
  compare(from, to) {
    const slotOf = ({ params: { result: told } }) => (typeof told === 'number' ? told : told.context?.slot ?? told.slot ?? told.slots?.at(-1));
    for (const { method, params, ids } of this.subscriptions) {
      const lists = this.sides.map((side, index) => (side.told.get(ids[index]) ?? [])
        .filter((message) => method === 'signatureSubscribe' || (slotOf(message) > from && slotOf(message) < to))
        .map((message) => {
          const told = structuredClone(message);
          delete told.params.subscription;
          // When it was; and how far the root had come by then.
          delete told.params.result.timestamp;
          if (method === 'slotSubscribe') delete told.params.result.root;
          return JSON.stringify(told, (_, value) => (value && typeof value === 'object' && !Array.isArray(value) ? Object.fromEntries(Object.entries(value).sort()) : value));
        }).sort());
      judge(method, JSON.stringify(params), { count: lists[0].length, told: lists[0].map(parsed) }, { count: lists[1].length, told: lists[1].map(parsed) });
      // Nobody sends votes as transactions under Alpenglow.
      if (lists[0].length === 0 && !(method === 'voteSubscribe' && process.env.PEER_ALPENGLOW)) different.push({ name: method, question: JSON.stringify(params), difference: 'agave told nothing: this compares nothing' });
    }
  }
}
async function compareSockets(names) {
  const sides = await Promise.all([agaveUrl, ourUrl].map(Socket.open));
  for (const [method, params] of sockets) {
    const question = filled(params, names);
    const answers = await Promise.all(sides.map((side) => side.call(method, question)));
    // Each node counts its subscriptions for itself.
    answers.forEach((answer) => { if (method.endsWith('Subscribe') && typeof answer.result === 'number') answer.result = 'an id'; });
    judge(method, JSON.stringify(question) ?? '', ...answers);
  }
  const twice = await Promise.all(sides.map(async (side) => {
    const [one, other] = [await side.call('slotSubscribe', []), await side.call('slotSubscribe', [])];
    const ends = [await side.call('slotUnsubscribe', [one.result]), await side.call('slotUnsubscribe', [one.result])];
    return { isSame: one.result === other.result, ends };
  }));
  judge('slotSubscribe', 'twice', ...twice);
  sides.forEach((side) => side.ws.close());
}

// --- The course of things.

const both = [agaveUrl, ourUrl];
const slots = (url) => Promise.all(['processed', 'confirmed', 'finalized'].map((commitment) => result(url, 'getSlot', [{ commitment }])));
async function until(seconds, what, isSo) {
  for (const end = Date.now() + seconds * 1_000; Date.now() < end; await sleep(250)) {
    try { if (await isSo()) return; } catch (error) { if (error.code === 'ERR_ASSERTION') continue; if (error.code !== 'ECONNREFUSED') throw error; }
  }
  throw new Error(`not within ${seconds} s: ${what}`);
}

await until(180, 'both nodes follow the leader', async () => {
  const [[tip], ...others] = await Promise.all([leaderUrl, ...both].map(slots));
  return others.every(([slot, , root]) => slot + 3 >= tip && root > 0);
});
const watch = new Watch(await Promise.all(both.map(Socket.open)));
for (const [method, params] of read('subscriptions.json')) await watch.add(method, params);
const [from] = await slots(ourUrl);
const history = await load(leaderUrl, keys, (signature) => watch.add('signatureSubscribe', [signature, { commitment: 'confirmed', enableReceivedNotification: true }]));
const [to] = await slots(ourUrl);
await sleep(15_000);

process.kill(Number(leaderPid), 'SIGKILL');
let last = '';
await until(60, 'both nodes stand still at the same block', async () => {
  const now = JSON.stringify(await Promise.all(both.map(slots)));
  const [theirs, ours] = JSON.parse(now);
  const isStill = now === last && isEqual(theirs, ours);
  last = now;
  await sleep(2_000);
  return isStill;
}).catch((error) => { throw new Error(`${error.message}: ${last}`); });

const [processed, confirmed, finalized] = await slots(agaveUrl);
const { epoch, slotsInEpoch } = await result(agaveUrl, 'getEpochInfo');
const [boundarySlot, payingSlot] = await result(agaveUrl, 'getBlocksWithLimit', [epoch * slotsInEpoch, 2]);
const names = {
  ...history.names, ...await history.unsent(new Connection(agaveUrl, 'confirmed')), processed, confirmed, finalized, future: processed + 1_000, boundarySlot, payingSlot,
  nobody: 'GgPpTKg78vmzgDtP1DNn72CHAYjRdKY7AV6zgszoHCSa', memoNobody: 'MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr', long: '2'.repeat(1_700), tooLong: 'A'.repeat(6_000),
  unknownSignature: '5'.repeat(87), genesisHash: await result(agaveUrl, 'getGenesisHash'),
};
for (const name of ['transfer', 'failed', 'memo', 'versioned', 'tokenTransfer', 'delegated']) {
  names[`${name}Slot`] = (await result(agaveUrl, 'getTransaction', [names[name], { commitment: 'confirmed', maxSupportedTransactionVersion: 0 }])).slot;
}

await compareAnswers(names);
await compareSockets(names);
// What came after the last finalized block, one of them may not have told any more.
watch.compare(from + 2, Math.min(to, finalized));

// --- The verdict.

const kinds = Map.groupBy ? Map.groupBy(different, ({ name }) => name) : different.reduce((map, each) => map.set(each.name, [...(map.get(each.name) ?? []), each]), new Map());
for (const [name, all] of kinds) {
  console.log(`${name}: ${all.length} differ`);
  all.slice(0, 6).forEach(({ question, difference: what }) => console.log(`  ${question.slice(0, 400)}\n    ${what}`));
}
if (process.env.RPC_DIFFERENCES) writeFileSync(process.env.RPC_DIFFERENCES, JSON.stringify(different, null, 1));
for (const { why, count } of explained) console.log(`explained, ${count}: ${why}`);
console.log(`${asked} requests, ${equal} equal, ${explained.reduce((sum, { count }) => sum + count, 0)} explained, ${different.length} different`);
process.exit(different.length === 0 ? 0 : 1);
