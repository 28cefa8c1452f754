import { afterAll, beforeAll, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

let cli: CommandLine;
beforeAll(async () => {
  cli = await CommandLine.start();
});
afterAll(() => cli.stop());

const LATER = '2026-06-01T00:00:00.000Z';

async function dossierWith(coverage) {
  cli.answers('GetKey', { versions: [{ version: 1, createdAt: '2026-01-01T00:00:00.000Z' }] });
  cli.answers('ListTokens', {});
  cli.answers('Query', { start: {}, ...coverage });
  cli.answers('Count', {});
  const { code, out, err } = await cli.run('keys dossier payments/jwt --json'.split(' '));
  expect(out, err).not.toBe('');
  return { code, ...JSON.parse(out) };
}

it.each([
  ['were pruned', { start: { prunedBefore: 256, retainedSince: LATER } }],
  ['created by a restore', { start: { restoredAt: LATER, predecessor: 'old' } }],
  ['the logs of other', { otherOrigins: ['other'] }],
])(
  '`keys dossier` exits 5 (incomplete) if the audit log is partial, with the explanation "%s"',
  async (gap, coverage) => {
    expect(await dossierWith(coverage)).toMatchObject({
      code: 5,
      verdict: 'incomplete',
      gaps: [expect.stringContaining(gap)],
    });
  },
);

it("`keys dossier` is incomplete if the pruned audit log lacks the key's creation, regardless of the catalog's creation date", async () => {
  const start = { prunedBefore: 256, retainedSince: '2025-01-01T00:00:00.000Z' };
  expect(await dossierWith({ start })).toMatchObject({ code: 5, verdict: 'incomplete' });
});

it('the key history report (`keys dossier`) gives the verdict `unproven` and lists no events if the audit log is empty', async () => {
  expect(await dossierWith({})).toMatchObject({ verdict: 'unproven', events: [], receipts: [] });
});
