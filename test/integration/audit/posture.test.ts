import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { onTerminal, typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { issueSvid } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

let instance: RunningInstance;
const path = (name) => join(instance.directory, name);
const env = () => ({ LASTMILE_INSTANCE: instance.directory });

async function run(line, exitCode = 0) {
  const result = await typeIn(instance.directory, `${line} --timeout 100`.split(' '), '', env());
  expect(result.code, `${line}\n${result.out}${result.err}`).toBe(exitCode);
  return result;
}

async function addToPolicy(section, item) {
  await editYaml(instance, (yaml) => yaml.addIn([section], yaml.createNode(item)), 'policy.yaml');
  await run('policy reload');
}

beforeAll(async () => {
  instance = await startInstance();
  writeFileSync(path('message'), 'a message');
  await run('sign payments/jwt message --as payments');
});
afterAll(() => instance?.stop());

it('the security posture guide works as written, and `audit posture` reports the checks that a development instance fails', async () => {
  const guide = new Guide('docs/guides/reports.md', { cwd: instance.directory, env: env() });
  await guide.follow('Check the posture');
  expect(() => guide.take('Check the posture')).toThrow('no block left');
  const { rows } = JSON.parse(readFileSync(path('posture.json'), 'utf8'));
  expect(rows.filter(({ result }) => result === 'fail').map(({ check }) => check)).toEqual(
    expect.arrayContaining(['governance', 'software-token', 'witness', 'usage-counts']),
  );
});

const shown = (line) =>
  onTerminal([...line.split(' '), '--instance', instance.directory, '--timeout', '100']);

it.each([
  ['audit posture', /^Conclusion: \d+ failures, with \d+ causes.*software-token \(\d+\).*What to do/s],
  ['audit report', /^Conclusion: Still frozen: workload .*Access changes.*Key uses: /s],
  ['keys dossier payments/jwt', /^Conclusion: payments\/jwt: .*cannot prove.*Versions: /s],
  ['incident report INC-7', /^Conclusion: .*Still open.*lastmile unfreeze.*Time to freeze: /s],
])('`%s` fits on one screen of a terminal, and prints Markdown elsewhere', async (line, summary) => {
  await run('freeze workload spiffe://example.org/ns/payments/sa/api --reason INC-7');
  const brief = await shown(line);
  const details = await shown(`${line} --details`);
  expect(brief).toMatch(summary);
  expect(brief.trimEnd().split('\n').length).toBeLessThanOrEqual(36);
  expect(details.length).toBeGreaterThan(brief.length);
  expect(brief + details).not.toMatch(/^[#|>]|\*\*|^.{101}/m);
  expect(await shown(`${line} --format markdown`)).toMatch(/^# /);
  expect((await run(`${line} --details`)).out).toMatch(/^# /);
});

it('`keys dossier --details` prints plain text on a terminal', async () => {
  const text = await shown('keys dossier payments/jwt --details');
  expect(text).toMatch(/^Key dossier: payments\/jwt\n.*\n +lastmile audit verify --dossier.*--out FILE/s);
  expect(text).not.toMatch(/^[#|>]|\*\*|^.{101}/m);
});

it('`audit posture` reads a UTF-16 baseline from PowerShell, and reports no change after a key rotation and its rollback', async () => {
  await run('keys rotate payments/data --overlap 0 --keep 1h --reason test');
  await run('keys rotation roll-back payments/data --reason test');
  writeFileSync(
    path('utf16.json'),
    `\ufeff${readFileSync(path('posture.json'), 'utf8').replaceAll('\n', '\r\n')}`,
    'utf16le',
  );
  const { changes } = JSON.parse((await run('audit posture --baseline utf16.json --json')).out);
  expect(changes).toMatchObject({ newFailures: [], fixed: [] });
});

it('`audit posture --baseline` only lists a new workload with a new key, and their usual shortcomings', async () => {
  await addToPolicy('rules', {
    id: 'own',
    workloads: ['spiffe://example.org/own'],
    keys: ['own/jwt'],
    operations: ['sign'],
  });
  await run('keys create own/jwt --purpose sign --algorithm ES256');
  expect((await run('audit posture --baseline posture.json')).out).toMatch(
    /Other changes.*gains sign with own.*a kind that the baseline accepts.*rule-limit/s,
  );
});

it('`audit posture --baseline` exits with code 1 if a new policy rule opens an existing key without a limit', async () => {
  const workloads = ['spiffe://example.org/new'];
  await addToPolicy('rules', {
    id: 'open',
    workloads,
    keys: ['payments/jwt'],
    operations: ['sign'],
    evidence: { bearer: false },
  });
  expect((await run('audit posture --baseline posture.json', 1)).err).toMatch(
    /new failures \(1\): policy-drift of payments\/jwt.*undo the change.*audit posture --out posture.json/s,
  );
});

it('`audit posture` rejects a baseline report that is truncated or belongs to another audit log', async () => {
  const own = readFileSync(path('posture.json'), 'utf8');
  writeFileSync(path('foreign.json'), JSON.stringify({ ...JSON.parse(own), origins: ['other.example/log'] }));
  writeFileSync(path('cut.json'), own.slice(0, 200));
  expect((await run('audit posture --baseline foreign.json', 2)).err).toContain(
    'baseline of other.example/log',
  );
  expect((await run('audit posture --baseline cut.json', 2)).err).toContain(
    'cut.json is not a posture report',
  );
});

it("`audit posture` exits 5 (incomplete) and rates key replication as unknown if the caller's role may not list keys", async () => {
  const reader = 'spiffe://example.org/human/reader';
  await addToPolicy('roles', { id: 'log', members: [reader], allow: { methods: ['Audit.*'] } });
  await issueSvid(instance, 'reader', { spiffeId: reader });
  const { out } = await run(
    'audit posture --json --certificate pki/reader.crt --private-key pki/reader.key',
    5,
  );
  expect(JSON.parse(out).rows.filter(({ check }) => check === 'replicas')).toMatchObject([
    { result: 'unknown' },
  ]);
});

it('`audit posture` exits with code 1 for a newly failing check, even if the report is incomplete', async () => {
  const { err } = await run(
    'audit posture --baseline posture.json --certificate pki/reader.crt --private-key pki/reader.key',
    1,
  );
  expect(err).toMatch(/new failures.*policy-drift of payments\/jwt.*incomplete/s);
});

it('`audit posture --baseline` exits with code 1 for a new administrator', async () => {
  await run('audit posture --out accepted.json');
  await editYaml(instance, (yaml) => yaml.addIn(['administrators'], 'spiffe://example.org/human/new'));
  await run('config reload');
  expect((await run('audit posture --baseline accepted.json', 1)).err).toContain(
    'new failures (1): settings-drift of administrators',
  );
});
