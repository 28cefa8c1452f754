// @module-tag heavy

import { expect, it, vi } from 'vitest';
import { PolicyError } from '../../../../policy/source/source-issue.ts';
import { hashOf } from '../../../../test/fakes/approvals/governance-fixture.ts';
import { addCapability } from '../../../../test/fakes/cluster/example-capability.ts';
import {
  OPERATOR,
  type PolicyBroker,
  PolicyCluster,
  signing,
} from '../../../../test/fakes/cluster/policy-cluster.ts';
import { ruleOf, withTenants } from '../../../../test/fakes/policy/tenant-policy.ts';
import { EditConflict } from '../../../api/control/policy-service.ts';
import { analysePolicy } from '../analyse-policy.ts';
import * as reader from '../reader.ts';

function keysIn(policy: Uint8Array): string[] {
  return JSON.parse(Buffer.from(policy).toString()).rules.map(({ id }: { id: string }) => id);
}

/** Adds a rule for `key`, and checks that each edit gets the policy that the broker enforces. */
function grant(broker: PolicyBroker, key: string, isGoverned = false) {
  const edit = (active: Uint8Array) => {
    expect(hashOf(Buffer.from(active).toString())).toBe(broker.hash);
    return Buffer.from(signing([...keysIn(active), key].sort(), isGoverned));
  };
  return broker.policy.amend(edit, OPERATOR, 'CHG-2');
}

/** Runs `other` between the broker's next edit and its commit. */
function overtake({ policy: { holder } }: PolicyBroker, other: () => Promise<unknown>): void {
  const examine = holder.examine.bind(holder);
  vi.spyOn(holder, 'examine').mockImplementationOnce(async (...texts) => {
    await other();
    return examine(...texts);
  });
}

it("applies a tenant's grant at once, without another running broker", async () => {
  await using all = new PolicyCluster(signing([]));
  const [a] = all.brokers;
  await all.start([a]);
  const invalid = () => Buffer.from('rules: 7');
  await expect(a.policy.amend(invalid, OPERATOR, 'CHG-2')).rejects.toBeInstanceOf(PolicyError);
  await expect(a.policy.holder.amend(invalid, OPERATOR)).rejects.toThrow(
    'cannot change its policy independently',
  );
  expect(await grant(a, 'k')).toEqual({ hash: hashOf(signing(['k'])) });
  expect(a.policy.stage()).toBeUndefined();
  expect(a.recorded('activate').at(-1)).toMatchObject({ after: hashOf(signing(['k'])), way: 'at-once' });
});

it("refuses a new term in a tenant's file until every member supports it", async () => {
  using _row = addCapability('a new term', {
    inPolicy: (policy) => policy.rules.some(({ operations }) => [...operations].includes('decrypt')),
  });
  // The reader's thread would not know the row.
  using _read = vi.spyOn(reader, 'readPolicy').mockImplementation(async (policy) => analysePolicy(policy));
  await using all = new PolicyCluster(Buffer.from(withTenants({})).toString());
  const [a] = all.brokers;
  await all.start([a]);
  const deny = (operation: string) => {
    const rules = [ruleOf('shop', { effect: 'deny', operations: [operation] })];
    return a.policy.amend(() => withTenants({ shop: { rules } }), OPERATOR, 'CHG-2');
  };
  await expect(deny('decrypt')).rejects.toThrow('not every broker supports this file yet');
  expect(await deny('mac')).toEqual({ hash: a.hash });
});

it('keeps every change when tenants apply at several brokers at once', async () => {
  await using all = new PolicyCluster(signing([]));
  const [a, b] = all.brokers;
  await all.start([a, b]);
  await Promise.all([grant(a, 'k'), grant(b, 'l'), grant(a, 'm')]);
  await Promise.all([a, b].map((one) => one.until(() => one.hash === hashOf(signing(['k', 'l', 'm'])))));
});

it("waits until it enforces the cluster's policy before it edits that", async () => {
  await using all = new PolicyCluster(signing([]));
  const [a, b] = all.brokers;
  await all.start([a, b]);
  const adopt = vi.spyOn(a.policy.holder, 'adopt').mockRejectedValue(new Error('the disk is full'));
  await grant(b, 'l');
  await expect(grant(a, 'k')).rejects.toMatchObject({ reason: 'CONFLICT' });
  adopt.mockRestore();
  expect(await grant(a, 'k')).toEqual({ hash: hashOf(signing(['k', 'l'])) });
});

it("passes on the edit's own conflict", async () => {
  await using all = new PolicyCluster(signing([]));
  const [a] = all.brokers;
  await all.start([a]);
  const edit = () => {
    throw new EditConflict('CONFLICT', 'your file has changed');
  };
  await expect(a.policy.amend(edit, OPERATOR, 'CHG-2')).rejects.toThrow('your file has changed');
});

it('needs a new approval after a concurrent change', async () => {
  await using all = new PolicyCluster(signing([], true));
  const [a, b] = all.brokers;
  await all.start([a, b]);
  const approveRefused = async (change: Promise<unknown>) => {
    await expect(change).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    await all.signers.approve([...all.signers.acts.keys()].at(-1) ?? '');
  };
  await approveRefused(grant(a, 'k', true));
  await approveRefused(grant(b, 'l', true));
  overtake(a, () => grant(b, 'l', true));
  await approveRefused(grant(a, 'k', true));
  expect(a.hash).toBe(hashOf(signing(['l'], true)));
  await grant(a, 'k', true);
  await b.until(() => b.hash === hashOf(signing(['k', 'l'], true)));
});
