import { afterAll, beforeAll, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());

it('keys consumers shows whether each workload has fetched the next version', async () => {
  const one = (workload: string, more: object = {}) => ({ workload, versions: [2, 1], ...more });
  const lastLookedAt = '2026-12-02T00:00:00.000Z';
  shell.answers('ListKeyConsumers', {
    consumers: [
      one('signer', { lastUsedAt: '2026-12-01T00:00:00.000Z' }),
      one('slow', { lastLookedAt, knownVersion: 2 }),
      one('quick', { lastLookedAt, knownVersion: 3 }),
    ],
    nextVersion: 3,
    hasOthers: true,
  });
  const { out } = await shell.run(['keys', 'consumers', 'app/a']);
  const [, ...lines] = out.trimEnd().split('\n');
  expect(lines.map((line) => line.split(/ {2,}/).at(-1))).toEqual([
    'not needed',
    'has not fetched 3',
    'fetched 3',
    'not included: workloads beyond the number that the broker tracks; `lastmile audit query --key app/a --users` lists all logged users',
  ]);
  expect(lines[0]).toMatch(/^signer +2026-12-01T00:00:00.000Z +2,1 /);
});
