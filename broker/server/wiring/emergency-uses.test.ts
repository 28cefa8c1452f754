import { mkdtempDisposable, readdir, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { EmergencyUses } from './emergency-uses.ts';
import { announcingOverrides } from './overrides.ts';

const ENTRY = { subject: 'spiffe://example.org/w', operation: 'sign', key: 'k', rule: 'break-glass' };
const starting = (directory: string, hasDestinationsAtStart = true) =>
  new EmergencyUses({ origin: 'o', directory, hasDestinationsAtStart, log: vi.fn() });

function open(directory: string, enqueueNotification: () => Promise<void>) {
  const uses = starting(directory);
  uses.connect({ notices: { enqueueNotification } });
  return uses;
}

it.each([
  [true, 1],
  [false, 0],
])(
  'keeps the override of a start that fails, if there are destinations: %s',
  async (hasDestinations, count) => {
    await using root = await mkdtempDisposable(join(tmpdir(), 'lastmile-outbox-'));
    using failed = starting(root.path, hasDestinations);
    const log = { append: async () => ({ leafIndex: 7 }) };
    const audit = announcingOverrides(log, (leaf, entry) => failed.announceOverride(leaf, entry));
    await audit.append({ operation: 'activate', detail: { weakened: ['voted'] } });
    await audit.append({ operation: 'activate', detail: { weakened: ['a', 'b'], override: true } });
    expect(await readdir(root.path)).toHaveLength(count);

    const send = vi.fn(async () => undefined);
    using _restarted = open(root.path, send);
    await expect.poll(() => readdir(root.path), { timeout: 20_000 }).toEqual([]);
    const data = { requester: 'policy file', rule: 'a b', override: true, leafIndex: 7 };
    expect(send.mock.calls).toMatchObject(Array(count).fill([{ type: 'emergency.used', data }]));
  },
);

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
