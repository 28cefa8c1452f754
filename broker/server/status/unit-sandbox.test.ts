import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { TokenInfo } from '../../../hsm-adapters/adapter.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { hiddenBusAlarms, revealedSocketAlarms } from './unit-sandbox.ts';

const HIDDEN = 0;
const VISIBLE = 0o700;
const FAILED = { name: 'a', state: 'down', info: undefined, advice: 'C_Initialize failed' } as const;

/** Creates a substitute for /run whose entries have these modes. */
function run(modes: Readonly<Record<string, number>>): string {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-run-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, 'systemd'));
  for (const [path, mode] of Object.entries(modes)) writeFileSync(join(directory, path), '', { mode });
  return directory;
}

it('names D-Bus for a token that was never reached, only if the unit hides it', async () => {
  await expectAlarm('token-bus-hidden', hiddenBusAlarms(FAILED, run({ dbus: HIDDEN })));
  expect(warningsOf(hiddenBusAlarms(FAILED, run({ dbus: HIDDEN })))).toEqual([
    expect.stringContaining('D-Bus'),
  ]);
  expect(warningsOf(hiddenBusAlarms(FAILED, run({ dbus: VISIBLE })))).toEqual([]);
  expect(warningsOf(hiddenBusAlarms(FAILED, run({})))).toEqual([]);
});

it.each([
  ['was reached before', { info: { serial: '1' } as TokenInfo }],
  ['is on its first attempt', { state: 'starting', advice: undefined }],
  ['waits for custodians', { state: 'sealed' }],
] as const)('does not name D-Bus for a token that %s', (_, change) => {
  expect(warningsOf(hiddenBusAlarms({ ...FAILED, ...change }, run({ dbus: HIDDEN })))).toEqual([]);
});

it("asks for a restart if systemd's socket has reappeared", async () => {
  const alarms = revealedSocketAlarms(run({ dbus: HIDDEN, 'systemd/private': VISIBLE }));
  expect(warningsOf(alarms)).toEqual([expect.stringContaining('systemctl restart lastmile')]);
  await expectAlarm('sandbox-socket-visible', alarms);
});

it.each([
  ['is still hidden', { dbus: HIDDEN, 'systemd/private': HIDDEN }],
  ['is absent', { dbus: HIDDEN }],
  ['was not meant to be hidden', { dbus: VISIBLE, 'systemd/private': VISIBLE }],
])("asks for no restart if systemd's socket %s", (_, modes) => {
  expect(revealedSocketAlarms(run(modes))).toEqual([]);
});
