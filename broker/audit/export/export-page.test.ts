import { buffer } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { ownVerifier } from '../../../test/conformance/bundle-verifier.ts';
import { AgedLog, signatureDraft } from '../../../test/fakes/audit/aged-log.ts';
import { ExportingLog, minute, pagesOf } from '../../../test/fakes/audit/exporting-log.ts';
import { linesOf } from '../../../test/fakes/audit/tampered-bundle.ts';
import { fetchBundle } from '../../cli/commands/audit/bundle/fetch.ts';
import { Archive } from '../retention/archive.ts';
import { restoreArchived } from '../retention/restore.ts';
import { systemClock } from '../write/clock.ts';
import { formatPageToken } from './page-token.ts';

it('exports a valid audit bundle in pages of about 1 MiB, even with a 2 MiB policy and hundreds of evidence files', async () => {
  await using log = await ExportingLog.open();
  const policy = log.keep('policy', '#'.repeat(2 << 20));
  const evidenceOf = (n: number) =>
    ['lasting', `job ${n % 600}`].map((text) => ({ digest: log.keep('evidence', text) }));
  await Promise.all(
    Array.from({ length: 1300 }, (_, n) => log.use({ policy, attested: { evidence: evidenceOf(n) } })),
  );
  const bytes = await log.bundle();
  expect(await ownVerifier(bytes, { verifierKeys: log.signer.verifierKey })).toMatchObject({
    verdict: 'sound',
    logs: [{ inPeriod: 1300 }],
  });
  expect(Math.max(...log.pages)).toBeLessThan(1.1 * 2 ** 20);
  expect(linesOf(bytes).filter((line) => line.startsWith('policy '))).toHaveLength(1);
});

it("ends a cluster's audit export at the time of the broker whose clock is furthest behind, and rejects a start in the future", async () => {
  await using a = await ExportingLog.open('a');
  await using b = await ExportingLog.open('b');
  [a.now, b.now] = [minute(9), minute(7)];
  const brokers = [a.asBroker(), b.asBroker()];
  const { chunks } = await fetchBundle(brokers, { from: minute(0), to: minute(30) });
  expect(linesOf(await buffer(chunks))).toContain(`period ${minute(0)} ${minute(7)}`);
  await expect(b.asBroker()({ since: minute(8) })).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
});

it('fails an audit export if the data that a broker returns ends well before the requested end time', async () => {
  await using log = await ExportingLog.open();
  log.now = minute(20);
  const fetch = (now: number, to?: string) =>
    fetchBundle([log.asBroker()], { from: minute(0), to, now: Date.parse(minute(now)) });
  await expect(fetch(60, minute(21))).rejects.toThrow(`ends the period at ${minute(20)}`);
  await expect(fetch(26)).rejects.toThrow(`ends the period at ${minute(20)}`);
  for (const fetched of [fetch(24), fetch(24, minute(90)), fetch(60, minute(20))])
    await expect(fetched).resolves.toBeDefined();
});

it.each([
  ['the period start', 'heads@1 use@15 heads@5 use@16 heads@25'],
  ['the period end', 'heads@1 use@15 heads@25 use@16 heads@26'],
  ['the period end, with no later commitment', 'heads@1 use@15 heads@25 use@16'],
])(
  'an audit export includes every key use in the requested period even if the clock moved back across %s',
  async (_, steps) => {
    await using log = await ExportingLog.open();
    for (const [what, at] of steps.split(' ').map((step) => step.split('@'))) {
      log.now = minute(Number(at));
      await (what === 'use' ? log.use() : log.log.heads.commit());
    }
    expect(
      await ownVerifier(await log.bundle(10, 20), { verifierKeys: log.signer.verifierKey }),
    ).toMatchObject({
      verdict: 'sound',
      logs: [{ inPeriod: 2 }],
    });
  },
);

it('an export of a pruned period fails with the earliest available time, and succeeds once the archived entries are restored', async () => {
  const aged = new AgedLog();
  onTestFinished(() => aged.close());
  let log = await aged.begin();
  const use = signatureDraft('old', 'again');
  const verified = async (from: string) => {
    aged.clock.jump(1000);
    const { chunks } = await fetchBundle([pagesOf(log, use.subject, new Map())], { from });
    return await ownVerifier(await buffer(chunks), { verifierKeys: aged.firstSigner.verifierKey });
  };
  const earliest = new Date(Date.parse((await log.heads.commit()).time) + 1).toISOString();
  await log.retention.run();
  await log.close();
  log = await aged.reopen();
  await log.reader.loadKeyLists();
  await expect(verified(minute(0))).rejects.toMatchObject({
    reason: 'CONFLICT',
    message: expect.stringContaining(earliest),
  });
  await log.append(use);
  expect(await verified(earliest)).toMatchObject({ logs: [{ inPeriod: 1 }] });

  await log.close();
  await restoreArchived(aged.storage, new Archive(aged.archive));
  log = await aged.open({
    verifierKeys: [aged.firstSigner.verifierKey],
    clock: { ...systemClock, now: () => aged.clock.now() },
  });
  await log.reader.loadKeyLists();
  expect(await verified(minute(0))).toMatchObject({ logs: [{ inPeriod: 255 }] });
});

it("leaks no other subject's entries for a forged page token, and rejects a malformed one", async () => {
  await using log = await ExportingLog.open();
  await log.use({ subject: 'spiffe://example.org/other' });
  const { treeSize } = await log.log.reader.witnessedCheckpoint();
  const whole = {
    treeSize,
    from: 0,
    before: treeSize,
    offset: 0,
    recent: { policy: [], evidence: [], cited: [] },
  };
  const ask = (pageToken: string) => log.asBroker()({ pageToken });
  expect((await ask(formatPageToken(whole))).content).toHaveLength(0);
  const wrong = [{ treeSize: 99 }, { before: 99 }, { from: -1 }, { recent: {} as never }];
  for (const token of ['x', ...wrong.map((more) => formatPageToken({ ...whole, ...more }))])
    await expect(ask(token)).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
});
