import { hash } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../../test/fakes/audit/audit-log-fixture.ts';
import { makeLogSigner } from '../../../../../test/fakes/audit/log-signer.ts';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { FileStorage } from '../../../../audit/write/file-storage.ts';

/** More than a page. */
const BULK = 1010;
const FIND = `find --digest ${hash('sha256', 'app')}`;
let cli: CommandLine;

const audit = (line, options = {}) => cli.run(`audit ${line} --directory a`.split(' '), options);
const digest = (kind, text) => ({ kind, bytes: 3, sha256: hash('sha256', text, 'base64url') });
const vote = (approver) => draftOf(approver, { kind: 'approval', key: 'votes', detail: { approver } });
const use = (key, votes, more = {}) =>
  draftOf('ci', { key, inputs: { approval: { id: `A${votes}`, votes } }, ...more });
const release = (votes) =>
  use('release', votes, { input: digest('message', 'app'), output: digest('signature', 'sig') });

function column(csv: string, name: string): string[] {
  const [head, ...rows] = csv
    .trimEnd()
    .split('\r\n')
    .map((line) => line.split(','));
  return rows.map((row) => row[head.indexOf(name)]);
}

async function openLog(name: string) {
  mkdirSync(cli.path(name));
  const origin = `example.org/${name}`;
  const storage = new FileStorage(cli.path(name));
  const log = await new AuditLogFixture().open({ storage, origin, signer: makeLogSigner(origin) });
  const add = (...drafts) => Promise.all(drafts.map(async (draft) => (await log.append(draft)).leafIndex));
  return { add, [Symbol.asyncDispose]: () => log.close() };
}

beforeAll(async () => {
  cli = await CommandLine.start();
  await using a = await openLog('a');
  const votes = await a.add(vote('ann'), vote('bob'));
  const many = await a.add(...Array.from({ length: BULK }, (_, i) => vote(`p${i}`)));
  await a.add(release(votes), release(votes), release(await a.add(vote('cy'))));
  await a.add(...many.map((leaf) => use('bulk', [leaf])), use('lost', [votes[0], 99_999]));
  const [repeats] = await a.add(use('retried', votes, { request: 'one' }));
  await a.add(...['one', 'other'].map((request) => draftOf('ci', { key: 'retried', repeats, request })));
  await a.add(...Array.from({ length: 30 }, (_, i) => draftOf(`w${i}`, { key: 'shared' })));
  const denied = { key: 'secret', decision: 'deny', reason: 'POLICY_DENIED' };
  await a.add(
    draftOf('thief', { ...denied, peer: '127.0.0.9:1' }),
    draftOf('thief', { ...denied, kind: 'refusals', detail: { count: 19 } }),
    draftOf('thief', { ...denied, key: 'once' }),
    draftOf('thief', {
      ...denied,
      key: 'once',
      kind: 'refusals',
      operation: 'Admin.RotateKey',
      detail: { count: 5 },
    }),
  );
  await using b = await openLog('b');
  await b.add(release(await b.add(vote('dee'))));
});
afterAll(() => cli.stop());

describe('a CSV', () => {
  it('has every entry, each with its approvers', async () => {
    const { out, err } = await audit('query --key bulk --oldest-first --format csv');
    expect(column(out, 'approver')).toEqual(Array.from({ length: BULK }, (_, i) => `p${i}`));
    expect(err).not.toContain('not included');
  });

  it('takes each vote from the log of its use', async () => {
    const { out } = await audit('query --key release --also ./b --format csv');
    expect(column(out, 'approver').sort()).toEqual(['ann bob', 'ann bob', 'cy', 'dee']);
  });

  it('gives a retry the approvers of its own first try', async () => {
    const { out } = await audit('query --key retried --oldest-first --format csv');
    expect(column(out, 'approver')).toEqual(['ann bob', 'ann bob', '']);
  });

  it('marks a vote that cannot be read', async () => {
    const { out, err } = await audit('query --key lost --format csv');
    expect(column(out, 'approver')).toEqual(['ann unknown(99999)']);
    expect(err).toContain('not included: some approvers');
  });

  it('of `audit find` has the entries that its other formats leave out', async () => {
    expect(column((await audit(`${FIND} --format csv`)).out, 'leaf')).toHaveLength(3);
    expect(JSON.parse((await audit(`${FIND} --json`)).out).omissions).toMatchObject([{ count: 1 }]);
  });
});

it.each([
  ['--key bulk --limit 50', 'older entries', BULK - 50],
  ['--key release --also ./b --limit 3 --oldest-first', 'newer entries', 1],
  ['--key secret --kind key-use', 'repeated refusals', 19],
  ['--kind key-use --count-by workload', 'repeated refusals', 19],
  ['--peer 127.0.0.9 --count-by workload', 'any repeated refusals', undefined],
])('`audit query %s` says in every format what it leaves out', async (line, what, count) => {
  const note = `not included: ${what}${count ? ` (${count})` : ''};`;
  expect((await audit(`query ${line}`)).out).toContain(note);
  const { omissions } = JSON.parse((await audit(`query ${line} --json`)).out);
  expect(omissions).toEqual([{ what, count, advice: expect.any(String) }]);
  for (const format of line.includes('--count') ? ['csv', 'jsonl'] : ['csv', 'jsonl', 'ocsf']) {
    const { out, err } = await audit(`query ${line} --format ${format}`);
    expect([out.includes(note), err.includes(note)]).toEqual([false, true]);
  }
});

it.each([
  ['--key secret --kind key-use', 1],
  ['--key secret', 2],
])('`audit query %s --count` prints a bare number, and accounts for twenty denials', async (line, total) => {
  expect(await audit(`query ${line} --count`)).toMatchObject({
    out: `${total}\n`,
    err: expect.stringContaining(`not included: repeated refusals (${20 - total})`),
  });
});

it.each([
  '--key release --limit 3',
  '--key once --kind key-use --count',
  '--kind key-use --kind refusals --count-by workload',
  '--kind key-use --decision allow --count-by workload',
])('`audit query %s` leaves nothing out', async (line) => {
  expect(JSON.parse((await audit(`query ${line} --json`)).out)).not.toHaveProperty('omissions');
});

it.each([
  ['query --key release --users', /^1 workload used release 3 times\.\n.*org\/ci +3 /s],
  ['query --key shared --users', /^30 workloads used shared 30 times.*and 10 more; --details/s],
  ['query --key secret --users --since 2020-01-01', /^No logged use of secret since 2020-01-01 00:00 UTC/],
  [FIND, /^\S+: made here\n\napproved by: +ann, bob\n.*approved by: +cy\n/s],
])('`audit %s` gives a terminal the answer first, in 100 columns', async (line, answer) => {
  const { out, err } = await audit(line, { isTTY: true });
  expect(err).not.toContain('in a log of');
  expect(out).toMatch(answer);
  expect(out).not.toMatch(/.{101}/);
  expect((await audit(`${line} --details`, { isTTY: true })).out).toBe((await audit(line)).out);
});
