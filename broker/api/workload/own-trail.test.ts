import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { ownVerifier } from '../../../test/conformance/bundle-verifier.ts';
import { SETTLE } from '../../../test/fakes/approvals/quorum-policy.ts';
import { ExportingLog, minute } from '../../../test/fakes/audit/exporting-log.ts';
import { ownTrail } from '../../../test/fakes/audit/own-trail.ts';
import { jwsVoter } from '../../../test/fakes/bundle-voters.ts';
import { callerOf, callFor } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { codec } from '../../proto/codec.ts';
import type { Handler } from '../wire/handler.ts';
import { ownTrailHandler } from './own-trail.ts';

let fixture: ExportingLog;
let handler: Handler;
let now = 0;
beforeEach(async () => {
  fixture = await ExportingLog.open();
  fixture.now = minute(1);
  const { log } = fixture;
  handler = ownTrailHandler({
    callerValidator: { identify: async () => undefined },
    admission: () => () => true,
    audit: log,
    exported: () => log,
    verifierKeys: () => [],
    now: () => now,
  });
});
afterEach(() => fixture.log.close());

const REQUEST = codec<object, object>('lastmile.v1.GetTrailRequest').encode({ since: minute(0) });
const ask = (spiffeId = SETTLE) => handler(callerOf(spiffeId), callFor(), REQUEST);

const ALICE = { subject: 'spiffe://example.org/alice' };
const FAILED = { token: 't', outcome: 'failed', ckr: 'CKR_DEVICE_ERROR', performed: 'no', micros: 1 };

async function trail(to?: string) {
  fixture.now = minute(60);
  const bytes = await ownTrail(fixture.log, SETTLE, { from: minute(0), to }, fixture.kept);
  const report = await ownVerifier(bytes, { verifierKeys: fixture.signer.verifierKey });
  const text = bytes.toString();
  return { text, verdict: report.verdict, records: text.match(/^\S+/gm).slice(5, -1).join(' ') };
}

it.each([
  ['a use after a failed attempt', { attempts: [FAILED] }, 'entry', 'sound'],
  ['a failure on a token', { reason: 'BUSY', performed: 'no', attempts: [FAILED] }, 'entry', 'sound'],
  ['a failure before any token', { reason: 'BUSY', performed: 'no', attempts: [] }, 'withheld', 'sound'],
  ['a denial', { decision: 'deny' }, 'withheld', 'sound'],
  ['a rejected ciphertext', { reason: 'CIPHERTEXT_REJECTED' }, 'withheld', 'sound'],
  ['a cancelled decryption', { operation: 'decrypt', reason: 'CANCELLED' }, 'withheld', 'sound'],
  ['a use for another subject', { attested: { evidence: [], onBehalfOf: ALICE } }, 'withheld', 'incomplete'],
  [
    'an approval request for another subject',
    { kind: 'approval', operation: 'Approvals.Open', detail: { act: { onBehalfOf: ALICE } } },
    'withheld',
    'sound',
  ],
])('a trail shows or withholds %s, and audits its own export', async (_, draft, record, verdict) => {
  await fixture.use(draft);
  expect(await trail()).toMatchObject({
    records: `${record} entry`,
    verdict,
    text: expect.stringContaining('"operation":"get-trail"'),
  });
});

it.each([undefined, { askedAt: 'log.example.org/b' }])(
  'a trail has its evidence, approval request and votes, but no policy or runtime manifest (%j)',
  async (elsewhere) => {
    const digest = fixture.keep('evidence', 'header.claims');
    await fixture.use({ kind: 'attestation', operation: 'evidence', credential: digest });
    const voters = [jwsVoter(), jwsVoter()];
    await fixture.approvedUse(
      voters,
      { generation: 0, attested: { evidence: [{ digest }] } },
      voters,
      elsewhere,
    );
    expect(await trail()).toMatchObject({
      verdict: 'sound',
      records: 'entry entry evidence cited cited cited entry entry',
    });
  },
);

it('a trail omits evidence that was stored only for another workload', async () => {
  const digest = fixture.keep('evidence', 'header.claims');
  await fixture.use({ kind: 'attestation', operation: 'evidence', credential: digest, ...ALICE });
  await fixture.use({ attested: { evidence: [{ digest }] } });
  expect(await trail()).toMatchObject({ verdict: 'incomplete', records: 'entry entry' });
});

it('a past period that ends in a denial extends to the first commitment after a shown entry', async () => {
  for (const decisions of [['deny'], ['allow', 'deny'], ['allow'], ['allow']]) {
    for (const decision of decisions) await fixture.use({ decision });
    fixture.now = minute(10);
    await fixture.log.heads.commit();
  }
  expect(await trail(minute(5))).toMatchObject({
    verdict: 'sound',
    records: 'withheld entry withheld entry',
  });
});

it('a trail verifies although its workload is denied during the export', async () => {
  const append = fixture.log.append.bind(fixture.log);
  vi.spyOn(fixture.log, 'append').mockImplementation(async (draft) => {
    const appended = await append(draft);
    if (draft.operation === 'get-trail') await fixture.use({ decision: 'deny' });
    return appended;
  });
  expect(await trail()).toMatchObject({ verdict: 'sound', records: 'entry withheld entry' });
});

it('rate-limits GetTrail per workload and appends no audit entry for a rejected request', async () => {
  for (let n = 0; n < 10; n++) await ask();
  const { size } = fixture.log;
  await expect(ask()).rejects.toMatchObject({ reason: 'RATE_LIMITED', metadata: { retry_after: '15s' } });
  expect(fixture.log.size).toBe(size);
  await ask(`${SETTLE}2`);
  now += 15_000;
  await ask();
});

it("limits concurrent requests for a workload's own audit entries (GetTrail) to one per workload and four in total", async () => {
  const outcomes = [1, 1, 2, 3, 4, 5].map((n) =>
    ask(SETTLE + n).then(
      () => 'ok',
      ({ reason }) => reason,
    ),
  );
  expect(await Promise.all(outcomes)).toEqual(['ok', 'BUSY', 'ok', 'ok', 'ok', 'BUSY']);
});

it('revalidates the caller before it reads the trail', async () => {
  handler = ownTrailHandler({
    callerValidator: { identify: () => Promise.reject(new Error('the caller is frozen')) },
  });
  await expect(ask()).rejects.toThrow('the caller is frozen');
});
