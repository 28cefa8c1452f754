import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());

const SINCE = '2021-01-01T00:00:00.000Z';
const LATER = '2021-02-01T00:00:00.000Z';
const version = (key: string, more = {}) => ({
  key,
  version: 1,
  state: 'active',
  createdAt: '2020-01-01T00:00:00.000Z',
  ...more,
});
const group = (key: string, operation: string, decision = 'allow') => ({
  values: [key, operation, decision],
  count: 1,
  lastAt: LATER,
});
const run = (...words: string[]) => shell.run(['keys', 'unused', '--since', SINCE, ...words]);

beforeEach(() => {
  shell.answers('Query', {});
  shell.answers('Count', {});
  shell.answers('ListKeyVersions', { keys: [version('k')] });
});

it.each([
  ['was only re-encrypted with', [version('k')], [group('k', 're-encrypt')], { status: 'used' }],
  ['was only denied', [version('k')], [group('k', 'sign', 'deny')], { status: 'unused', notes: ['refused'] }],
  ['had a denied rotation', [version('k')], [group('k', 'Admin.RotateKey', 'deny')], { notes: [] }],
  ['only signs CRLs', [version('k')], [group('k', 'sign-crl')], { status: 'broker-only' }],
  ['signs the log', [version('lastmile/log')], [], { status: 'log-key' }],
  [
    'renews certificates',
    [version('lastmile/renewal-ca')],
    [group('lastmile/renewal-ca', 'sign-renewal')],
    { status: 'used' },
  ],
  ['is new', [version('k', { createdAt: LATER })], [], { status: 'unused', since: LATER, notes: ['new'] }],
  [
    'was adopted after a restore',
    [version('k', { createdAt: LATER, provenance: 'adopted' })],
    [],
    { since: SINCE },
  ],
  [
    'was only rotated',
    [version('k'), version('k', { version: 2, createdAt: LATER })],
    [],
    { status: 'unused', since: SINCE, currentVersion: 2 },
  ],
  ['is destroyed', [version('k', { state: 'destroyed, frozen' })], [], { status: 'destroyed' }],
])('classifies a key that %s', async (_, keys, groups, expected) => {
  shell.answers('ListKeyVersions', { keys, logKey: 'lastmile/log' });
  shell.answers('Count', { groups });
  expect(JSON.parse((await run('--json')).out).keys).toMatchObject([expected]);
});

const pruned = { origin: 'log', prunedBefore: 256, retainedSince: LATER };
it.each([
  ['a scoped role', { scoped: true }],
  ['an unread member', { otherOrigins: ['example.org/b'] }],
  ['pruned entries', { start: pruned }],
  [
    'an accepted gap',
    {
      start: { ...pruned, acceptedGaps: [{ origin: 'log', since: new Date(0).toISOString(), until: LATER }] },
    },
  ],
])('calls no key unused, and exits 5, with %s', async (_, coverage) => {
  shell.answers('Count', coverage);
  const { code, out } = await run();
  expect([code, out]).toEqual([5, expect.stringMatching(/^INCOMPLETE.*\nk +1 +unknown/s)]);
  expect(out).not.toContain('no logged use');
});

it('ignores a gap before the period', async () => {
  shell.answers('Count', { start: { ...pruned, retainedSince: '2020-06-01T00:00:00.000Z' } });
  expect((await run()).code).toBe(0);
});

it('needs one count for 3,000 versions, and prints every unused key once', async () => {
  const keys = Array.from({ length: 3000 }, (_, i) =>
    version(`k${Math.floor(i / 3)}`, { version: (i % 3) + 1 }),
  );
  shell.answers('ListKeyVersions', { keys });
  let counts = 0;
  shell.broker.answers.set('Count', ({ by }) => {
    if (by.includes('key')) counts++;
    return {};
  });
  expect((await run()).out.match(/^k\d+ +3 +no logged use since 2021-01-01/gm)).toHaveLength(1000);
  expect(counts).toBe(1);
});

it.each(['2999-01-01', 'monday'])('rejects --since %s', async (since) => {
  expect((await shell.run(['keys', 'unused', '--since', since])).code).toBe(2);
});
