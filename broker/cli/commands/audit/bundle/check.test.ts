// @module-tag heavy

import { describe, expect, it, vi } from 'vitest';
import { describeBundleVerifier, ownVerifier } from '../../../../../test/conformance/bundle-verifier.ts';
import { ExportingLog } from '../../../../../test/fakes/audit/exporting-log.ts';
import { jwsVoter } from '../../../../../test/fakes/bundle-voters.ts';
import { signatureDigest } from '../../../../approvals/signatures/vote-signature.ts';
import { parseEntry } from '../../../../audit/entry/entry-format.ts';
import { Activity } from './check.ts';

describe('the bundle verifier', () => describeBundleVerifier(ownVerifier));

it("the bundle's activity summary merges a flood of denied key names into one row and still lists allowed uses", () => {
  const activity = new Activity();
  const add = (entry: object) =>
    activity.add({ origin: '', leafIndex: 0, entry: { operation: 'sign', ...entry } });
  for (let n = 0; n < 600; n++)
    add({ decision: 'deny', key: `k${n}`, kind: 'refusals', detail: { count: 2 } });
  add({ decision: 'allow', key: 'payments/jwt', version: 2, rule: 'signs' });
  expect(activity.rows[0]).toMatchObject({ key: '*', outcome: 'deny', count: 200 });
  expect(activity.rows.at(-1)).toMatchObject({ key: 'payments/jwt#2', rule: 'signs', count: 1 });
});

it('an approval in the legacy record format is incomplete without the policy text that enrolled its voters', async () => {
  await using log = await ExportingLog.open();
  const use = log.use.bind(log);
  vi.spyOn(log, 'use').mockImplementation(async (draft) => {
    const { id, use: number, votes } = draft.inputs.approval;
    const entries = await Promise.all(votes.map((leaf) => log.log.reader.getEntry(leaf)));
    const signatures = entries.map((bytes) => signatureDigest(parseEntry(bytes).detail.signature));
    return use({ ...draft, inputs: { ...draft.inputs, approval: { id, use: number, votes, signatures } } });
  });
  await log.approvedUse([jwsVoter(), jwsVoter()]);
  const verify = async () => ownVerifier(await log.bundle(), { verifierKeys: log.signer.verifierKey });
  expect(await verify()).toMatchObject({ verdict: 'sound', logs: [{ legacyApproved: 1 }] });
  log.kept.clear();
  expect(await verify()).toMatchObject({ verdict: 'incomplete', logs: [{ lacking: { approval: 1 } }] });
});
