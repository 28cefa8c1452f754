import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it, vi } from 'vitest';
import { ClientCertificates } from './client-certificates.ts';

const DAY = 86_400_000;
const days = (from: number, to: number) => ({ notBefore: from * DAY, notAfter: to * DAY });
const log = vi.fn();
let directory: string;
let today: number;
const open = () =>
  ClientCertificates.open({ directory, log, now: () => today * DAY, hasAccess: (id) => id !== 'removed' });

beforeEach(() => {
  today = 80;
  directory = mkdtempSync(join(tmpdir(), 'lastmile-clients-'));
  return () => rmSync(directory, { recursive: true });
});

it.each([
  [74, []],
  [76, [expect.stringMatching(/of admin expires .* in 24 days/)]],
  [101, [expect.stringContaining('expired')]],
  [108, []],
])(
  'after a restart, warns about a 100-day client certificate only shortly before and after its expiry (day %i)',
  async (day, warnings) => {
    {
      await using before = await open();
      before.connected('admin', days(0, 100));
    }
    today = day;
    expect((await open()).warnings()).toEqual(warnings);
  },
);

it('gives no expiry warning for short-lived or replaced client certificates, or for clients that have lost access', async () => {
  await using clients = await open();
  for (const id of ['renewed', 'moved', 'removed']) clients.connected(id, days(0, 100));
  for (const id of ['spire', 'moved']) clients.connected(id, days(79.1, 80.1));
  clients.connected('renewed', days(80, 180));
  expect(clients.warnings()).toEqual([]);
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
