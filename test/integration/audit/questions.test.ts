// @module-tag slow

/** Runs auditors' queries against a broker and against its log directory. */

import { hash } from 'node:crypto';
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { BILLING, operator, PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const people = new FakeIssuer('people');
/** More than a block of the index. */
const SIGNED = 4200;
const RELEASES = '--operation sign --key payments/jwt --decision allow';
let instance: RunningInstance;

const path = (name: string): string => join(instance.directory, name);
const type = (line: string, stdin = '') =>
  typeIn(instance.directory, line.split(' '), stdin, { LASTMILE_INSTANCE: instance.directory });
async function done(line: string, stdin = ''): Promise<string> {
  const { code, out, err } = await type(line, stdin);
  expect(code, err).toBe(0);
  return out;
}
const records = (text: string) =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));

beforeAll(async () => {
  instance = await startInstance({
    fixedPorts: true,
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => yaml.set('attestation', attestationOf(directory, [people])));
      await endPolicyWith(
        directory,
        `  - {id: alice, workloads: ["${people.spiffeId}"], keys: [payments/jwt], operations: [sign]}\n`,
      );
    },
  });
  const request = (text: string) =>
    ({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from(text) }) as const;
  await using delegate = await workload(instance, 'payments', {
    onBehalfOf: { from: 'callback', get: () => people.mint() },
  });
  await delegate.sign(request('release 0'));
  await using client = await workload(instance, 'payments', { deadlineMs: 60_000 });
  let next = 1;
  const signing = async () => {
    while (next < SIGNED) await client.sign(request(`release ${next++}`));
  };
  await Promise.all(Array.from({ length: 64 }, signing));
});
afterAll(() => instance?.stop());

it('`audit query` shows the total number of matches and how to get the next page, and --all exports each entry once', async () => {
  const first = await type(`audit query ${RELEASES} --limit 2`);
  expect(first.err).toContain(`2 of ${SIGNED} entries`);
  const second = await done(`audit query ${RELEASES} --limit 2 --json ${/--before \d+/.exec(first.out)}`);
  expect(JSON.parse(second)).toMatchObject({ total: SIGNED - 2, isTotalExact: true, scoped: false });
  const all = records(await done(`audit query ${RELEASES} --all --oldest-first --format jsonl`));
  expect([all.length, new Set(all.map(({ leaf }) => leaf)).size]).toEqual([SIGNED, SIGNED]);
  expect((await type('audit query --rule nobody')).err).toMatch(/^0 entries and no more/);
});

it('a script that chose no limit gets every entry, or exit code 5', async () => {
  const cut = await type(`audit query ${RELEASES} --json`);
  expect([cut.code, JSON.parse(cut.out).entries.length]).toEqual([5, 50]);
  expect(JSON.parse(cut.out).omissions).toEqual([
    { what: 'older entries', count: SIGNED - 50, advice: expect.any(String) },
  ]);
  expect(await type(`audit query ${RELEASES} --json --limit 50`)).toMatchObject({ code: 0 });
  expect(await type(`audit query ${RELEASES}`)).toMatchObject({ code: 0 });
  expect(records(await done(`audit query ${RELEASES} --format jsonl`))).toHaveLength(SIGNED);
});

it('`audit query --all --json` exits 2 and names the format that prints every entry', async () => {
  expect(await type('audit query --all --json')).toMatchObject({
    code: 2,
    out: '',
    err: expect.stringContaining('--all --format jsonl'),
  });
});

it('`audit query` finds an entry when the values of its own CSV export are used as filters', async () => {
  const [head, row] = (await done(`audit query ${RELEASES} --subject ${people.spiffeId} --format csv`))
    .split('\r\n')
    .map((line) => line.split(','));
  const cell = (name: string) => row![head!.indexOf(name)]!.split(' ').at(-1);
  const names = [
    'workload',
    'kind',
    'algorithm',
    'performed',
    'rule',
    'policy',
    'token',
    'generation',
    'credential',
    'evidence',
    'issuer',
    'peer',
  ];
  const filters = `${names.map((name) => `--${name} ${cell(name)}`).join(' ')} --key-version 1 --input-digest ${hash('sha256', 'release 0')} --output-digest ${cell('output')}`;
  expect(await done(`audit query ${filters} --count`)).toBe('1\n');
  const [group] = records(await done(`audit query ${filters} --count-by claim:people:sub --format jsonl`));
  expect(
    await done(`audit query ${RELEASES} --issuer people --claim sub=${group['claim:people:sub']} --count`),
  ).toBe('1\n');
  expect(await done(`audit query ${RELEASES} --issuer people --claim sub=mallory --count`)).toBe('0\n');
});

it('`audit query --count-by` returns the same counts after reindexing, and from a copy of the log with or without an index', async () => {
  const question = `audit query ${RELEASES} --count-by workload,key,operation,rule`;
  const counts = await done(question);
  expect(counts).toMatch(new RegExp(`${PAYMENTS} +payments/jwt +sign +\\S+ +${SIGNED} .*\n.* alice +1 `));
  await done('audit reindex');
  expect(await done(question)).toBe(counts);
  await instance.end();
  cpSync(path('audit'), path('copy'), { recursive: true });
  instance = await instance.serveAgain();
  expect(await done(question)).toBe(counts);
  expect(await done(`${question} --directory copy`)).toBe(counts);
  await done('audit reindex --directory copy --index copy.index');
  rmSync(path('copy/tile/entries/003'));
  expect(await done(`${question} --directory copy --index copy.index`)).toBe(counts);
  expect(await type(`${question} --directory copy`)).toMatchObject({ code: 5, out: '' });
  expect(await type(`${question} --directory copy --index policy.yaml`)).toMatchObject({ code: 2, out: '' });
});

it('`audit find` looks up raw and DER signatures and signed files', async () => {
  await done('sign payments/jwt --as payments --out raw.sig', 'a');
  await done('sign payments/jwt --as payments --der --out der.sig', 'a');
  expect(await done('audit find --signature raw.sig der.sig')).toMatch(
    /made here +raw.sig.*\nmade here +der.sig/,
  );
  expect(await done('audit find --file - --key payments/jwt', 'release 0')).toMatch(
    /by: +spiffe.*on behalf of.*rule: .*alice.*evidence: .*oidc from people.*firmware.*software: +Lastmile/s,
  );
  expect(await type(`audit find --signature raw.sig --workload ${BILLING}`)).toMatchObject({
    code: 4,
    out: 'raw.sig: NOT FOUND\n',
  });
});

it('`audit find` looks up JWTs, DSSE envelopes and artifacts, and detects a reused signature', async () => {
  const artifact = hash('sha256', 'an image');
  const statement = {
    _type: 'https://in-toto.io/Statement/v1',
    subject: [{ name: 'api', digest: { sha256: artifact } }],
    predicateType: 'https://slsa.dev/provenance/v1',
    predicate: {},
  };
  await done('sign-dsse payments/statements --as payments --out api.dsse', JSON.stringify(statement));
  await done(
    'sign-jwt payments/statements --as payments --lifetime 5m --out a.jwt',
    '{"aud":"https://bank.example"}',
  );
  await done(`audit find --signature api.dsse a.jwt --digest sha256:${artifact}`);
  writeFileSync(path('forged.jwt'), readFileSync(path('a.jwt'), 'utf8').replace(/\..*\./, '.e30.'));
  expect(await type('audit find --signature forged.jwt')).toMatchObject({
    code: 4,
    out: expect.stringContaining('OTHER CONTENT'),
  });
});

it('`audit find` checks a large digest list, and rejects a malformed or empty one', async () => {
  const sums = Array.from(
    { length: SIGNED + 1 },
    (_, n) => `${hash('sha256', `release ${n}`)} *=app ${n}.tgz\r\n`,
  ).join('');
  const { code, out, err } = await type('audit find --digests - --format csv', sums);
  expect(code).toBe(4);
  expect(err).toContain(`${SIGNED} made here, 1 not found`);
  expect(out).toContain(`\r\nnot-found,'=app ${SIGNED}.tgz,0,`);
  await done(
    'audit find --digests - --key payments/jwt',
    `# signed\nSHA256 (app) = ${hash('sha256', 'release 1')}`,
  );
  expect(await type('audit find --digests -', '\nabc  app')).toMatchObject({
    code: 2,
    err: expect.stringContaining('standard input:2'),
  });
  expect(await type('audit find --digests -', '')).toMatchObject({ code: 2 });
});

it('`audit tail` prints each entry once across a broker restart', async () => {
  await done('sign payments/jwt --as payments --out t.sig', 'earlier');
  const tail = done(`audit tail ${RELEASES} --last 1 --limit 3 --json`);
  {
    await using admin = await operator(instance);
    await expect
      .poll(async () => (await admin.audit('Query', { operation: 'Audit.Tail' })).total, { timeout: 30_000 })
      .toBeGreaterThan(1);
  }
  await done('sign payments/jwt --as payments --out t.sig', 'while it waits');
  await instance.end('SIGKILL');
  instance = await instance.serveAgain();
  await done('sign payments/jwt --as payments --out t.sig', 'after the crash');
  expect(records(await tail).map(({ input }) => input.sha256)).toEqual(
    ['earlier', 'while it waits', 'after the crash'].map((text) => hash('sha256', text, 'base64url')),
  );
});
