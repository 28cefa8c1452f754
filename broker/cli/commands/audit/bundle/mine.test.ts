import { writeFileSync } from 'node:fs';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { SETTLE } from '../../../../../test/fakes/approvals/quorum-policy.ts';
import { ExportingLog, minute } from '../../../../../test/fakes/audit/exporting-log.ts';
import { makeLogSigner } from '../../../../../test/fakes/audit/log-signer.ts';
import { jwsVoter } from '../../../../../test/fakes/bundle-voters.ts';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../../test/fakes/network/fake-broker.ts';
import { signNote } from '../../../../audit/publish/signers.ts';
import { formatOriginList } from '../../../../audit/tlog/heads/origins.ts';
import { FINDING_OPERATION } from '../../../../audit/tlog/reconciled/record.ts';
import { readIfPresent } from '../../../../audit/write/storage.ts';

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

it('`audit mine` reads each target once, and exits 5 if a broker or a listed log is missing', async () => {
  await using a = await ExportingLog.open('log.example.org/a');
  await using b = await ExportingLog.open('log.example.org/b');
  const peer = await shell.startPeer();
  onTestFinished(() => peer.stop());
  for (const [at, log] of [a, a, b, b, a].entries()) {
    log.now = minute(at);
    await log.use();
  }
  for (const [broker, log] of [
    [shell.broker, a],
    [peer, b],
  ]) {
    log.now = minute(60);
    broker.answers.set('GetTrail', ({ since, until }) => log.asBroker()({ since, until }));
  }
  const lister = makeLogSigner('example.org/origins');
  const logs = [a, b].map(({ log, signer }) => ({ origin: log.origin, ...signer }));
  writeFileSync(
    shell.path('origins'),
    await signNote(formatOriginList({ issued: minute(0), expires: minute(99), logs }), [lister]),
  );
  const run = (line: string) => shell.run(line.split(' '));
  const mine = `audit mine --as payments --from ${minute(0)} --to ${minute(60)} --out own.bundle --json`;
  const key = `--origins-key ${lister.verifierKey}`;
  const own = `--target ${shell.broker.target}`;

  const all = await run(`${mine} ${own},${peer.target},${peer.target} --origins origins ${key} --limit 2`);
  expect(all.code, all.err).toBe(0);
  expect(JSON.parse(all.out)).toMatchObject({
    total: 5,
    omissions: [{ what: 'older entries', count: 3 }],
    entries: [{ entry: { time: minute(4) } }, { entry: { time: minute(3) } }],
  });
  expect((await run(`audit verify own.bundle ${key}`)).code).toBe(0);

  expect((await run(`${mine} ${own} --origins origins ${key}`)).code).toBe(5);
  expect((await run(`audit verify own.bundle ${key}`)).code).toBe(5);

  peer.answers.clear();
  const partial = await run(`${mine} ${own},${peer.target} --verifier-key ${a.signer.verifierKey}`);
  expect(partial).toMatchObject({ code: 5, err: expect.stringContaining(`${peer.target} was not read`) });
  expect(JSON.parse(partial.out)).toMatchObject({ total: 3, verdict: 'incomplete' });
});

it('`audit verify` says what the summary of a bundle leaves out', async () => {
  await using fixture = await ExportingLog.open();
  const voter = jwsVoter();
  for (let at = 0; at < 22; at++) {
    fixture.now = minute(at);
    await fixture.approvedUse([voter]);
  }
  await Promise.all(Array.from({ length: 503 }, (_, n) => fixture.use({ decision: 'deny', key: `k${n}` })));
  writeFileSync(shell.path('long.bundle'), await fixture.bundle());
  const verify = ['audit', 'verify', 'long.bundle', '--verifier-key', fixture.signer.verifierKey];
  const merged = { what: expect.stringContaining('* rows'), count: 3 };
  expect((await shell.run(verify)).out).toContain('not included: uses of other approvals (2)\n');
  expect(JSON.parse((await shell.run([...verify, '--json'])).out)).toMatchObject({
    approvedUsesOmitted: 2,
    omissions: [{ count: 2 }, merged],
  });
  expect(JSON.parse((await shell.run([...verify, '--approvals', '--json'])).out).omissions).toEqual([merged]);
});

it('`audit verify` says how many findings of each kind it does not list', async () => {
  await using fixture = await ExportingLog.open();
  for (let at = 30; at > 0; at--) {
    fixture.now = minute(at * 60);
    await fixture.use({ kind: 'token', operation: FINDING_OPERATION, detail: { finding: 'count-broken' } });
  }
  const { reader } = fixture.log;
  const { note: checkpoint } = await reader.witnessedCheckpoint();
  shell.answers('GetCheckpoint', { checkpoint, verifierKeys: [fixture.signer.verifierKey] });
  shell.broker.answers.set('ReadTile', async ({ path }) => {
    const content = await readIfPresent(fixture.storage, path);
    if (content === undefined) throw refusal('REQUEST_INVALID', 'no', 'the log has no such file');
    return { content };
  });
  const { out } = await shell.run(['audit', 'verify']);
  expect(out.match(/.*more reconciliation.*/g)).toEqual(['not included: more reconciliation findings (10)']);
  expect(out).toMatch(/^not included: more findings of the kind clock \(\d+\)$/m);
});
