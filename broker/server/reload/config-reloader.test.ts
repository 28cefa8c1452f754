import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { FakeLog } from '../../../test/fakes/audit/fake-log.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { loadConfig } from '../config/config.ts';
import { ConfigReloader } from './config-reloader.ts';

const FIRST = `${SMALLEST_CONFIG.replace('development', 'production')}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`;
const NEXT = `${FIRST}limits: { max_deadline: 7s }\n`;
let directory: string;
let audit: FakeLog;
let held: ConfigReloader;
let steps: string[];
const write = (text: string, name = 'lastmile.yaml') =>
  writeFileSync(join(directory, name), text, { mode: 0o600 });

beforeEach(async () => {
  [directory, audit, steps] = [mkdtempSync(join(tmpdir(), 'lastmile-reload-')), new FakeLog(), []];
  const { rootPem } = await createTestPki({ trustDomain: 'example.org' });
  for (const name of ['bundle.pem', 'broker.pem', 'broker.key', 'policy.yaml']) write(rootPem, name);
  write(FIRST);
  const announce = async () => void steps.push(`generation ${held.current.limits.maxDeadlineMs}`);
  held = new ConfigReloader({
    config: loadConfig(join(directory, 'lastmile.yaml')),
    audit,
    announce,
    log: () => undefined,
  });
  held.join({
    prepare: async () => ({ commit: () => steps.push('commit'), undo: () => steps.push('undo') }),
  });
  await held.startWatching();
});
afterEach(async () => {
  await held.close();
  rmSync(directory, { recursive: true });
});

async function expectRefused(why: RegExp): Promise<void> {
  await expect(held.reload('alice')).rejects.toMatchObject({
    reason: 'CONFLICT',
    message: expect.stringMatching(why),
  });
  expect(held.current.limits.maxDeadlineMs).toBe(30_000);
  expect(steps).not.toContain('commit');
  expect(warningsOf(held.alarms())).toEqual([expect.stringMatching(why)]);
  expect(audit.entries.at(-1)).toMatchObject({
    performed: 'no',
    detail: { why: expect.stringMatching(why) },
  });
}

it('applies and audits a changed file once for concurrent reload requests', async () => {
  write(NEXT);
  await Promise.all([held.reload('alice'), held.reload('bob')]);
  expect(steps).toEqual(['commit', 'generation 7000']);
  expect(audit.entries).toMatchObject([
    { operation: 'configure', detail: { stage: 'begun', by: 'alice' } },
    {
      performed: 'yes',
      detail: { configuration: held.current.sha256, changes: 'limits.max_deadline: (default) -> 7s' },
    },
  ]);
});

it('gives a repeated request the refusal of the running reload, without preparing again', async () => {
  const swap = Promise.withResolvers<undefined>();
  const prepare = vi.fn(() => swap.promise);
  held.join({ prepare });
  write(NEXT);
  const outcomes = Promise.allSettled([held.reload('alice'), held.reload('alice')]);
  await vi.waitFor(() => expect(prepare).toHaveBeenCalled(), 30_000);
  await held.diff();
  swap.reject(new Error('the new worker failed'));
  expect(await outcomes).toMatchObject([
    { reason: { reason: 'CONFLICT' } },
    { reason: { reason: 'CONFLICT' } },
  ]);
  expect(prepare).toHaveBeenCalledOnce();
});

it('warns of a file that keeps no administrator, and still applies it', async () => {
  const text = FIRST.replace(held.current.administrators[0], 'spiffe://example.org/human/mistyped');
  const warnings = [expect.stringContaining('restore `administrators`')];
  expect(await held.diff(Buffer.from(text))).toMatchObject({ objections: [], warnings });
  write(text);
  await held.reload('alice');
  expect(held.last.warnings).toEqual(warnings);
});

it('reloads automatically when the file changes', async () => {
  write(NEXT);
  await vi.waitFor(() => expect(steps).toContain('commit'), 30_000);
});

it.each([
  ['an error on its last line', `${NEXT}telemetri: {}`, /lastmile.yaml:12:1: .*telemetry/],
  [
    'keys that need a restart',
    `${NEXT.replace('state: state', 'state: other')}listen: { gateways: 2 }`,
    /listen.gateways needs a restart.*state needs a restart/,
  ],
  ['a less strict profile', NEXT.replace('production', 'development'), /profile needs a restart/],
])('rejects the whole configuration reload if the file has %s', async (_what, text, why) => {
  write(text);
  await expectRefused(why);
  await expectRemedy(
    'configuration-rejected',
    () => held.alarms(),
    () => {
      write(FIRST);
      return held.reload('alice');
    },
  );
  expect(warningsOf(held.alarms())).toEqual([]);
});

it('rejects a group-writable PKCS#11 module on a production reload, and accepts the same configuration once that is fixed', async () => {
  write('', 'other.so');
  chmodSync(join(directory, 'other.so'), 0o664);
  write(NEXT.replace('/m.so', join(directory, 'other.so')));
  await expectRefused(/other.so can be changed by others/);
  chmodSync(join(directory, 'other.so'), 0o644);
  await held.reload('alice');
  expect([steps[0], warningsOf(held.alarms())]).toEqual(['commit', []]);
});

const fail = (): never => {
  throw new Error('not now');
};
it.each([
  ['during preparation', async () => fail()],
  ['at its final check', async () => ({ check: fail, commit: () => steps.push('commit') })],
])(
  'rolls back the components already prepared for a reload if another component fails %s',
  async (_when, prepare) => {
    held.join({ prepare });
    write(NEXT);
    await expectRefused(/not now/);
    expect(steps).toEqual(['undo']);
  },
);

it('changes nothing if the audit log is unavailable or the reloader is closed', async () => {
  audit.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'the disk is full');
  write(NEXT);
  await expect(held.reload('alice')).rejects.toThrow('the disk is full');
  await held.close();
  audit.rejection = () => undefined;
  await expect(held.reload('alice')).rejects.toMatchObject({ reason: 'BUSY' });
  expect(steps).toEqual([]);
});

it('warns if a component has reverted to its old settings, and reapplies them at the next requested reload', async () => {
  held.join({
    prepare: async () => undefined,
    revertedSettings: () => (steps.length === 0 ? ['it went back'] : []),
  });
  expect(warningsOf(held.alarms())).toEqual([expect.stringContaining('it went back')]);
  await expectAlarm('configuration-not-applied', held.alarms());
  await held.reload('alice');
  expect(warningsOf(held.alarms())).toEqual([]);
});

it('diffing a submitted configuration does not reveal whether the files it names exist on the broker', async () => {
  expect(await held.diff(Buffer.from(FIRST.replace('broker.key', '/no/such/file')))).toMatchObject({
    changes: [{ key: 'broker.key' }],
    objections: [],
    warnings: [],
  });
  expect(steps).toEqual([]);
});
