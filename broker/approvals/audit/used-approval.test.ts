import { CompactSign } from 'jose';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { MAX_CHARGES_BYTES } from '../../../policy/counting/charges-size.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  SETTLE,
} from '../../../test/fakes/approvals/approval-fixture.ts';
import { policyOf, refusals } from '../../../test/fakes/approvals/quorum-policy.ts';
import { formatEntry } from '../../../test/fakes/audit/entry-text.ts';
import { parseEntry } from '../../audit/entry/entry-format.ts';
import { MAX_GUARDS_BYTES } from '../../keyuse/enforcement/guards/guard-entries.ts';
import { JWS_TYPE } from '../request/approval-request.ts';
import type { CastVote } from '../signatures/tally.ts';
import { citedApproval, type UsedApproval, useRecord } from './used-approval.ts';

const place = { leaf: 0, time: '2026-11-21T07:00:00.000Z', salt: 'AAAA', seq: 0, prev: '' };
const USE: Omit<UsedApproval, 'votes' | 'signatures'> = {
  id: 'a'.repeat(32),
  use: 1_000_000,
  opened: 9_999_999_999,
  emergency: false,
  at: 1_800_000_000_000,
  doubt: 5000,
  policy: `sha256:${'a'.repeat(64)}`,
  rule: 'r'.repeat(64),
  authority: 'A'.repeat(43),
  content: 'A'.repeat(43),
};
const votesOf = (count: number): CastVote[] =>
  Array.from({ length: count }, (_, i) => ({
    approver: `p${i}`,
    key: { method: 'jws', publicKey: '{}' },
    signature: { method: 'jws', signature: `a..${i}` },
    leafIndex: 9_999_999_000 + i,
  }));

describe('the approval record in an audit entry', () => {
  it('is read back with the approval details and votes that were written, and is ignored if it is malformed', () => {
    const record = useRecord(USE, votesOf(2));
    const { doubt, ...rest } = citedApproval({ inputs: { approval: record } })!;
    expect({ ...rest, doubt }).toMatchObject({ ...USE, votes: [9_999_999_000, 9_999_999_001] });
    expect(citedApproval({ detail: { approval: record } })).toEqual({ ...rest, doubt });
    for (const none of [undefined, 'a', 7, [], {}, { id: 7 }])
      expect(citedApproval({ inputs: { approval: none as never } })).toBeUndefined();
  });

  it('fits in one entry with 64 votes, even when the usage limit and replay guard records are at their maximum size', () => {
    const record = useRecord(USE, votesOf(64));
    const charges = 'c'.repeat(MAX_CHARGES_BYTES - 2);
    const guards = 'g'.repeat(MAX_GUARDS_BYTES - 2);
    const entry = formatEntry(
      {
        kind: 'key-use',
        subject: SETTLE,
        operation: 'sign',
        decision: 'allow',
        inputs: { charges, guards, approval: record },
      },
      place,
    );
    expect(parseEntry(Buffer.from(entry)).inputs).toMatchObject({ approval: { id: USE.id } });
  });

  it('rejects a policy or a key use whose quorum has too many votes to fit in an audit entry', () => {
    expect(() => useRecord(USE, votesOf(200))).toThrow(expect.objectContaining({ reason: 'POLICY_DENIED' }));
    const people = Array.from({ length: 70 }, (_, i) => `p${i}`);
    expect(
      refusals(
        policyOf({ approvals: 65, of: 'treasury', within: '15m' }, {}, { groups: { treasury: people } }),
      ),
    ).toMatch(/approvals` is too large .*64/);
  });
});

describe('vote audit entries', () => {
  let fixture: ApprovalFixture;
  beforeEach(async () => {
    fixture = await ApprovalFixture.start();
  });
  afterEach(() => fixture.close());

  /** Round-trips the entries through the audit log format. */
  const reread = (): void => {
    const { entries } = fixture.log;
    for (const [i, entry] of entries.entries())
      entries[i] = parseEntry(Buffer.from(formatEntry(entry, place)));
  };

  it('records a vote on a long request in full, with an embedded JWS, and recovers it after a crash', async () => {
    const long = approvalRequirement('x'.repeat(15_000));
    const id = await fixture.ask(long);
    await fixture.approve(id, 0, 1);
    reread();
    expect(fixture.log.of('approval').map(({ detail }) => detail?.['approval'])).toEqual([id, id, id]);
    fixture.db.sql('UPDATE log_progress SET entries = 0').run();
    fixture.crash();
    await fixture.open();
    expect(fixture.service.stopped).toBeUndefined();
    expect((await fixture.service.take(long)).id).toBe(id);
  });

  it('rejects a vote too large for an audit entry without storing it', async () => {
    const id = await fixture.ask(approvalRequirement('x'.repeat(15_000)));
    const [alice] = fixture.people;
    const signature = await new CompactSign(Buffer.from(await fixture.document(id)))
      .setProtectedHeader({ alg: 'Ed25519', typ: JWS_TYPE, kid: 'k'.repeat(8_000) })
      .sign(alice.privateKey);
    const failure = await failureOf(
      fixture.service.approve(
        id,
        alice.id,
        { method: 'jws', signature: signature.replace(/\..*\./, '..') },
        alice.voter,
      ),
    );
    expect(failure).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining('do not fit in an audit entry'),
    });
    expect((await fixture.seen(id)).votes).toEqual([]);
    await fixture.approve(id, 0);
  });
});
