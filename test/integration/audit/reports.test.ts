// @module-tag slow

/** Runs docs/guides/reports.md, and the incident and periodic reports in each role, against one broker. */

import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { onTerminal, typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { issueSvid } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const LONG = { timeout: 120_000 };
const TEAM = 'spiffe://example.org/human/team';
const READER = 'spiffe://example.org/human/reader';
let instance: RunningInstance;
const path = (name: string) => join(instance.directory, name);

async function run(line: string, exitCode = 0) {
  const env = { LASTMILE_INSTANCE: instance.directory };
  const result = await typeIn(instance.directory, line.split(' '), '', env);
  expect(result.code, `${line}\n${result.out}${result.err}`).toBe(exitCode);
  return result;
}
const data = async (line: string, exitCode = 0) =>
  JSON.parse((await run(`${line} --format json`, exitCode)).out);

beforeAll(async () => {
  const past = await startInstance({
    program: join(import.meta.dirname, '../../demos/incident/lastmile-a-week-ago.ts'),
  });
  await past.end();
  const { directory } = past;
  // A window that opens in two days keeps the broker from rotating the overdue keys.
  const days = new Date(Date.now() + 2 * 86_400_000).toUTCString().slice(0, 3).toLowerCase();
  const closed = () => [{ days, from: '08:00', to: '09:00', zone: 'UTC' }];
  const allow = { methods: ['Audit.*'], scope: { keys: ['payments/*'] } };
  await editYaml(
    past,
    (yaml) => {
      yaml.addIn(['roles'], yaml.createNode({ id: 'team', members: [TEAM], allow }));
      yaml.addIn(
        ['roles'],
        yaml.createNode({ id: 'log', members: [READER], allow: { methods: ['Audit.*'] } }),
      );
      yaml.set('keys', [
        { id: 'aged', keys: ['billing/invoices'], rotation: { every: '3d', windows: closed() } },
        { id: 'used', keys: ['payments/jwt'], rotation: { afterUses: 1, windows: closed() } },
        { id: 'trap', keys: ['legacy/master'], canary: true },
        { id: 'fresh', keys: ['payments/data'], rotation: { every: '90d', afterUses: 1000 } },
      ]);
    },
    'policy.yaml',
  );
  instance = await serveInstance({ parent: dirname(directory), directory });
  writeFileSync(path('message'), 'a message');
  await run('sign payments/jwt message --as payments');
});
afterAll(() => instance?.stop());

it(
  'the commands in docs/guides/reports.md work as written and produce a private HTML report',
  LONG,
  async () => {
    const env = { LASTMILE_INSTANCE: instance.directory };
    const shown = (line) =>
      onTerminal([...line.split(' ').slice(1), '--timeout', '60'], { cwd: instance.directory, env });
    const instead = { 'lastmile incident report': shown, 'lastmile audit report': shown };
    const guide = new Guide('docs/guides/reports.md', { cwd: instance.directory, env, instead });
    await guide.run('lastmile audit verifier-key --out log.vkey');
    await guide.without('Check the posture').follow();
    expect(guide.left()).toEqual([]);
    expect(readFileSync(path('month.html'), 'utf8')).toMatch(/^<!doctype html>.*<svg/s);
    expect(statSync(path('month.html')).mode & 0o077).toBe(0);
  },
);

it('gives the auditor and the operator the same incident report', LONG, async () => {
  await run('keys rotate no/such-key --reason INC-12', 1);
  for (const role of ['auditor', 'operator'])
    expect(await data(`incident report INC-12 --as ${role}`)).toMatchObject({
      gaps: [],
      rotations: [{ key: 'payments/data', state: 'activated' }],
      attempts: [{ key: 'no/such-key', outcome: 'failed' }],
      impact: [{ uses: 1 }],
      timeToFreeze: { ms: null },
      timeToRotate: { ms: expect.any(Number) },
    });
  expect((await run('incident report INC-1', 1)).err).toContain(
    'no command in the audit log has `INC-1` in its reason',
  );
  await run('incident report INC-12 --json --format html', 2);
});

it(
  "`audit report` finds overdue key rotations from the audit log alone, and names the API methods that the caller's role lacks",
  LONG,
  async () => {
    await run('keys rotate payments/data --overlap 1h --reason planned');
    await run('keys rotation pause payments/data --reason wait');
    expect((await data('audit report --as auditor')).overdueRotations).toMatchObject({
      keys: [{ key: 'billing/invoices' }, { key: 'payments/jwt' }],
      stalled: [{ key: 'payments/data' }],
    });
    await issueSvid(instance, 'reader', { spiffeId: READER });
    const { out, err } = await run(
      'audit report --json --certificate pki/reader.crt --private-key pki/reader.key',
      5,
    );
    const { gaps, overdueRotations } = JSON.parse(out);
    expect(err).toMatch(/role.*Admin.GetKey, Admin.ListKeyVersions, Admin.ListRotations/);
    expect(gaps).toEqual([expect.stringContaining('may not call Admin.ListRotations')]);
    expect(overdueRotations).toMatchObject({
      keys: [{ key: 'billing/invoices' }, { key: 'payments/jwt' }],
      stalled: null,
    });
  },
);

it(
  '`incident report` includes a canary key finding, and measures the time to freeze from the request that raised it',
  LONG,
  async () => {
    await run('sign legacy/master message --as billing', 1);
    const canary = async () =>
      (await data('audit report --as auditor')).findings.find(
        ({ signal }: { signal: string }) => signal === 'canary',
      );
    await expect.poll(canary, { timeout: 60_000, interval: 500 }).toBeDefined();
    const { id, workload, asRaised } = await canary();
    expect(asRaised).toBe(false);
    await run(`freeze workload ${workload} --reason INC-13`);
    await run(`findings acknowledge ${id} --reason INC-13`);
    const report = await data('incident report INC-13 --as auditor');
    expect(report.findings).toContainEqual(expect.objectContaining({ id, acknowledged: expect.anything() }));
    expect(report.start.text).toContain('the first sign of misuse');
    expect(report.timeToFreeze.ms).toEqual(expect.any(Number));
  },
);

it('marks the reports of a scoped auditor as incomplete', LONG, async () => {
  await issueSvid(instance, 'team', { spiffeId: TEAM });
  const as = '--certificate pki/team.crt --private-key pki/team.key';
  expect((await run(`incident report INC-12 ${as}`, 5)).out).toContain('only part of the log');
  expect((await run(`audit report ${as}`, 5)).out).toMatch(
    /only part of the log.*overdue rotations are missing/s,
  );
});

it(
  '`incident report` and `audit report` read the audit log from --directory while the broker is stopped',
  LONG,
  async () => {
    await instance.end();
    for (const command of ['incident report INC-12', 'audit report'])
      expect((await run(command, 3)).out).toBe('');
    expect((await data('incident report INC-12 --directory audit')).rotations).toHaveLength(1);
    const { findings } = await data('incident report INC-13 --directory audit');
    expect(findings).toContainEqual(expect.objectContaining({ signal: 'canary', asRaised: true }));
    expect((await data('audit report --directory audit', 5)).overdueRotations.keys).toBeNull();
  },
);
