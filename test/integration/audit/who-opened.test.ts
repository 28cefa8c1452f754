/** Compares `audit find` with what a generated history of seals, reads, rewraps and rotations really did. */

import { hash, X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { connect, type Lastmile } from '../../../broker/client/client.ts';
import { recordsOf } from '../../fakes/audit/ciphertext-entries.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';

/** What the test knows of one data key, or of one directly encrypted value. */
interface Secret {
  /** One name for each request that the broker answered. */
  readonly reads: string[];
  readonly refusals: string[];
}

interface Copy {
  readonly secret: Secret;
  readonly bytes: Uint8Array;
}

const key = 'shop/cards';
const STEPS = 120;
const clients: Record<string, Lastmile> = {};
const copies: Copy[] = [];
let instance: RunningInstance;
let drawn = 0;

const random = (below: number) => hash('sha256', `who opened ${drawn++}`, 'buffer').readUInt32BE() % below;
const at = (name: string) => join(instance.directory, name);
const type = (line: string, input = '') =>
  typeIn(instance.directory, line.split(' '), input, { LASTMILE_INSTANCE: instance.directory });
const nameOf = ({ workload }) => workload.split('/').at(-1);
const namesIn = (requesters) => requesters.flatMap((one) => Array(one.count).fill(nameOf(one))).sort();
const open = (profile: string, more = {}) =>
  connect({ profile, instance: instance.directory, deadlineMs: 60_000, ...more });

async function done(line: string, input = ''): Promise<string> {
  const { code, out, err } = await type(line, input);
  expect(code, `${line}\n${err}`).toBe(0);
  return out;
}

async function findings(values: readonly Uint8Array[], more = '') {
  const { out } = await type(`audit find --file - --json --as auditor${more}`, recordsOf(...values));
  return JSON.parse(out).findings;
}

async function seal(kind: number): Promise<void> {
  const secret = { reads: [], refusals: [] };
  const input = { key, plaintext: 'card' };
  if (kind === 3) {
    await using caching = await open('shop', { dataKeyCache: { maxAgeMs: 3_600_000, maxUses: 100 } });
    for (let i = 0; i < 3; i++) copies.push({ secret, bytes: (await caching.seal(input)).ciphertext });
    return;
  }
  const { ciphertext } = await (kind === 2 ? clients.shop.encrypt(input) : clients.shop.seal(input));
  copies.push({ secret, bytes: ciphertext });
}

async function step(): Promise<void> {
  const action = random(10);
  if (action < 3 || copies.length === 0) return await seal(random(4));
  const { secret, bytes } = copies[Math.max(random(copies.length), random(copies.length))];
  const request = { key, ciphertext: bytes };
  const who = ['shop', 'thief'][random(2)];
  if (action < 8) {
    copies.push({ secret, bytes: (await clients.shop.rewrap(request)).ciphertext });
  } else if (random(4) === 0) {
    await expect(clients[who].open({ ...request, encryptionContext: { wrong: 'pair' } })).rejects.toThrow();
    secret.refusals.push(who);
  } else {
    await clients[who].open(request);
    secret.reads.push(who);
  }
}

beforeAll(async () => {
  instance = await startInstance();
  await done(`keys create ${key} --purpose encrypt --algorithm A256GCM --as operator`);
  await done(`workload add shop --key ${key} --allow encrypt,seal,open,re-encrypt --as operator`);
  await done(`workload add thief --key ${key} --allow open --as operator`);
  for (const name of ['shop', 'thief']) clients[name] = await open(name);
  for (let i = 0; i < STEPS; i++) {
    await step();
    if (i !== STEPS / 2) continue;
    await done(`keys rotate ${key} --reason test --as operator`);
    const activeVersion = async () => (await clients.shop.listKeys({ keys: [key] }))[0].activeVersion;
    await vi.waitUntil(async () => (await activeVersion()) === 2, { timeout: 120_000 });
  }
}, 300_000);
afterAll(async () => {
  for (const client of Object.values(clients)) client.close();
  await instance?.stop();
});

test('names exactly the reads and refusals of every copy of every value', async () => {
  const truth = copies.map(({ secret: { reads, refusals } }) => [
    reads.length > 0 ? 'opened' : 'not-opened',
    reads.toSorted(),
    refusals.toSorted(),
  ]);
  expect(new Set(truth.map(([verdict]) => verdict)).size).toBe(2);
  const found = await findings(copies.map(({ bytes }) => bytes));
  expect(
    found.map(({ verdict, reads }) => [verdict, namesIn(reads.readers), namesIn(reads.refused)]),
  ).toEqual(truth);
});

test.each(['oldest', 'newest'])(
  "finds one workload's reads from only the %s copy of each value",
  async (age) => {
    const chosen = [...Map.groupBy(copies, ({ secret }) => secret).values()].map((all) =>
      all.at(age === 'oldest' ? 0 : -1),
    );
    const certificate = new X509Certificate(readFileSync(at('pki/thief.crt')));
    const id = /spiffe:[^,]+/.exec(certificate.subjectAltName)[0];
    const found = await findings(
      chosen.map(({ bytes }) => bytes),
      ` --workload ${id} --operation decrypt`,
    );
    expect(found.map(({ count }) => count)).toEqual(
      chosen.map(({ secret }) => secret.reads.filter((who) => who === 'thief').length),
    );
    const credentials = new Set(
      found.flatMap(({ reads }) => reads.readers.map(({ credential }) => credential)),
    );
    expect([...credentials]).toEqual([hash('sha256', certificate.raw)]);
  },
);

test('a read through a cache opens the rows that share its data key, and the answer says so', async () => {
  const dataKeyCache = { maxAgeMs: 3_600_000, maxUses: 100 };
  await using writer = await open('shop', { dataKeyCache });
  await using reader = await open('thief', { dataKeyCache });
  const rows = [];
  for (const plaintext of ['a', 'b', 'c']) rows.push((await writer.seal({ key, plaintext })).ciphertext);
  for (const ciphertext of rows.slice(1)) await reader.open({ key, ciphertext });
  for (const { verdict, count, reads } of await findings(rows)) {
    expect([verdict, count, reads.sharedWith, reads.caveats]).toEqual([
      'opened',
      1,
      2,
      ['shared-data-key', 'cache', 'sealer'],
    ]);
  }
});

test('an envelope file is traced through `re-encrypt`, and is not cleared by a new data key', async () => {
  writeFileSync(at('plain'), Buffer.alloc(200_000));
  await done(`encrypt ${key} plain --out file --as shop`);
  const find = 'audit find --file file --operation decrypt --as auditor';
  expect(await type(find)).toMatchObject({ code: 4, out: expect.stringMatching(/^file: not opened/) });
  await done(`decrypt ${key} file --out opened --as thief`);
  const { ciphertext } = await clients.shop.rewrap({ key, ciphertext: readFileSync(at('file')) });
  writeFileSync(at('file'), ciphertext);
  expect(await done(find)).toMatch(/^file: OPENED once, by \S+thief/);
  await done('re-encrypt file --new-data-key --as shop');
  expect(await type(find)).toMatchObject({
    code: 5,
    out: expect.stringMatching(/^file: INCONCLUSIVE.*--new-data-key/s),
  });
});

test('`re-encrypt --records --new-data-key` clears no row, and casts no doubt on the others', async () => {
  const sealed = async () => (await clients.shop.seal({ key, plaintext: 'card' })).ciphertext;
  const before = await sealed();
  const old = copies.filter(({ bytes }) => bytes[0] === 0x6c).slice(0, 24);
  const output = await done(
    `re-encrypt --records --key ${key} --new-data-key --as shop`,
    recordsOf(...old.map(({ bytes }) => bytes)),
  );
  const rows = output
    .trim()
    .split('\n')
    .map((line) => Buffer.from(JSON.parse(line).ciphertext, 'base64'));
  const found = await findings([before, ...rows]);
  expect(found.map(({ reads }) => reads.doubts)).toEqual([[], ...old.map(() => ['new-data-key'])]);
});

test('a retry that gets a cached plaintext counts as a read', async () => {
  const { ciphertext } = await clients.shop.encrypt({ key, plaintext: 'card' });
  const requestId = Buffer.alloc(16, 1);
  for (let i = 0; i < 2; i++) await clients.thief.decrypt({ key, ciphertext }, { requestId });
  expect(await findings([ciphertext])).toMatchObject([{ verdict: 'opened', count: 2 }]);
});
