import { afterEach, beforeEach, expect, it } from 'vitest';
import { ExportingLog, minute } from '../../../test/fakes/exporting-log.ts';
import { callerOf, callFor } from '../../../test/fakes/key-use-fixture.ts';
import { SETTLE } from '../../../test/fakes/quorum-policy.ts';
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
    audit: log,
    exported: () => log,
    verifierKeys: () => [],
    now: () => now,
  });
});
afterEach(() => fixture.log.close());

const REQUEST = codec<object, object>('lastmile.v1.GetTrailRequest').encode({ since: minute(0) });
const ask = (spiffeId = SETTLE) => handler(callerOf(spiffeId), callFor(), REQUEST);

it("a workload's export of its own audit entries omits the policy and entries with details hidden from it, and is itself audited", async () => {
  await fixture.use({ policy: fixture.keep('policy', 'secret'), generation: 0 });
  await fixture.use({ decision: 'deny' });
  await fixture.use({ reason: 'TOKEN_UNREACHABLE' });
  await fixture.use({
    attempts: [{ token: 't', outcome: 'failed', ckr: 'CKR_DEVICE_ERROR', performed: 'no', micros: 1 }],
  });
  await fixture.use({ attested: { evidence: [], onBehalfOf: { subject: 'spiffe://example.org/alice' } } });
  await fixture.use({ kind: 'approval' });
  const { content } = codec<object, { content: Uint8Array }>('lastmile.v1.GetTrailResponse').decode(
    await ask(),
  );
  const text = Buffer.from(content).toString();
  expect(text.match(/^\S+/gm)).toEqual(['checkpoint', 'to', 'entry', ...Array(5).fill('withheld'), 'entry']);
  expect(text).toContain('"operation":"get-trail"');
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
