// @module-tag isolated

import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import { owningWorkerIndex, processUsers, workerUsers } from './process-users.ts';

/** Stands in for chown, which needs root. */
const owners = vi.hoisted(() => new Map<string, number>());
vi.mock('node:fs/promises', async (original) => {
  const real = await original<typeof import('node:fs/promises')>();
  const stat = async (path: string) => Object.assign(await real.stat(path), { uid: owners.get(path) ?? 0 });
  return { ...real, stat };
});

let state: string;
beforeEach(() => {
  state = mkdtempSync(join(tmpdir(), 'lastmile-users-'));
  vi.spyOn(process as { getuid(): number }, 'getuid').mockReturnValue(0);
});
afterEach(() => {
  vi.restoreAllMocks();
  rmSync(state, { recursive: true });
});

/** Each word is `NAME` or `NAME:LABEL`. */
function settings(words: string, more: Record<string, Partial<TokenConfig>> = {}, mode = 'users') {
  const tokens = words.split(' ').map((word) => {
    const [name = '', label = name] = word.split(':');
    return {
      name,
      label,
      module: '/m.so',
      profile: 'generic',
      directory: '/',
      environment: {},
      ...more[name],
    };
  });
  return { state, tokens, isolation: { mode, uidBase: 64_000 } } as Parameters<typeof processUsers>[0];
}

async function start(...given: Parameters<typeof settings>) {
  const config = settings(...given);
  const users = await processUsers(config);
  await users.record(config.tokens, users.workers);
  return users.workers.map((user) => user && user.uid - 64_010);
}

function ownedBy(uid: number) {
  const directory = join(state, String(uid));
  mkdirSync(directory);
  owners.set(directory, uid);
  writeFileSync(`${directory}.conf`, `client = ${directory}\n`);
  return { directory, named: { environment: { CONF: `${directory}.conf` } } };
}

const EDITS: [string, string, number[]][] = [
  ['removed', 'b c', [1, 2]],
  ['inserted', 'd a b c', [3, 0, 1, 2]],
  ['reordered', 'c a b', [2, 0, 1]],
  ['renamed', 'x:c b', [2, 1]],
  ['given new settings', 'c:new b', [2, 1]],
  ['replaced', 'd e c', [3, 4, 2]],
  ['listed twice', 'x:b b', [3, 1]],
];

it.each<(typeof EDITS)[number]>([...EDITS, ['given the name of another', 'a:b b:new', [1, 3]]])(
  'workers keep their users if a token is %s while the broker is stopped',
  async (_, edited, numbers) => {
    expect(await start('a b c')).toEqual([0, 1, 2]);
    expect(await start(edited)).toEqual(numbers);
    expect(await start(edited)).toEqual(numbers);
  },
);

it.each(EDITS)('a reload assigns the same users as a start if a token is %s', async (_, edited, numbers) => {
  await start('a b c');
  const users = await processUsers(settings('a b c'));
  const running = new Map(['a', 'b', 'c'].map((name, at) => [name, users.workers[at]]));
  const assigned = await users.assign(settings(edited).tokens, running);
  expect(assigned.map((user) => user!.uid - 64_010)).toEqual(numbers);
});

it('a running worker keeps its user to itself even without a record', async () => {
  const [first, second] = await workerUsers(settings('a b'));
  const users = await workerUsers(
    settings('c d a'),
    new Map([
      ['a', first],
      ['b', second],
    ]),
  );
  expect(users.map((user) => user?.uid)).toEqual([64_012, 64_013, 64_010]);
});

it("reserves a removed token's user until that token returns", async () => {
  await start('a b');
  await start('b');
  expect(await start('c b')).toEqual([2, 1]);
  expect(await start('c b a')).toEqual([2, 1, 0]);
});

it("without a record, follows the owner of the files that the module's configuration names", async () => {
  const more = { b: ownedBy(64_011).named };
  expect(await owningWorkerIndex(settings('b', more).tokens[0]!, 64_000)).toBe(1);
  expect(await start('b', more)).toEqual([1]);
});

it("tokens that share a module's configuration keep the users of their positions", async () => {
  const { named } = ownedBy(64_011);
  expect(await start('a b', { a: named, b: named })).toEqual([0, 1]);
});

it('the owner of `directory` overrides the record', async () => {
  await start('a');
  expect(await start('a', { a: { directory: ownedBy(64_017).directory } })).toEqual([7]);
});

it('neither a query nor a broker with one shared user writes a record', async () => {
  await workerUsers(settings('a'));
  expect(await start('a', {}, 'shared')).toEqual([undefined]);
  expect(readdirSync(state)).toEqual([]);
});

it.each(['[', '[{"name":"a","device":"","number":-10}]'])('refuses the damaged record %s', async (text) => {
  writeFileSync(join(state, 'worker-users.json'), text);
  await expect(start('a')).rejects.toThrow(/worker-users.json is damaged.*remove it/);
});
