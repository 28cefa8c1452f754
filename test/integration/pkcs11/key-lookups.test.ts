// Key look-ups: what they cost, what they wait for, and how they follow a reconnect.

import fs from 'node:fs';
import path from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import {
  failure,
  makeDirectory,
  makeToken,
  newId,
  reconnectingModule,
  type SoftToken,
  TestWorker,
} from './soft-token.ts';

const DIGEST = Buffer.alloc(32, 1);
const ids = { ec: newId(), one: newId(), two: newId(), doomed: newId() };
let token: SoftToken;
let faulty: FaultyCryptoki;
let worker: TestWorker;

const file = (name: string) => path.join(token.directory, name);
const touch = (name: string) => fs.writeFileSync(file(name), '');
const calls = () => fs.readFileSync(file('calls'), 'utf8').split('\n').slice(0, -1);
const searches = () => calls().filter((name) => name === 'FindObjectsInit').length;
const mac = (ref: number) => worker.sign(ref, 'HS256', DIGEST);
const generate = (ckaId: string) =>
  worker.administer({
    op: 'generate',
    object: { ckaId, label: ckaId, spec: { type: 'hmac', bytes: 32 }, purpose: 'mac' },
  });
const generateEc = (ckaId: string) =>
  worker.administer({
    op: 'generate',
    object: { ckaId, label: ckaId, spec: { type: 'ec', curve: 'P-256' }, purpose: 'sign' },
  });

async function start(profile = 'generic'): Promise<void> {
  touch('calls');
  worker = new TestWorker(token, {
    module: faulty.module,
    environment: faulty.environment,
    profile,
    sessions: 8,
  });
  await worker.logIn();
  touch('calls');
}

beforeAll(async () => {
  token = makeToken(makeDirectory(), 'lookups');
  faulty = new FaultyCryptoki(reconnectingModule(token.directory));
  await start();
  await Promise.all([generateEc(ids.ec), ...[ids.one, ids.two, ids.doomed].map(generate)]);
  await worker.stop();
});
afterEach(async () => {
  worker.kill();
  await worker.exited;
  faulty.heal();
  for (const name of ['reconnected', 'hold', 'single', 'gives-up', 'other-make', 'wolf'])
    fs.rmSync(file(name), { force: true });
});
afterAll(() => {
  faulty.remove();
  fs.rmSync(token.directory, { recursive: true });
});

it('binds an ES256 key and signs with it in at most 16 module calls, including a new session', async () => {
  await start();
  await worker.bind(1, ids.ec, 'private');
  await worker.sign(1, 'ES256', DIGEST);
  expect(calls()).toContain('Sign');
  expect(calls().length).toBeLessThanOrEqual(16);
});

it.each(['single', 'gives-up'])(
  'reads the same attributes from a module that cannot read a template: %s',
  async (quirk) => {
    await start();
    const expected = await worker.bind(1, ids.ec, 'private');
    touch(quirk);
    expect(await worker.bind(1, ids.ec, 'private')).toEqual(expected);
  },
);

it('binds in parallel, and leaves sessions for key use and for a bind on demand', async () => {
  await start();
  faulty.delay('C_FindObjectsInit', 3_600_000);
  const before = faulty.inFlight('C_FindObjectsInit');
  for (let ref = 2; ref < 50; ref += 1)
    void worker.administer({ op: 'bind', ref, query: { ckaId: ids.two, kind: 'secret', round: 1 } });
  await faulty.shows(() => faulty.inFlight('C_FindObjectsInit') === before + 5);
  faulty.heal();
  await worker.bind(1, ids.one, 'secret');
  expect(await mac(1)).toHaveLength(32);
});

it('binds on demand while the listing of a round is running', async () => {
  await start('softhsm2');
  faulty.delay('C_GetAttributeValue', 3_600_000);
  const before = faulty.inFlight('C_GetAttributeValue');
  void worker.administer({ op: 'bind', ref: 2, query: { ckaId: ids.two, kind: 'secret', round: 1 } });
  await faulty.shows(() => faulty.inFlight('C_GetAttributeValue') > before);
  faulty.heal();
  expect(await worker.bind(1, ids.one, 'secret')).toMatchObject({ ckaId: ids.one });
});

it('releases a reference after the bind that was sent before it', async () => {
  await start();
  await Promise.all([worker.bind(1, ids.one, 'secret'), worker.administer({ op: 'release', ref: 1 })]);
  expect(await failure(mac(1))).toMatchObject({ reason: 'KEY_MISSING_ON_TOKEN' });
});

describe('during a key generation', () => {
  async function holdGeneration(): Promise<void> {
    touch('hold');
    void generate(newId());
    await vi.waitUntil(() => calls().includes('GenerateKey'), 20_000);
    touch('calls');
  }

  it('binds and signs', async () => {
    touch('other-make');
    await start();
    await holdGeneration();
    await worker.bind(1, ids.one, 'secret');
    expect(await mac(1)).toHaveLength(32);
  });

  it.each(['softhsm2', 'generic'])(
    'signs but does not search on SoftHSM2, under profile %s',
    async (profile) => {
      await start(profile);
      await worker.bind(1, ids.one, 'secret');
      await holdGeneration();
      const bound = worker.bind(2, ids.two, 'secret');
      for (let round = 0; round < 20; round += 1) await mac(1);
      expect(searches()).toBe(0);
      fs.rmSync(file('hold'));
      expect(await bound).toMatchObject({ ckaId: ids.two });
    },
  );
});

describe.each(['softhsm2', 'generic'])('handles under profile %s', (profile) => {
  async function bindBoth(): Promise<Buffer> {
    await start(profile);
    await worker.bind(1, ids.one, 'secret');
    await worker.bind(2, ids.two, 'secret');
    return mac(1);
  }
  async function closeOwnSession(): Promise<void> {
    faulty.fail('C_Sign', 'CKR_DATA_INVALID');
    await failure(mac(1));
    touch('calls');
  }

  it('are looked up once after a reconnect, and all idle sessions together fail one request', async () => {
    const expected = await bindBoth();
    await Promise.all([3, 4, 5, 6].map((ref) => worker.bind(ref, ids.two, 'secret')));
    touch('reconnected');
    touch('calls');
    expect(await failure(mac(1))).toMatchObject({ reason: 'SESSION_LOST', performed: 'no' });
    expect(await Promise.all([1, 1, 1].map(mac))).toEqual([expected, expected, expected]);
    expect(searches()).toBe(1);
  });

  it('are looked up if only a new session reveals the reconnect', async () => {
    const expected = await bindBoth();
    await closeOwnSession();
    touch('reconnected');
    expect(await mac(1)).toEqual(expected);
  });

  it('are kept after the worker closes a session itself', async () => {
    const expected = await bindBoth();
    await closeOwnSession();
    expect(await mac(1)).toEqual(expected);
    expect(searches()).toBe(0);
  });
});

it('destroys the bound key after a reconnect, not the key that now has its handle', async () => {
  await start();
  await worker.bind(1, ids.doomed, 'secret');
  await worker.bind(2, ids.two, 'secret');
  touch('reconnected');
  await worker.administer({ op: 'destroy-bound', ref: 1, publicKey: '' });
  expect(await failure(worker.bind(1, ids.doomed, 'secret'))).toMatchObject({
    reason: 'KEY_MISSING_ON_TOKEN',
  });
  expect(await mac(2)).toHaveLength(32);
});

it('refuses another key pair that has the CKA_ID after a reconnect', async () => {
  await start();
  const ckaId = newId();
  await generateEc(ckaId);
  await worker.bind(1, ckaId, 'private');
  await worker.administer({ op: 'destroy', query: { ckaId, kind: 'private' } });
  await generateEc(ckaId);
  touch('reconnected');
  await worker.bind(2, ids.two, 'secret');
  expect(await failure(worker.sign(1, 'ES256', DIGEST))).toMatchObject({
    reason: 'KEY_UNUSABLE',
    performed: 'no',
  });
});

it('lists objects although C_GetSessionInfo reports no valid slot', async () => {
  touch('wolf');
  await start();
  const listed: string[] = [];
  let cursor = '';
  do {
    const page = await worker.administer<{ cursor: string; objects: { ckaId: string }[] }>({
      op: 'list',
      cursor,
    });
    listed.push(...page.objects.map(({ ckaId }) => ckaId));
    cursor = page.cursor;
  } while (cursor !== '');
  expect(listed).toContain(ids.ec);
});
