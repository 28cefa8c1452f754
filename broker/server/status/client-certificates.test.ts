import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it, vi } from 'vitest';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { ClientCertificates } from './client-certificates.ts';

const DAY = 86_400_000;
const days = (from: number, to: number) => ({ notBefore: from * DAY, notAfter: to * DAY });
const log = vi.fn();
let directory: string;
let today: number;
let retiredKey: string;
const open = () =>
  ClientCertificates.open({
    directory,
    log,
    now: () => today * DAY,
    hasAccess: (id) => id !== 'removed',
    isKeyRetired: (_, key) => key === retiredKey,
  });

beforeEach(() => {
  today = 80;
  retiredKey = '';
  directory = mkdtempSync(join(tmpdir(), 'lastmile-clients-'));
  return () => rmSync(directory, { recursive: true });
});

it.each([
  [74, []],
  [76, [expect.stringMatching(/of admin expires .* in 24 days/)]],
  [101, [expect.stringContaining('expired')]],
  [500, [expect.stringContaining('expired')]],
])(
  'after a restart, warns about a 100-day client certificate from its last quarter on (day %i)',
  async (day, warnings) => {
    {
      await using before = await open();
      before.connected('admin', days(0, 100));
    }
    today = day;
    expect(warningsOf((await open()).alarms())).toEqual(warnings);
  },
);

it('gives no expiry warning for short-lived or replaced client certificates, or for clients that have lost access', async () => {
  await using clients = await open();
  for (const id of ['renewed', 'moved', 'removed']) clients.connected(id, days(0, 100));
  for (const id of ['spire', 'moved']) clients.connected(id, days(79.1, 80.1));
  clients.connected('renewed', days(80, 180));
  expect(clients.alarms()).toEqual([]);
});

it('warns of expiry for a day if one instance of a workload still connects with its old certificate', async () => {
  await using clients = await open();
  for (const from of [80, 0, 40, 80]) clients.connected('orders', days(from, from + 100));
  expect(clients.due()).toMatchObject([days(0, 100)]);
  today += 1;
  expect(clients.due()).toEqual([]);
});

it('keeps warning about one instance while the others use short-lived certificates', async () => {
  await using clients = await open();
  for (const lifetime of [days(0, 100), days(79, 86), days(0, 100), days(80, 87)]) {
    clients.connected('orders', lifetime);
  }
  expect(clients.due()).toMatchObject([days(0, 100)]);
  today += 1;
  clients.connected('orders', days(81, 88));
  expect(clients.due()).toEqual([]);
});

it('logs a corrupt client-certificates.json and starts with an empty list', async () => {
  writeFileSync(join(directory, 'client-certificates.json'), '[["a",null]]');
  expect((await open()).due()).toEqual([]);
  expect(log).toHaveBeenCalledOnce();
});

it.each([
  ['a long-lived', days(90, 190)],
  ['a short-lived', days(99, 106)],
])('reports a host that expired beside one with %s certificate, until it is dismissed', async (_, other) => {
  today = 99.5;
  {
    await using before = await open();
    for (const lifetime of [days(0, 100), other, days(0, 100)]) before.connected('orders', lifetime);
  }
  today = 103;
  await using clients = await open();
  clients.connected('orders', other);
  await expectAlarm('client-certificate-expired', clients.alarms());
  await clients.dismiss('orders', 100 * DAY);
  expect((await open()).alarms()).toEqual([]);
});

it("reports an expired host through another key's renewal, until a new key connects", async () => {
  await using clients = await open();
  today = 99.5;
  clients.connected('orders', { ...days(50, 150), keySha256: 'b' });
  clients.connected('orders', { ...days(0, 100), keySha256: 'a' });
  today = 120;
  clients.connected('orders', { ...days(119, 219), keySha256: 'b' });
  await expectRemedy(
    'client-certificate-expired',
    () => clients.alarms(),
    () => clients.connected('orders', { ...days(120, 220), keySha256: 'c' }),
  );
});

it('reports a dismissed certificate again if it connects', async () => {
  await using clients = await open();
  clients.connected('orders', days(0, 100));
  await clients.dismiss('orders', 100 * DAY);
  expect(clients.alarms()).toEqual([]);
  clients.connected('orders', days(0, 100));
  await expectRemedy(
    'client-certificate-expiring',
    () => clients.alarms(),
    () => clients.connected('orders', days(80, 180)),
  );
});

it('leaves out a retired key, and a renewed certificate of any lifetime', async () => {
  await using clients = await open();
  clients.connected('renewed', { ...days(52, 82), isFromRenewalCa: true });
  clients.connected('orders', { ...days(0, 100), keySha256: 'a' });
  expect(clients.due()).toMatchObject([{ id: 'orders' }]);
  retiredKey = 'a';
  expect(clients.due()).toEqual([]);
});

it('names every due client in a few alarms', async () => {
  await using clients = await open();
  for (const id of 'abcdef') clients.connected(id, days(0, 70));
  for (const id of 'gh') clients.connected(id, days(0, 100));
  expect(clients.alarms().slice(5)).toMatchObject([
    { id: 'client-certificate-expired', about: ['f'] },
    { id: 'client-certificate-expiring', about: ['g', 'h'] },
  ]);
  expect(clients.alarms()[5].summary).toContain('client certificates to renew: 8 in all');
});
