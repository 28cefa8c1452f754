/** Edits the limits and guards of a real broker, which must not forget what they have counted. */

import { cp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { periodOf } from '../../../policy/counting/calendar-period.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { operator, PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';

// A month must not end during the test. It ends ten hours apart in these zones.
const zone = ['UTC', 'Pacific/Honolulu'].find(
  (one) => periodOf({ unit: 'month', zone: one }, Date.now()).endsAt > Date.now() + 3_600_000,
);
const PERIODS = { life: 'life', month: `month, zone: ${zone}`, hour: '1h' };
const KINDS = Object.keys(PERIODS) as (keyof typeof PERIODS)[];
const limit = (per: string, more = '') => `{ max: 4, per: ${per}, by: workload${more} }`;
const rule = (id: string, key: string, terms: string) =>
  `  - { id: ${id}, workloads: ["${PAYMENTS}"], keys: [edit/${key}], operations: [sign-jwt], ${terms} }\n`;
const guard = (id: string, more = '') => rule(id, 'once', `guards: [{ unique: request.jwt.payout${more} }]`);
const pairs = (name: string, limitOf: (kind: (typeof KINDS)[number]) => string) =>
  KINDS.flatMap((kind) =>
    ['a', 'b'].map((half) =>
      rule(`${name}-${kind}-${half}`, `${kind}-${half}`, `limits: [${limitOf(kind)}]`),
    ),
  ).join('');
const named = (name: string, more = '') =>
  `${pairs(name, (kind) => `${name}-${kind}`)}${guard(name, more)}limits:\n` +
  KINDS.map((kind) => `  ${name}-${kind}: ${limit(PERIODS[kind], more)}\n`).join('');

it('keeps counts and histories through merging, renaming, removal, a crash and an old state, until the epoch is raised', async () => {
  let instance = await startInstance({});
  let admin = await operator(instance);
  let client = await workload(instance, 'payments', { maxAttempts: 1 });
  onTestFinished(async () => {
    client.close();
    admin.close();
    await instance.stop();
  });
  const file = join(instance.directory, 'policy.yaml');
  const state = (name: string) => join(instance.directory, 'state', name);
  const base = await readFile(file, 'utf8');
  const save = (rules: string) => writeFile(file, `${base}\n${rules}`);
  const reload = (rules: string) => save(rules).then(() => admin.admin('ReloadPolicy', {}));
  let serial = 0;
  const sign = (key: string, payout = 0) =>
    client.signJwt({ key: `edit/${key}`, claims: { payout, serial: serial++ }, lifetimeSeconds: 60 }).then(
      () => 'signed',
      ({ reason }) => reason,
    );
  const signEach = (half: string) => Promise.all(KINDS.map((kind) => sign(`${kind}-${half}`)));
  const all = (outcome: string) => KINDS.map(() => outcome);
  async function expectUsedUp(): Promise<void> {
    expect(await signEach('b')).toEqual(all('RATE_LIMITED'));
    expect(await sign('once', 1)).toBe('POLICY_DENIED');
  }
  async function restart(meanwhile: () => Promise<unknown>): Promise<void> {
    client.close();
    admin.close();
    await instance.end('SIGKILL');
    await meanwhile();
    instance = await instance.serveAgain();
    admin = await operator(instance);
    client = await workload(instance, 'payments', { maxAttempts: 1 });
  }
  const ENDS = ['', '-wal'];

  for (const key of ['once', ...KINDS.flatMap((kind) => [`${kind}-a`, `${kind}-b`])]) {
    await admin.admin('CreateKey', { key: `edit/${key}`, purpose: 'sign', algorithms: ['ES256'] });
  }
  await reload(pairs('first', (kind) => limit(PERIODS[kind])) + guard('first'));
  for (const half of ['a', 'a', 'b']) expect(await signEach(half)).toEqual(all('signed'));
  expect(await sign('once', 1)).toBe('signed');
  await restart(() => Promise.all(ENDS.map((end) => cp(state(`state.db${end}`), `${file}.old${end}`))));

  await reload(named('merged'));
  const { counters } = await admin.admin('ListBudgets', {});
  expect(counters.map(({ left }) => Number(left))).toEqual([1, 1]);
  expect(await signEach('a')).toEqual(all('signed'));
  await expectUsedUp();

  await restart(async () => {
    for (const end of ENDS) await cp(`${file}.old${end}`, state(`state.db${end}`));
    for (const name of ['state.db-shm', 'limits.db', 'limits.db-wal', 'limits.db-shm']) {
      await rm(state(name), { force: true });
    }
    const accept = [
      'audit',
      'accept',
      '--config',
      join(instance.directory, 'lastmile.yaml'),
      '--reason',
      'old state',
    ];
    expect(await typeIn(instance.directory, accept)).toMatchObject({ code: 0 });
  });
  await expectUsedUp();

  await restart(() => save(named('offline')));
  await expectUsedUp();

  await reload('');
  await expect(reload(named('back').replace('per: life', 'per: 30d'))).rejects.toThrow('`epoch: 2`');
  await reload(named('back'));
  await expectUsedUp();

  await reload(named('back', ', epoch: 2'));
  expect([...(await signEach('a')), await sign('once', 1)]).toEqual([...all('signed'), 'signed']);
  const { activations } = await admin.admin('ListPolicies', { limit: 1 });
  expect(activations[0]?.differences).toContain(
    'the limit `back-life` starts afresh in epoch 2, without its count',
  );
});
