import { mkdtempDisposable, readdir, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { EmergencyUses } from './emergency-uses.ts';

const ENTRY = { subject: 'spiffe://example.org/w', operation: 'sign', key: 'k', rule: 'break-glass' };
const open = (directory: string, enqueueNotification: () => Promise<void>) =>
  new EmergencyUses({ origin: 'o', directory, egress: { notices: { enqueueNotification } }, log: vi.fn() });

it('sends after a restart what the egress process never took, despite a damaged file', async () => {
  await using root = await mkdtempDisposable(join(tmpdir(), 'lastmile-outbox-'));
  const directory = join(root.path, 'outbox');
  using crashed = open(directory, () => Promise.withResolvers<void>().promise);
  const chat = { reason: 'outage', ticket: 'INC-1' };
  await crashed.announce(7, { ...ENTRY, callerContext: chat });
  expect(crashed.count).toBe(1);
  await writeFile(join(directory, '-.json'), '{');

  const send = vi.fn(async () => undefined);
  using _restarted = open(directory, send);
  await expect.poll(() => readdir(directory), { timeout: 20_000 }).toEqual(['-.json']);
  expect(send.mock.calls).toMatchObject([
    [{ type: 'emergency.used', data: { leafIndex: 7, key: 'k' }, chat }],
  ]);
});

it('still sends if the outbox cannot be written', async () => {
  await using root = await mkdtempDisposable(join(tmpdir(), 'lastmile-outbox-'));
  await writeFile(join(root.path, 'outbox'), '');
  const send = vi.fn(async () => undefined);
  using uses = open(join(root.path, 'outbox'), send);
  await uses.announce(7, ENTRY);
  expect(send).toHaveBeenCalledOnce();
});
