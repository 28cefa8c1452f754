import { expect, it, onTestFinished } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

it('lists every audit command under a heading', async () => {
  const shell = await CommandLine.start();
  onTestFinished(() => shell.stop());
  const { code, out } = await shell.run(['audit', '--help']);
  const sections = [...out.matchAll(/^(\S.*):\n((?: .*\n)+)/gm)]
    .filter(([, heading]) => heading !== 'Options')
    .map(([, heading, rows]) => [heading, rows!.match(/(?<=^ {2})[a-z-]+/gm)]);
  expect(code).toBe(0);
  expect(sections).toEqual([
    ['Read entries', ['query', 'find', 'tail', 'show', 'evidence', 'mine']],
    [
      'Investigate and review',
      [
        'impact',
        'report',
        'posture',
        'access-review',
        'grants',
        'relint',
        'reconcile',
        'acknowledge',
        'collect-yubihsm',
      ],
    ],
    [
      'Export and verify',
      ['bundle', 'verify', 'checkpoint', 'monitor', 'origins', 'verifier-key', 'attest-broker'],
    ],
    ['Maintain the log', ['reindex', 'rotate-key', 'fsck', 'copy', 'restore', 'accept', 'accept-gap']],
    ['Help', ['help']],
  ]);
});
