// @module-tag heavy

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Person } from '../../../../test/fakes/approvals/approval-fixture.ts';
import { hashOf } from '../../../../test/fakes/approvals/governance-fixture.ts';
import { addCapability } from '../../../../test/fakes/cluster/example-capability.ts';
import {
  APPROVERS,
  OPERATOR,
  type PolicyBroker,
  PolicyCluster,
  signing,
  WORKLOAD,
} from '../../../../test/fakes/cluster/policy-cluster.ts';
import { expectAlarm, expectRemedy } from '../../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../../common/alarms/alarm.ts';
import { announceCapabilities } from '../../../state/capabilities/members.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { portOf } from '../../../state/sqlite/port.ts';
import { type ActivationApproval, ActivationRows } from '../../../state/tables/activation-rows.ts';
import { PolicyCursorRows } from '../../../state/tables/policy-cursor-rows.ts';
import { PolicyRows } from '../../../state/tables/policy-rows.ts';
import { analysePolicy } from '../analyse-policy.ts';
import * as history from '../history.ts';
import * as reader from '../reader.ts';
import { RecoveryHold } from '../recovery-hold.ts';
import { compressPolicy } from './policy-compression.ts';

const [NONE, ONE, TWO] = [signing([]), signing(['k']), signing(['k', 'l'])];
const has = (broker: PolicyBroker, text: string) => broker.until(() => broker.hash === hashOf(text));
const isTroubled = ({ policy }: PolicyBroker) => warningsOf(policy.alarms()).length > 0;

describe('the policy of a cluster', () => {
  const withSetting = (setting: object) =>
    JSON.stringify({ ...JSON.parse(ONE), keys: [{ id: 'old', keys: ['k'], ...setting }] });
  const hourly = (max: number) => {
    const policy = JSON.parse(ONE);
    const limits = [{ max, per: '1h', by: 'key' }];
    return JSON.stringify({ ...policy, rules: [{ ...policy.rules[0], limits }] });
  };

  /** Treats limits as a recent term. The row exists only in this thread, so the policy is analysed here. */
  function gateLimits(): Disposable {
    const inPolicy = ({ rules }) => rules.some(({ dynamic }) => dynamic?.limits.length > 0);
    const gate = new DisposableStack();
    gate.use(addCapability('example', { inPolicy }));
    gate.use(vi.spyOn(reader, 'readPolicy').mockImplementation(async (policy) => analysePolicy(policy)));
    return gate;
  }

  it('refuses a recent term until every member, also one that is not running, has announced it', async () => {
    using _ = gateLimits();
    const text = hourly(1);
    await using all = new PolicyCluster(ONE);
    const [a, b, c] = all.brokers;
    const announce = async ({ member }: PolicyBroker, count: number) => {
      announceCapabilities(member.cluster);
      member.cluster.announce();
      await a.until(
        () => a.member.cluster.peers().filter(({ reports }) => 'features' in reports).length === count,
      );
    };
    await all.start([a, b]);
    await announce(b, 1);
    await expect(a.activate(text, 'at-once')).rejects.toThrow('`example`: upgrade and start c,');
    await all.start([c]);
    await announce(c, 2);
    await a.activate(text, 'at-once');
    await has(c, text);
  });

  it('renames a limit only once every member can keep its count, and links the counters at all of them', async () => {
    using _ = vi.spyOn(reader, 'readPolicy').mockImplementation(async (policy) => analysePolicy(policy));
    const renamed = hourly(1).replace('"id":"k"', '"id":"renamed"');
    await using all = new PolicyCluster(hourly(1));
    const [a, b, c] = all.brokers;
    await all.start();
    await expect(a.activate(renamed, 'at-once')).rejects.toThrow('`carried counts`: upgrade and start b, c,');
    for (const { member } of [b, c]) {
      announceCapabilities(member.cluster);
      member.cluster.announce();
    }
    await a.until(() => a.member.cluster.peers().every(({ reports }) => 'features' in reports));
    await a.activate(renamed, 'at-once');
    await has(c, renamed);
    expect(c.policy.holder.counts?.history(Date.now()).links).toContainEqual(
      expect.objectContaining({ to: 'renamed/key/calls/1h/smooth', from: 'k/key/calls/1h/smooth' }),
    );
  });

  it('changes a policy that already has a recent term, although a member has never started', async () => {
    using _ = gateLimits();
    await using all = new PolicyCluster(hourly(2));
    const [a] = all.brokers;
    await all.start([a]);
    await a.activate(hourly(1));
    await has(a, hourly(1));
  });

  it('needs a staged rollout for automatic destruction', async () => {
    await using all = new PolicyCluster(ONE);
    const [a] = all.brokers;
    await all.start([a]);
    await expect(a.activate(withSetting({ retire: { after: '30d', destroy: true } }))).rejects.toThrow(
      'needs a staged rollout',
    );
  });

  it('does not report a read-only file that the cluster has left behind, unless it is edited', async () => {
    await using all = new PolicyCluster(ONE);
    const [a] = all.brokers;
    await all.start([a]);
    const spies = (['requireWritable', 'writePolicyFile'] as const).map((name) =>
      vi.spyOn(history, name).mockRejectedValue(new Error('EROFS')),
    );
    onTestFinished(() => spies.forEach((spy) => void spy.mockRestore()));
    await a.activate(NONE);
    await expect(a.policy.holder.reload()).resolves.toMatchObject({ hash: hashOf(NONE) });
    expect(readFileSync(a.file, 'utf8')).toBe(ONE);
    writeFileSync(a.file, `${TWO}\n  - { id: cut-off`);
    await expect(a.policy.holder.reload()).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
    const invalid = await expectAlarm('policy-file-invalid', a.policy.holder.refusalAlarms());
    expect(JSON.stringify(invalid.remedy)).not.toContain('policy activate');

    writeFileSync(a.file, TWO);
    await expect(a.policy.holder.reload()).rejects.toThrow("differs from the cluster's policy");
  });

  it("keeps a recovery's warning about a lost policy after the founding, until an operator decides", async () => {
    await using all = new PolicyCluster(ONE);
    const [a] = all.brokers;
    const directory = join(all.directory, a.origin, 'policies');
    await history.PolicyHistory.open(directory);
    await (await RecoveryHold.open(directory)).begin([], hashOf(ONE), hashOf(NONE));
    await all.start([a]);
    expect(warningsOf(await a.policy.holder.recoveryAlarms())).toEqual([
      expect.stringContaining(hashOf(NONE)),
    ]);
    expect(a.policy.holder.isSuperseded).toBe(false);
    await a.activate(ONE);
    expect(warningsOf(await a.policy.holder.recoveryAlarms())).toEqual([]);
  });

  it("uses the founding broker's policy, and ignores local files at startup and reload", async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = all.brokers;
    writeFileSync(b.file, TWO);
    await all.start([a, b]);
    expect([b.hash, b.policy.holder.refusal]).toEqual([
      hashOf(ONE),
      expect.stringContaining('a file cannot change'),
    ]);
    await expectAlarm('policy-file-differs-from-cluster', b.policy.holder.refusalAlarms());
    expect(b.recorded('activate')).toMatchObject([{ after: hashOf(ONE), way: 'founded', origin: 'a' }]);

    writeFileSync(a.file, TWO);
    await expect(a.policy.holder.reload()).rejects.toThrow("differs from the cluster's policy");
    await a.stop();
    const journal = all.members.database.connect();
    journal.isCut = true;
    await a.start({ journal });
    expect([a.hash, a.recorded('activate').length]).toEqual([hashOf(ONE), 1]);
    await expect(a.activate(NONE)).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE' });
  });

  it('applies a restrictive change everywhere at once, and at a stopped broker on restart', async () => {
    await using all = new PolicyCluster(TWO);
    const [a, b, c] = all.brokers;
    await all.start();
    await c.stop();
    writeFileSync(a.file, 'an edit');
    const proposal = await a.policy.propose(Buffer.from(ONE), OPERATOR, '', false);
    expect(proposal.possibleGain).toBeUndefined();
    await b.policy.activate(proposal.policyHash, OPERATOR, 'INC-1', undefined);
    expect(b.hash).toBe(hashOf(ONE));
    await has(a, ONE);
    await c.start();
    for (const broker of all.brokers) {
      expect(broker.recorded('activate').slice(1)).toMatchObject([
        {
          before: hashOf(TWO),
          after: hashOf(ONE),
          by: OPERATOR,
          why: 'INC-1',
          way: 'narrower',
          origin: 'b',
          differences: proposal.differences,
        },
      ]);
      expect(String(await broker.policy.holder.read(''))).toBe(ONE);
    }
    await a.stop();
    expect(all.brokers.map(({ file }) => readFileSync(file, 'utf8'))).toEqual(['an edit', ONE, ONE]);
    await expect(b.activate(TWO)).rejects.toThrow('this policy may grant new access (the rule `l` is new)');
  });

  it('accepts only one of two concurrent activations', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = all.brokers;
    await all.start([a, b]);
    // Neither writes to the journal until both have read the active policy.
    const both = Promise.withResolvers<void>();
    let arrived = 0;
    for (const {
      policy: { holder },
    } of [a, b]) {
      const examine = holder.examine.bind(holder);
      holder.examine = async (...asked) => {
        if (++arrived === 2) both.resolve();
        await both.promise;
        return examine(...asked);
      };
    }
    const ends = await Promise.allSettled([a.activate(TWO, 'at-once'), b.activate(NONE)]);
    expect(ends.filter(({ status }) => status === 'rejected')).toMatchObject([
      { reason: { reason: 'CONFLICT' } },
    ]);
    await Promise.all([a, b].map((one) => has(one, ends[0].status === 'fulfilled' ? TWO : NONE)));
  });

  it('a broker that cannot load the new policy keeps its old one and stops acknowledging replication until the next activation', async () => {
    await using all = new PolicyCluster(NONE);
    const [a, b] = all.brokers;
    b.administrators = [WORKLOAD];
    await all.start([a, b]);
    await a.activate(ONE, 'at-once');
    await b.until(() => isTroubled(b));
    expect([b.hash, warningsOf(b.policy.alarms())]).toEqual([
      hashOf(NONE),
      [expect.stringContaining('no identity may both')],
    ]);
    await expect(b.member.cluster.catchUp()).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE' });
    expect(a.member.cluster.peers()[0]!.version).toBeLessThan(a.member.cluster.version);
    await expectRemedy(
      'cluster-policy-rejected',
      () => b.policy.alarms(),
      async () => {
        await a.activate(NONE);
        await a.until(() => a.member.cluster.peers()[0]!.version === a.member.cluster.version);
      },
    );
    expect(warningsOf(b.policy.alarms())).toEqual([]);
  });

  it('reports a rollout as planned until its hold and timeouts have passed', async () => {
    await using all = new PolicyCluster(ONE);
    const [a] = all.brokers;
    await all.start();
    await a.activate(TWO, { steps: [1], holdMs: 600_000, minRequests: 1, expectsDenials: false });
    await has(a, TWO);
    const { remedy } = await expectAlarm('cluster-policy-staged', a.policy.alarms());
    const { untilMs } = remedy.at(-1);
    expect(untilMs).toBe(Date.parse(a.policy.stage().since) + 720_000);
    await expectAlarm('cluster-policy-stage-overdue', a.policy.alarms(untilMs));
    await a.policy.abort(OPERATOR, 'called off');
    expect(a.policy.alarms(untilMs)).toEqual([]);
  });

  it("discards the cluster's policy records when a broker leaves the cluster", async () => {
    const store = new StateStore(':memory:');
    const [rows, followed] = [new ActivationRows(store), new PolicyCursorRows(store)];
    rows.found(forged(ONE, undefined), await compressPolicy(Buffer.from(ONE)));
    followed.put(1);
    followed.forgetCluster();
    expect([rows.number(), rows.text(hashOf(ONE)), followed.number()]).toEqual([0, undefined, undefined]);
  });
});

function forged(text: string, agreement: ActivationApproval | undefined) {
  const told = { by: OPERATOR, why: '', origin: 'c', differences: [], furtherDifferences: 0 };
  return {
    id: crypto.randomUUID(),
    hash: hashOf(text),
    before: '',
    way: 'at-once',
    ...told,
    agreement,
  } as const;
}

describe('cluster policy under governance', () => {
  const [ONE, TWO, THREE] = [signing(['k'], true), signing(['k', 'l'], true), signing(['m'], true)];

  it('an approval to activate at once also authorises a staged rollout', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = all.brokers;
    await all.start([a, b]);
    const { approval } = await a.policy.propose(Buffer.from(TWO), OPERATOR, '', true);
    await all.signers.approve(approval);
    await b.activate(TWO, { steps: [1], holdMs: 600_000, minRequests: 100, expectsDenials: false });
    expect([...all.signers.acts.keys()]).toEqual([approval]);
  });

  it('an approval for a default staged rollout does not authorise an all-at-once or faster rollout', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = all.brokers;
    await all.start([a, b]);
    const inStages = await a.policy.propose(Buffer.from(TWO), OPERATOR, '', false);
    await all.signers.approve(inStages.approval);
    const hasty = { steps: [1], holdMs: 1000, minRequests: 100, expectsDenials: false };
    for (const rollout of ['at-once', hasty] as const)
      await expect(b.activate(TWO, rollout)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    const [id, act] = [...all.signers.acts][1]!;
    expect(act).toContain('at all brokers at once, without stages');
    await all.signers.approve(id);
    await b.activate(TWO, 'at-once');
    await has(a, TWO);
    expect(b.recorded('activate').at(-1)).toMatchObject({ way: 'at-once', approval: { id }, approvalId: id });
    expect(a.recorded('activate').at(-1)).toMatchObject({ approvalId: id });
    expect(a.recorded('activate').at(-1)).not.toHaveProperty('approval');
  });

  it('each broker verifies approval signatures instead of trusting its peer', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b, c] = all.brokers;
    await all.start([a, b]);
    await b.stop();
    const rogue = portOf(ActivationRows, (await all.members.start(c.origin)).store);
    const send = async (text: string, agreement?: ActivationApproval) => {
      const active = forged(text, agreement);
      await rogue.change(
        { number: (await rogue.freshNumber()) + 1, inForce: active },
        await compressPolicy(Buffer.from(text)),
      );
    };
    const refused = (words: string) =>
      a.until(() => warningsOf(a.policy.alarms()).some((one) => one.includes(words)));
    const { approval } = await a.policy.propose(Buffer.from(TWO), OPERATOR, '', true);

    await send(signing(['k', 'l']));
    await refused('has no approval');
    // The next activation is still checked, although the rejected policy had no governance.
    await send(TWO, await all.signers.approve(approval, [APPROVERS[0]!, new Person('ben')]));
    await refused('has 1 of the 2 signatures');
    const agreement = await all.signers.approve(approval);
    await send(TWO, agreement);
    await refused('was used before');
    const other = await a.policy.propose(Buffer.from(TWO), OPERATOR, '', false);
    await send(THREE, await all.signers.approve(other.approval));
    await refused('an approval for a different change');
    expect(a.recorded('activate')).toHaveLength(1);
    await expect(b.start()).rejects.toThrow('an approval for a different change');
    await all.members.stop(b.member);

    await a.activate(ONE, 'at-once');
    await b.start();
    expect([a.hash, b.hash, warningsOf(a.policy.alarms())]).toEqual([hashOf(ONE), hashOf(ONE), []]);
  });

  it.each([
    ['of the current activation', 'has no approval'],
    ['and the approval of an earlier activation', 'was used before'],
  ])(
    'rejects a forged policy activation from another broker that reuses the activation id %s',
    async (_what, words) => {
      await using all = new PolicyCluster(ONE);
      const [a, , c] = all.brokers;
      await all.start([a]);
      for (const text of [TWO, ONE]) {
        await all.signers.approve((await a.policy.propose(Buffer.from(text), OPERATOR, '', true)).approval);
        await a.activate(text, 'at-once');
      }
      const rogue = portOf(ActivationRows, (await all.members.start(c.origin)).store);
      const number = (await rogue.freshNumber()) + 1;
      const [earlier, last] = await rogue.from(2);
      const active =
        words === 'was used before' ? earlier!.inForce : { ...forged(TWO, undefined), id: last!.inForce.id };
      await rogue.change({ number, inForce: active });
      await a.until(() => isTroubled(a) || a.hash === hashOf(TWO));
      expect([a.hash, warningsOf(a.policy.alarms())]).toEqual([
        hashOf(ONE),
        [expect.stringContaining(words)],
      ]);
    },
  );

  it('rejects reuse of the approval of an aborted rollout', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b, c] = all.brokers;
    await all.start([a, b]);
    await all.signers.approve((await a.policy.propose(Buffer.from(TWO), OPERATOR, '', false)).approval);
    await a.activate(TWO, { steps: [1], holdMs: 60_000, minRequests: 10, expectsDenials: false });
    await a.policy.abort(OPERATOR, 'called off');
    const rogue = portOf(ActivationRows, (await all.members.start(c.origin)).store);
    const [last] = await rogue.from(await rogue.freshNumber());
    await rogue.change({ number: last!.number + 1, inForce: last!.stage!.activation });
    await a.until(() => isTroubled(a) || a.hash === hashOf(TWO));
    expect([a.hash, warningsOf(a.policy.alarms())]).toEqual([
      hashOf(ONE),
      [expect.stringContaining('was used before')],
    ]);
  });

  it('a broker whose policy changes need approval refuses to join a cluster that never had its policy', async () => {
    await using all = new PolicyCluster(signing(['k']));
    const [a, b] = all.brokers;
    await a.start();
    const store = new StateStore(':memory:');
    new PolicyRows(store).settle({ hash: hashOf(ONE), isGoverned: true });
    await expect(b.start({ store })).rejects.toThrow("was never the cluster's policy");
  });
});
