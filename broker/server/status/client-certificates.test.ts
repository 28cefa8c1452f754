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
])('remembers a 100-day certificate across a restart, on day %i', async (day, warnings) => {
  {
    await using before = await open();
    before.connected('admin', days(0, 100));
  }
  today = day;
  expect((await open()).warnings()).toEqual(warnings);
});

it('ignores short-lived and replaced certificates, and clients without access', async () => {
  await using clients = await open();
  for (const id of ['renewed', 'moved', 'removed']) clients.connected(id, days(0, 100));
  for (const id of ['spire', 'moved']) clients.connected(id, days(79.1, 80.1));
  clients.connected('renewed', days(80, 180));
  expect(clients.warnings()).toEqual([]);
});

it('warns for a day after a replica connects with the old certificate', async () => {
  await using clients = await open();
  for (const from of [80, 0, 40, 80]) clients.connected('orders', days(from, from + 100));
  expect(clients.due()).toMatchObject([days(0, 100)]);
  today += 1;
  expect(clients.due()).toEqual([]);
});

it('reports a damaged file and starts without it', async () => {
  writeFileSync(join(directory, 'client-certificates.json'), '[["a",null]]');
  expect((await open()).due()).toEqual([]);
  expect(log).toHaveBeenCalledOnce();
});
