// @module-tag heavy

/** Tests a cluster's policy changes without `governance`: votes, overrides and outdated proposals. */

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { hashOf } from '../../../../test/fakes/approvals/governance-fixture.ts';
import {
  OPERATOR,
  type PolicyBroker,
  PolicyCluster,
  signing,
} from '../../../../test/fakes/cluster/policy-cluster.ts';
import { announceCapabilities } from '../../../state/capabilities/members.ts';
import { analysePolicy } from '../analyse-policy.ts';
import * as reader from '../reader.ts';

/** Gives the first rule a quorum. */
function guarded(keys: readonly string[]): string {
  const policy = JSON.parse(signing(keys));
  policy.rules[0].quorum = { approvals: 2, of: 'security', within: '1h' };
  return JSON.stringify(policy);
}

const [OPEN, GUARDED] = [signing(['k']), guarded(['k'])];
const STAGES = { steps: [1], holdMs: 60_000, minRequests: 1, expectsDenials: true };
const has = (broker: PolicyBroker, text: string) => broker.until(() => broker.hash === hashOf(text));
const propose = ({ policy }: PolicyBroker, text: string) =>
  policy.propose(Buffer.from(text), OPERATOR, 'CHG-1', true);
const activate = ({ policy }: PolicyBroker, text: string) =>
  policy.activate(hashOf(text), OPERATOR, 'CHG-1', 'at-once');

beforeEach(() => void vi.spyOn(reader, 'readPolicy').mockImplementation(analysePolicy));
afterEach(() => void vi.restoreAllMocks());

it('needs the votes of a weakened quorum, in stages too, and every member records them', async () => {
  await using all = new PolicyCluster(GUARDED);
  const [a, b] = all.brokers;
  await all.start([a, b]);
  await expect(a.activate(OPEN, STAGES)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
  const { approval, weakened } = await propose(a, OPEN);
  expect(weakened).toMatchObject([{ rule: 'k', needs: '2 approvals of security' }]);
  await expect(activate(b, OPEN)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
  const byOther = b.policy.activate(hashOf(OPEN), `${OPERATOR}2`, 'CHG-1', 'at-once');
  await expect(byOther).rejects.toThrow('only its author');
  await all.signers.approve(approval);
  await activate(b, OPEN);
  await has(a, OPEN);
  expect(a.recorded('activate').at(-1)).toMatchObject({
    weakened: ['k'],
    approvalId: approval,
    why: 'CHG-1',
  });
  expect(a.recorded('activate').at(-1)).not.toHaveProperty('override');
});

it('follows an override that one member has checked, and records it everywhere', async () => {
  await using all = new PolicyCluster(GUARDED);
  const [a, b] = all.brokers;
  await all.start([a, b]);
  await a.policy.propose(Buffer.from(OPEN), OPERATOR, 'lost', true, { forOverride: true });
  await a.policy.activate(hashOf(OPEN), OPERATOR, 'lost', 'at-once', undefined, async () => true);
  await has(b, OPEN);
  expect(b.recorded('activate').at(-1)).toMatchObject({ weakened: ['k'], override: true });
  expect(all.signers.acts.size).toBe(0);
});

it('asks for no votes during a stage, and ends a stage that adds a quorum without any', async () => {
  await using all = new PolicyCluster(guarded(['k', 'l']));
  const [a, b] = all.brokers;
  await all.start([a, b]);
  const both = JSON.parse(guarded(['k', 'l']));
  both.rules[1].quorum = both.rules[0].quorum;
  await a.activate(JSON.stringify(both), STAGES);
  await expect(propose(b, signing(['l']))).rejects.toMatchObject({
    metadata: { cause: 'change-in-progress' },
  });
  await b.policy.abort(OPERATOR, 'not now');
  expect([b.policy.stage()?.state, all.signers.acts.size]).toEqual(['aborted', 0]);
});

it.each(['this release', 'the previous release'])(
  'refuses an outdated proposal at every member beside %s, even if an earlier policy has its text',
  async (release) => {
    const [first, second, third] = [signing(['k']), signing(['k', 'l']), signing(['l'])];
    await using all = new PolicyCluster(first);
    const [a, b] = all.brokers;
    await all.start([a, b]);
    const peers = a.member.cluster.peers().map((peer) => ({ ...peer, hasStopped: true }));
    if (release === 'the previous release') vi.spyOn(a.member.cluster, 'peers').mockReturnValue(peers);
    else announceCapabilities(b.member.cluster);
    await propose(a, second);
    const plain = a.member.store.sql('SELECT 1 FROM policy_text WHERE hash = ?').get(hashOf(second));
    expect(plain !== undefined).toBe(release === 'the previous release');
    await activate(b, second);
    await propose(a, first);
    await propose(b, third);
    await activate(b, third);
    await b.stop();
    await b.start();
    for (const broker of [a, b]) {
      await expect(activate(broker, first)).rejects.toMatchObject({
        metadata: { cause: 'proposal-outdated' },
      });
    }
    await activate(b, second);
    await propose(a, first);
    await activate(b, first);
    await has(a, first);
  },
);
