import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { typeIn } from '../../../../test/fakes/commands/terminal.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-counts-'));
const query = (line) => typeIn(directory, `audit query --directory log ${line}`.split(' '));
const API = 'spiffe://example.org/ns/api';

beforeAll(async () => {
  mkdirSync(join(directory, 'log'));
  const log = await new AuditLogFixture().open({ storage: new FileStorage(join(directory, 'log')) });
  const denied = { decision: 'deny', reason: 'POLICY_DENIED' };
  const drafts = [
    draftOf('ns/api'),
    draftOf('ns/api', denied),
    draftOf('ns/api', { key: 'payments/data' }),
    draftOf('ns/api', { key: 'payments/eu/data' }),
    draftOf('thief', denied),
    draftOf('guesser', { key: 'recovery', performed: 'unknown', reason: 'CIPHERTEXT_REJECTED' }),
    draftOf('', { subject: 'lastmile', kind: 'key-proof' }),
    ...Array.from({ length: 1100 }, () => draftOf('bulk', { key: 'bulk/k' })),
  ];
  await Promise.all(drafts.map((draft) => log.append(draft)));
  await log.close();
});
afterAll(() => rmSync(directory, { recursive: true }));

it("`audit query --count-by workload` counts allowed and denied entries separately, and labels the broker's row as internal", async () => {
  const line = '--key payments/jwt --count-by workload';
  const { out } = await query(line);
  expect(out).toMatch(/^WORKLOAD +ENTRIES +ALLOWED +DENIED /);
  expect(out).toMatch(/api +2 +1 +1 .*\n.*thief +1 +0 +1 .*\nlastmile \(internal\) +1 +1 +0 /);
  expect(JSON.parse((await query(`${line} --json`)).out).groups).toMatchObject([
    { workload: API, count: 2, allowed: 1, denied: 1, internal: false, firstLeaf: 1, lastLeaf: 2 },
    { allowed: 0, denied: 1 },
    { workload: 'lastmile', internal: true },
  ]);
  expect((await query(`${line} --format csv`)).out).toMatch(
    /^workload,count,firstAt,lastAt,lastLeaf,allowed,denied,internal\r\n\S+,2,1,1,false\r\n/,
  );
});

it('counts rejected ciphertexts in a column of their own', async () => {
  const line = '--key recovery --count-by key';
  expect((await query(line)).out).toMatch(/CIPHERTEXTS REJECTED\n.* 1\n/);
  expect(JSON.parse((await query(`${line} --json`)).out).groups).toMatchObject([{ allowed: 1, rejected: 1 }]);
});

it('--users lists only workloads that used a key', async () => {
  expect(JSON.parse((await query('--key payments/* --users --json')).out).groups).toMatchObject([
    { workload: API, key: 'payments/jwt', count: 1 },
    { workload: API, key: 'payments/data', count: 1 },
  ]);
});

it.each([
  ['--key payments/*', 5],
  ['--key payments/**', 6],
  ['--key payments/*/data --key bulk/k', 1101],
  ['--workload spiffe://example.org/ns/*', 4],
])('`audit query %s` matches wildcards the same way as policy rules', async (filter, count) => {
  expect((await query(`${filter} --count`)).out).toBe(`${count}\n`);
});

it('`audit query` rejects a partial-segment wildcard such as pay*, as policy rules do', async () => {
  expect(await query('--key pay*')).toMatchObject({ code: 2, err: expect.stringContaining('payments/*') });
});

it('`audit query` returns more than one page of entries if --limit exceeds the page size', async () => {
  expect(JSON.parse((await query('--key bulk/k --limit 2000 --json')).out).entries).toHaveLength(1100);
});
