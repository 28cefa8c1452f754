// @module-tag heavy

import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { hashOf } from '../../../../test/fakes/approvals/governance-fixture.ts';
import { ABSENCE } from '../../../../test/fakes/cluster/absences.ts';
import {
  OPERATOR,
  type PolicyBroker,
  PolicyCluster,
  signing,
  WORKLOAD,
} from '../../../../test/fakes/cluster/policy-cluster.ts';
import type { Reason } from '../../../proto/reasons.ts';
import { portOf } from '../../../state/sqlite/port.ts';
import { AbsenceRows } from '../../../state/tables/absence-rows.ts';

const [NONE, ONE, TWO] = [signing([]), signing(['k']), signing(['k', 'l'])];
const PLAN = { steps: [1], holdMs: 60_000, minRequests: 10, expectsDenials: false };

const isIn = (broker: PolicyBroker, state: string, step?: number) =>
  broker.until(() => {
    const stage = broker.policy.stage();
    return stage?.state === state && (step ?? stage.step) === stage.step;
  });
const allIn = (brokers: readonly PolicyBroker[], state: string, step?: number) =>
  Promise.all(brokers.map((one) => isIn(one, state, step)));

function serve({ policy }: PolicyBroker, reason?: Reason, method = 'Sign'): void {
  for (let i = 0; i < 10; i++) policy.count(method, reason, 1);
}

/** Starts a rollout, leaving `TWO` active at the second broker and `ONE` at the first. */
async function staged(all: PolicyCluster): Promise<readonly [PolicyBroker, PolicyBroker]> {
  const [a, b] = all.brokers;
  await all.start([a, b]);
  await b.activate(TWO, PLAN);
  await allIn([a, b], 'holding');
  expect([a.hash, b.hash]).toEqual([hashOf(ONE), hashOf(TWO)]);
  return [a, b];
}

// Each broker parses each new policy in a separate thread.
describe('a staged rollout', () => {
  it('waits for an absent member, says so, and then completes', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = await staged(all);
    const absences = portOf(AbsenceRows, a.member.store);
    await absences.begin(['gone'], ABSENCE);
    serve(b);
    all.now += PLAN.holdMs;
    await a.until(() => /absent since a database failover/.test(a.policy.stage()?.waitsFor ?? ''));
    await absences.end('gone', [ABSENCE.epoch]);
    await allIn([a, b], 'completed');
  });

  it('advances an approved policy step by step, and every broker audits each step', async () => {
    const [before, next] = [signing(['k'], true), signing(['k', 'l'], true)];
    await using all = new PolicyCluster(before);
    const [a, b, c] = all.brokers;
    await all.start();
    const { approval } = await c.policy.propose(Buffer.from(next), OPERATOR, '', false);
    await all.signers.approve(approval);
    expect(await c.activate(next, { ...PLAN, steps: [1, 2] })).toMatchObject({
      stage: { policyHash: hashOf(next) },
    });
    for (const [step, texts] of [
      [1, [before, before, next]],
      [2, [next, before, next]],
    ] as const) {
      await allIn(all.brokers, 'holding', step);
      expect([a.hash, b.hash, c.hash]).toEqual(texts.map(hashOf));
      expect(readFileSync(c.file, 'utf8')).toBe(before);
      serve(c);
      all.now += PLAN.holdMs;
    }
    await allIn(all.brokers, 'completed');
    expect(c.recorded('activate').at(-1)).toMatchObject({ approval: { id: approval } });
    for (const broker of all.brokers) {
      await broker.stop();
      expect(broker.recorded('activate').slice(1)).toMatchObject([{ after: hashOf(next), way: 'staged' }]);
      expect(broker.recorded('stage')).toMatchObject([
        { step: 0, by: OPERATOR, why: 'CHG-1' },
        { step: 1, brokers: ['c'] },
        { step: 2, brokers: ['c', 'a'] },
        { outcome: 'completed', finding: expect.stringContaining('0 of 10 requests denied at c, a') },
      ]);
      expect(readFileSync(broker.file, 'utf8')).toBe(next);
    }
  });

  it.each<[string, (staged: PolicyBroker, all: PolicyCluster) => unknown, string]>([
    ['the canary denies more requests', (b) => serve(b, 'POLICY_DENIED'), '10 of 10 requests denied at b'],
    [
      'the canary has served only reads',
      (b, all) => {
        serve(b, undefined, 'ListKeys');
        all.now += PLAN.holdMs;
      },
      'too little traffic to show anything: 0 requests',
    ],
    [
      'the canary restarts',
      async (b) => {
        // As with a kill, the other brokers get no shutdown notification.
        b.member.line.isCut = true;
        await b.stop();
        await b.start();
        expect(b.hash).toBe(hashOf(ONE));
      },
      'b ',
    ],
    [
      'the canary loses contact with the cluster',
      (b) => {
        b.awayMs = 10_001;
      },
      'b lost contact with the cluster',
    ],
  ])('rolls back when %s', async (_what, happens, words) => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = await staged(all);
    await happens(b, all);
    await allIn([a, b], 'went-back');
    expect([a.hash, b.hash, a.policy.stage()?.finding]).toEqual([
      hashOf(ONE),
      hashOf(ONE),
      expect.stringContaining(words),
    ]);
    expect(b.recorded('activate').at(-1)).toMatchObject({
      before: hashOf(TWO),
      by: 'lastmile',
      way: 'went-back',
    });
  });

  it('another broker rolls the policy back if the leader that started the rollout stops', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = all.brokers;
    await all.start([a, b]);
    await a.activate(TWO, PLAN);
    await isIn(a, 'holding');
    await a.stop();
    await isIn(b, 'went-back');
    await a.start();
    expect([a.hash, b.policy.stage()?.finding]).toEqual([hashOf(ONE), 'a has stopped or is silent']);
  });

  it("rolls back before activation if any broker's simulation denies current traffic", async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = all.brokers;
    await all.start([a, b]);
    const use = {
      kind: 'key-use',
      subject: WORKLOAD,
      operation: 'sign',
      algorithm: 'ES256',
      decision: 'allow',
    } as const;
    // The active policy also denies the second request.
    const entries = ['k', 'gone'].map((key, leafIndex) => ({
      leafIndex,
      entry: { ...use, key, leaf: leafIndex, time: new Date().toISOString() },
    }));
    await b.log.append(use);
    b.log.read = async function* () {
      yield* entries;
    };
    await a.activate(NONE, PLAN);
    await isIn(a, 'went-back');
    expect(a.policy.stage()?.finding).toContain('a simulation at b denies 1 of its last 2 requests');
    expect(a.recorded('activate')).toHaveLength(1);
  });

  it('rejects other policy activations during a rollout, except a more restrictive policy, which supersedes the rollout', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = await staged(all);
    await expect(a.activate(signing(['m']), 'at-once')).rejects.toMatchObject({ reason: 'CONFLICT' });
    await a.activate(NONE);
    await isIn(b, 'overtaken');
    expect([a.hash, b.hash]).toEqual([hashOf(NONE), hashOf(NONE)]);
  });

  it("refuses a tenant's change, even a restrictive one, without describing the rollout", async () => {
    await using all = new PolicyCluster(ONE);
    const [a] = await staged(all);
    await expect(a.policy.amend(() => Buffer.from(NONE), OPERATOR, 'CHG-2')).rejects.toThrow(
      /^another policy change is in progress/,
    );
    expect(a.policy.stage()?.state).toBe('holding');
  });

  it('any broker can abort the rollout, but only once', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = await staged(all);
    await a.policy.abort(OPERATOR, 'called off');
    await isIn(b, 'aborted');
    expect([b.hash, b.policy.stage()?.finding]).toEqual([hashOf(ONE), `by ${OPERATOR}: called off`]);
    await expect(b.policy.abort(OPERATOR, 'again')).rejects.toMatchObject({ reason: 'CONFLICT' });
  });
});
