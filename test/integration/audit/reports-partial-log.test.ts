// @module-tag slow

/** Runs the three reports on one broker whose log is first pruned, and then replaced by a restore. */

import { cpSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { backdate } from '../../fakes/instance/instance-log.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { until } from '../../fault/broker/harness.ts';

let instance: RunningInstance;
const path = (name) => join(instance.directory, name);

async function run(line, exitCode = 0) {
  const env = { LASTMILE_INSTANCE: instance.directory };
  const { code, out, err } = await typeIn(instance.directory, line.split(' '), 'message', env);
  expect(code, `${line}\n${out}${err}`).toBe(exitCode);
  return out;
}
const report = async (line, exitCode = 0) => JSON.parse(await run(`${line} --json --as auditor`, exitCode));
const gaps = async (line) => (await report(line, 5)).gaps.join('\n');

beforeAll(async () => {
  instance = await startInstance({ prepare: backdate });
  await run('keys create new/key --purpose sign --algorithm ES256 --token a');
  await run('sign payments/jwt --as payments');
  await run(`freeze workload ${PAYMENTS} --reason INC-1`);
  await run('audit checkpoint');
  mkdirSync(path('archive'));
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'retention'], { keep: '7d', archive: 'archive' }));
  await run('config reload');
  await until('the log is pruned', () => !existsSync(path('audit/tile/entries/001')), 120_000);
});
afterAll(() => instance?.stop());

it('marks a report incomplete only if its period includes pruned entries', async () => {
  for (const line of ['incident report INC-1', 'audit report --since 7d', 'keys dossier new/key'])
    expect((await report(line)).gaps).toEqual([]);
  for (const line of [
    'incident report INC-1 --since 60d',
    'audit report --since 60d',
    'keys dossier payments/jwt',
  ])
    expect(await gaps(line)).toContain('entries before #512');
});

it('`keys dossier --archive` includes pruned entries, and rejects a damaged archive or a directory that is not one', async () => {
  await run('keys dossier payments/jwt --archive archive --out whole.json');
  const { events, users } = JSON.parse(readFileSync(path('whole.json'), 'utf8'));
  expect(events[0]).toMatchObject({ operation: 'init' });
  expect(users).toContainEqual(expect.objectContaining({ workload: PAYMENTS }));
  writeFileSync(path('old.vkey'), await run('audit verifier-key'));
  await run('audit verify --dossier whole.json --verifier-key @old.vkey');

  cpSync(path('archive'), path('damaged'), { recursive: true });
  const bundle = path(`damaged/${'0'.repeat(16)}/tile/entries/000`);
  writeFileSync(bundle, readFileSync(bundle, 'latin1').replace('payments', 'paymentz'), 'latin1');
  await run('keys dossier payments/jwt --archive damaged', 4);
  rmSync(bundle);
  await run('keys dossier payments/jwt --archive damaged', 5);
  await run('keys dossier payments/jwt --archive client', 2);
});

it('every command reads the archive that the client profile names, and an unreadable one is a gap', async () => {
  const file = path('client/operator.json');
  const profile = readFileSync(file, 'utf8');
  const setArchive = (archive) => writeFileSync(file, JSON.stringify({ ...JSON.parse(profile), archive }));
  const lines = [
    'audit query --operation init --all',
    'keys dossier payments/jwt',
    'keys uses payments/jwt@1',
    'audit report --since 60d',
  ];
  setArchive(['unmounted', 'archive']);
  for (const line of lines) await run(line);
  expect(await run(lines[0])).toContain('init');
  expect(await run('audit fsck --directory audit')).toContain('the archive has 512');
  await run('audit checkpoint');
  cpSync(path('audit'), path('copy'), { recursive: true });
  expect(await run(`${lines[0]} --directory copy`)).toContain('init');
  expect(await run('audit restore --directory copy')).toContain('restored 512');

  for (const archive of ['unmounted', 'damaged']) {
    setArchive(archive);
    for (const line of [...lines, 'audit fsck --directory audit']) await run(line, 5);
  }
  writeFileSync(file, profile);
});

it('`audit accept-gap` makes a listing of a pruned period complete, but not an empty one', async () => {
  const [{ interval }] = (await report('audit query --count', 5)).gaps;
  await run(
    `audit accept-gap --origin ${interval.origin} --since ${interval.since} --until ${interval.until} --reason GAP-1`,
  );
  expect((await report('audit query --count')).gaps).toMatchObject([{ accepted: { reason: 'GAP-1' } }]);
  await run('audit query --count --key none', 5);
  expect(await run('inventory')).toMatch(/payments\/data@1 +unknown/);
  await run('audit checkpoint');
  await run('audit query --count --directory audit');
});

it('names the freezes of a pruned time as unknown, and knows those of a later time', async () => {
  const review = (at: number) => `audit access-review --key payments/jwt --at ${new Date(at).toISOString()}`;
  expect((await report(review(Date.now() - 20 * 86_400_000), 5)).unknown).toContain('freezes');
  expect((await report(review(Date.now()))).facts).toContainEqual({
    kind: 'freeze',
    name: 'workload',
    who: PAYMENTS,
  });
});

it('after a restore into a new audit log, reports are marked incomplete unless --also supplies the whole previous log', async () => {
  await run('backup create backup');
  await instance.end();
  for (const name of ['state', 'audit', 'archive']) renameSync(path(name), path(`old-${name}`));
  mkdirSync(path('archive'));
  const { origin } = JSON.parse(await run('restore backup --reason INC-1 --json'));
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], origin));
  instance = await instance.serveAgain();

  for (const line of ['incident report INC-1', 'audit report --since 7d', 'keys dossier new/key'])
    expect(await gaps(line)).toContain('created by a restore');
  expect(await run('keys dossier payments/jwt', 5)).not.toContain('records no use');
  expect(await gaps('incident report INC-1 --also backup/log')).toContain('in between are missing');
  expect(await run('incident report INC-1 --directory backup/log', 5)).toContain('later entries are missing');

  await run('keys dossier payments/jwt --also ./old-audit --archive old-archive --out both.json');
  writeFileSync(path('new.vkey'), await run('audit verifier-key'));
  expect(
    await run('audit verify --dossier both.json --verifier-key @old.vkey --verifier-key @new.vkey'),
  ).toMatch(/#\d+ .* init /);

  expect(await run('audit query --operation log.gap --from-leaf 0 --json')).toContain('GAP-1');
  await run('audit query --count', 5);
  await run('audit query --count --also ./old-audit');

  // Both logs record the freeze.
  const { actions, impact } = await report('incident report INC-1 --also ./old-audit');
  expect(actions).toMatchObject([
    { operation: 'Admin.Freeze', byBroker: false },
    { operation: 'log.restore' },
  ]);
  expect(impact).toMatchObject([{ uses: 0 }, { uses: 1 }]);
  const { totals, accessChanges } = await report('audit report --since 7d --also ./old-audit');
  expect(totals.uses).toBe(1);
  // The second freeze is the restore's own.
  expect(accessChanges.filter(({ kind }) => kind === 'freeze')).toHaveLength(2);

  const restored = (await report('audit query --operation log.restore', 5)).entries[0].entry.time;
  const before = `audit access-review --key payments/jwt --at ${new Date(Date.parse(restored) - 1).toISOString()}`;
  expect(await report(before, 5)).toMatchObject({ unknown: ['log', 'policy'], hasPolicy: false });
  const { facts } = await report(`audit access-review --key payments/jwt --at ${new Date().toISOString()}`);
  expect(facts).toContainEqual({ kind: 'freeze', name: 'workload', who: PAYMENTS });
  const { accessChanges: since } = await report(`audit report --since ${restored} --also ./old-audit`);
  expect(since.flatMap(({ differences }) => differences)).toEqual([]);
});
