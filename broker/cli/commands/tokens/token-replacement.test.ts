import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';

const POOL_KEY = 'dns/pool-es256-000001';
let shell: CommandLine;
let changes: object[];

beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());
beforeEach(() => {
  shell.forgetWhatWas();
  changes = [];
  shell.answers('ListTokens', { tokens: [{ name: 'a' }, { name: 'b' }] });
  shell.answers('ListRotations', {});
  shell.answers('ReadmitToken', {});
  for (const method of ['PrepareKeyVersion', 'RotateKey', 'RotateLogKey', 'BindKeyVersion']) {
    shell.broker.answers.set(method, (request) => {
      changes.push({ method, ...request });
      return {};
    });
  }
});

function held(key: string, tokens: string[], more = {}) {
  const replicas = tokens.map((token) => ({ token, state: 'live' }));
  return { key, version: 1, state: 'active', purpose: 'sign', tokens, replicas, ...more };
}

const next = (key: string, token: string) => held(key, [token], { version: 2, state: 'pre-activation' });

function move(keys: object[], from = 'a') {
  shell.answers('ListKeyVersions', { keys });
  return shell.run(['tokens', 'move', from, '--to', 'b', '--reason', 'retired']);
}

const readmit = () => shell.run(['tokens', 'readmit', 'b', '--reason', 'cloned']);

it("`tokens move` keeps a key's other tokens, and skips the keys that need no move", async () => {
  await move([
    held('k/ac', ['a', 'c']),
    held('k/ab', ['a', 'b']),
    held('k/c', ['c']),
    held('lastmile/log', ['a']),
  ]);
  expect(changes).toMatchObject([
    { method: 'PrepareKeyVersion', key: 'k/ac', tokens: ['c', 'b'] },
    { method: 'RotateKey', key: 'k/ac' },
    { method: 'RotateLogKey', token: 'b' },
  ]);
});

it('`tokens move` continues after an interruption, and activates no version on the old token', async () => {
  shell.answers('ListRotations', { rotations: [{ key: 'k/rotating', version: 2 }] });
  const { code, out } = await move([
    ...['k/old', 'k/prepared', 'k/rotating'].map((key) => held(key, ['a'])),
    ...[next('k/old', 'a'), next('k/prepared', 'b'), next('k/rotating', 'b')],
  ]);
  expect(changes).toMatchObject([{ method: 'RotateKey', key: 'k/prepared' }]);
  expect(out).toContain('k/old: its next version is on a');
  expect(code).toBe(1);
});

it("`tokens move` keeps a key's error apart from its remedy", async () => {
  const remedy = '`lastmile tokens list`';
  shell.broker.answers.set('RotateLogKey', () => {
    throw refusal('OPERATION_UNSUPPORTED', 'no', 'b lacks Ed25519', { remedy });
  });
  const { out } = await move([held('lastmile/log', ['a'])]);
  expect(out).toContain(`b lacks Ed25519\n  next: ${remedy}\n`);
  const json = await shell.run('tokens move a --to b --reason retired --json'.split(' '));
  expect(JSON.parse(json.out).failed).toEqual([
    { key: 'lastmile/log', why: expect.stringMatching(/b lacks Ed25519$/), remedy },
  ]);
});

it.each([
  ['move a --to b', 'PrepareKeyVersion'],
  ['readmit b', 'BindKeyVersion'],
  ['readmit b', 'ReplenishKey'],
])('`tokens %s` names the approval that %s needs', async (command, method) => {
  const approval = 'ab'.repeat(16);
  shell.answers('ListKeyVersions', { keys: [held('k/data', ['a'])] });
  const missing = [{ key: 'k/data', version: 1, inUse: true }];
  shell.answers('GetReadmission', { state: 'ready', missing, toReplace: ['k/data'] });
  shell.broker.answers.set(method, () => {
    throw refusal('APPROVAL_REQUIRED', 'no', '0 of 2 approvals received', { approval });
  });
  const words = `tokens ${command} --reason replaced`.split(' ');
  const { code, out } = await shell.run(words);
  expect([code, out]).toEqual([1, expect.stringContaining(`\`lastmile approvals show ${approval}\``)]);
  const { failed } = JSON.parse((await shell.run([...words, '--json'])).out);
  expect(failed).toMatchObject([{ key: 'k/data', approval }]);
});

it('`tokens move` names the next step for each version that no rotation moves', async () => {
  const { out } = await move([
    held(POOL_KEY, ['a']),
    held('k/data', ['a'], { state: 'deactivated, frozen', purpose: 'encrypt' }),
    held('k/jwt', ['a'], { state: 'deactivated' }),
  ]);
  expect(changes).toEqual([]);
  expect(out).toMatch(/^still on a: dns.*keys pool fill.*\nstill on a: k\/data@1; .*re-encrypt.*\n$/);
});

it('`tokens move` does not call a misspelt token empty', async () => {
  expect(await move([], 'aa')).toMatchObject({ code: 1, out: '' });
});

it('`tokens readmit` searches to the end, and binds no copy that has an obstacle', async () => {
  const pages = [
    { copies: [{ key: 'k/eu', version: 1, obstacle: 'residency' }], cursor: 1 },
    { copies: [{ key: 'k/free', version: 1 }] },
  ];
  shell.broker.answers.set('GetReadmission', ({ cursor }) => ({
    state: 'ready',
    ...pages[Number(cursor ?? 0)],
  }));
  expect((await readmit()).out).toContain('k/eu@1 is not bound: residency');
  expect(changes).toMatchObject([{ method: 'BindKeyVersion', key: 'k/free' }]);
});

it.each([
  [['a'], 0],
  [[], 1],
])('`tokens readmit` without a pool key that is left on %j exits %i', async (leftOn, code) => {
  shell.answers('GetReadmission', {
    state: 'ready',
    missing: [{ key: POOL_KEY, version: 1, inUse: true, leftOn }],
  });
  expect(await readmit()).toMatchObject({ code, out: expect.stringContaining('keys pool fill') });
});

it.each([
  ['lastmile/renewal-ca', ['a'], 0, 'signs the log on its other token'],
  ['', [], 1, 'the log key is LOST'],
  ['lastmile/log', ['a'], 1, 'not being rotated'],
])(
  '`tokens readmit` without lastmile/renewal-ca, if the log key is %j',
  async (logKey, leftOn, code, text) => {
    shell.answers('ListKeyVersions', { logKey });
    shell.answers('GetReadmission', {
      state: 'ready',
      missing: [{ key: 'lastmile/renewal-ca', version: 1, inUse: true, leftOn }],
    });
    expect(await readmit()).toMatchObject({ code, out: expect.stringContaining(text) });
  },
);

it('`tokens move` counts the names that it cuts from all its lists', async () => {
  const { out } = await move(Array.from({ length: 18 }, (_, i) => held(`k/${i}`, ['a'])));
  expect(out.match(/ and 2 more/g)).toHaveLength(2);
  expect(out).toContain('not included: more names in these lists (4); --json lists all\n');
});
