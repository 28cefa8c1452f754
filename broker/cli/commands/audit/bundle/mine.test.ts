import { afterAll, expect, it } from 'vitest';
import { CommandLine } from '../../../../../test/fakes/command-line.ts';
import { ExportingLog, minute } from '../../../../../test/fakes/exporting-log.ts';
import { SETTLE } from '../../../../../test/fakes/quorum-policy.ts';

const shell = await CommandLine.start();
afterAll(() => shell.stop());

it.each([
  ['log.example.org/a/restored-0123456789abcdef', -10, 5],
  ['log.example.org/a/restored-0123456789abcdef', 20, 0],
  ['log.example.org/a', -10, 0],
])(
  '`audit mine` reports incomplete results only for a period that starts before a backup restore (log %s, from minute %i: exit %i)',
  async (origin, from, code) => {
    await using fixture = await ExportingLog.open(origin);
    await fixture.use();
    await fixture.bundle(0, 1);
    fixture.now = minute(30);
    await fixture.use();
    fixture.now = minute(60);
    const ask = fixture.asBroker();
    shell.broker.answers.set('GetTrail', ({ since, until }) => ask({ since, until }));
    const key = fixture.signer.verifierKey;
    const line = `audit mine --as payments --from ${minute(from)} --to ${minute(60)} --verifier-key ${key}`;
    const run = await shell.run(line.split(' '));
    expect(run.code, run.err).toBe(code);
    expect(run.out).toContain(minute(30));
    expect(run.err.includes('predecessor log')).toBe(code === 5);
    const advised = /use (--from \S+)/.exec(run.err)?.[1];
    const again = await shell.run(line.replace(/--from \S+/, (given) => advised ?? given).split(' '));
    expect(again.code, again.err).toBe(0);
  },
);

it.each([
  ['allow', '', 0, /result: +valid.*notes: +the policy text of 1 entry is withheld: .*runtime manifest/s],
  ['deny', '', 5, /result: +INCOMPLETE.*lacks: +the content of 1 entry/s],
  ['deny', ' --accept-withheld', 0, /result: +valid.*notes: +accepted without the content of 1 entry/s],
] as const)(
  '`audit mine` and `audit verify` give one verdict on a trail without attachments (decision %s%s: exit %i)',
  async (decision, option, code, report) => {
    await using fixture = await ExportingLog.open();
    await fixture.use({ decision, generation: 0, policy: fixture.keep('policy', 'version: 1\n') });
    fixture.now = minute(60);
    const ask = fixture.asBroker(SETTLE, {
      isShown: (entry) => entry.decision === 'allow',
      attachment: async () => undefined,
    });
    shell.broker.answers.set('GetTrail', ({ since, until }) => ask({ since, until }));
    const mine = `audit mine --as payments --from ${minute(0)} --to ${minute(60)} --out own.bundle`;
    for (const line of [mine, 'audit verify own.bundle']) {
      const run = await shell.run(`${line} --verifier-key ${fixture.signer.verifierKey}${option}`.split(' '));
      // Listing a trail has never failed because of a denial in it.
      const expected = line === mine ? 0 : code;
      expect(run.code, run.err).toBe(expected);
      expect(run.out).toMatch(report);
      expect(run.out).not.toContain('is included, unchanged');
      expect(run.err.includes('--accept-withheld')).toBe(expected === 5);
      expect(run.err).not.toMatch(/unscoped|GetPolicy/);
    }
  },
);
