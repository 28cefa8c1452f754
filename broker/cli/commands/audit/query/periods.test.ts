import { mkdirSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../../test/fakes/audit/audit-log-fixture.ts';
import { makeLogSigner } from '../../../../../test/fakes/audit/log-signer.ts';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { FileStorage } from '../../../../audit/write/file-storage.ts';

let cli: CommandLine;
const times: Record<string, string> = {};

const query = (line) => cli.run(`audit query --decision deny ${line} --directory a`.split(' '));
const during = (since, until) => `--since ${times[since]} --until ${times[until]}`;

async function listed(line) {
  const answer = JSON.parse((await query(`${line} --json`)).out);
  const rows = answer.entries.map(({ entry }) => `${entry.reason ?? 'mixed'} ${entry.detail?.count ?? 1}`);
  return { ...answer, rows };
}

async function openLog(name, fixture) {
  mkdirSync(cli.path(name));
  const origin = `example.org/${name}`;
  const storage = new FileStorage(cli.path(name));
  return await fixture.open({
    storage,
    origin,
    signer: makeLogSigner(origin),
    limits: { kindsPerSubject: 4 },
  });
}

beforeAll(async () => {
  cli = await CommandLine.start();
  const fixture = new AuditLogFixture();
  await (await openLog('b', fixture)).close();
  const log = await openLog('a', fixture);
  const mark = (name) => {
    fixture.clock.advance(1000);
    times[name] = new Date(fixture.clock.now()).toISOString();
  };
  const refuse = async (count, reason, who = 'job', key = 'a') => {
    for (let i = 0; i < count; i++) await log.appendRefusal(draftOf(who, { key, decision: 'deny', reason }));
  };
  mark('start');
  await refuse(4, 'POLICY_DENIED');
  mark('frozen');
  await log.flushRefusals();
  await refuse(3, 'CREDENTIAL_FROZEN');
  mark('unfrozen');
  await refuse(2, 'RATE_LIMITED');
  mark('midway');
  await refuse(2, 'RATE_LIMITED');
  await log.flushRefusals();
  mark('sweep');
  for (const key of 'abcdefgh') await refuse(1, 'KEY_UNUSABLE', 'sweeper', key);
  await log.close();
});
afterAll(() => cli.stop());

it('lists the refusals that happened in a period, whenever their repeats were logged', async () => {
  const period = during('frozen', 'unfrozen');
  expect(await listed(period)).toMatchObject({
    rows: ['CREDENTIAL_FROZEN 2', 'CREDENTIAL_FROZEN 1'],
    total: 2,
  });
  expect((await listed(during('start', 'frozen'))).rows).toEqual(['POLICY_DENIED 3', 'POLICY_DENIED 1']);
  for (const format of ['', ' --all', ' --format csv', ' --also ./b']) {
    const { out, err } = await query(period + format);
    expect(out.match(/CREDENTIAL_FROZEN|POLICY_DENIED/g)).toEqual(['CREDENTIAL_FROZEN', 'CREDENTIAL_FROZEN']);
    expect(err).toContain('1 entry was logged after the period, for refusals within it');
  }
});

it('counts and pages the same entries that it lists', async () => {
  for (const line of [during('frozen', 'unfrozen'), during('start', 'frozen'), `--since ${times.frozen}`]) {
    const { rows } = await listed(line);
    expect((await query(`${line} --count`)).out).toBe(`${rows.length}\n`);
    for (const order of ['', ' --oldest-first']) {
      expect(await listed(`${line} --limit 1${order}`)).toMatchObject({
        total: rows.length,
        isTotalExact: true,
      });
    }
  }
  expect((await query(`${during('frozen', 'unfrozen')} --count-by reason`)).out).not.toContain(
    'POLICY_DENIED',
  );
  expect((await query(`${during('frozen', 'unfrozen')} --limit 2`)).err).toContain('2 entries and no more');
});

it('says when repeats span a bound of the period', async () => {
  expect((await query(during('unfrozen', 'midway'))).err).toContain(
    '3 repeated refusals span a bound of the period',
  );
  expect((await query(during('frozen', 'unfrozen'))).err).not.toContain('span a bound');
});

it('lists the shared count of a sweep under each of its reasons', async () => {
  expect((await listed('--reason KEY_UNUSABLE')).rows[0]).toBe('mixed 3');
  expect((await listed('--reason POLICY_DENIED --limit 1')).total).toBe(2);
});

it('exports each entry in exactly one period, and says which refusals that leaves out', async () => {
  const { out, err } = await query(`${during('frozen', 'unfrozen')} --all --format jsonl`);
  expect(out.match(/CREDENTIAL_FROZEN|POLICY_DENIED/g)).toEqual(['CREDENTIAL_FROZEN', 'POLICY_DENIED']);
  expect(err).toContain('not included: refusals that were logged after the period (2)');
  expect(err).toContain('3 repeated refusals happened before the period');
});

it('does not offer --until for the next page of several logs if that would repeat this page', async () => {
  const { out } = await query(`${during('frozen', 'unfrozen')} --also ./b --limit 1`);
  expect(out).toContain('older entries (1); raise --limit, or use --all');
});
