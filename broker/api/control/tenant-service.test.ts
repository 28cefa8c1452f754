// @module-tag heavy

import { readFile, writeFile } from 'node:fs/promises';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { GovernanceFixture, hashOf } from '../../../test/fakes/approvals/governance-fixture.ts';
import { ANNA, BEN, file, person, x } from '../../../test/fakes/approvals/quorum-policy.ts';
import { MemoryCluster, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import {
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { callAdmin, operatorServicesOf } from '../../../test/fakes/key-use/operator-services.ts';
import { id, ruleOf, tenant, withTenants } from '../../../test/fakes/policy/tenant-policy.ts';
import { codec } from '../../proto/codec.ts';
import type { PolicyHolder } from '../../server/policy/policy-holder.ts';
import { SharedFreezes } from '../../state/cluster/shared-freezes.ts';
import { RestrictionWrites } from '../../state/restriction-writes.ts';
import { operatorHandlers } from '../operator-service.ts';
import type { ClusterPolicyControl, PolicyVersions } from './policy-service.ts';
import { Confinement } from './tenants/confinement.ts';

let keys: KeyUseFixture;
let files: GovernanceFixture;
let held: PolicyHolder;
beforeEach(async () => {
  keys = new KeyUseFixture();
  files = await GovernanceFixture.make();
});
afterEach(() => Promise.all([keys.close(), files.close()]));

async function open(parts: Parameters<typeof withTenants>[0]): Promise<void> {
  await writeFile(files.file, withTenants(parts));
  held = await files.open();
}

const asOwner = (method: string, request: object): Promise<object> =>
  callAdmin(operatorServicesOf(keys, { policy: () => held.current, policies: () => held }), method, request, {
    caller: callerOf(id('owner/shop')),
  });
const apply = (parts: object = { rules: [ruleOf('shop')] }): Promise<object> =>
  asOwner('SetTenantPolicy', { content: file(parts), file: 'shop.yaml', reason: 'test' });

describe('SetTenantPolicy', () => {
  it('requires governance approval and survives a restart', async () => {
    const governance = { approvals: 1, of: 'all', within: '1h' };
    await open({
      platform: {
        approvers: [person('anna', ANNA, { spiffeId: 'none' })],
        groups: { all: ['anna'] },
        governance,
      },
    });
    const { reason, metadata } = await failureOf(apply());
    expect([reason, held.current.ruleCount]).toEqual(['APPROVAL_REQUIRED', 0]);
    files.people.approve(metadata['approval'] ?? '');
    await apply();
    const again = await files.open();
    expect([again.current.ruleCount, again.refusal]).toEqual([1, '']);
  });

  it('refuses a file that was made from another one than the active file', async () => {
    await open({});
    await apply();
    const replace = (base: string) =>
      asOwner('SetTenantPolicy', { content: file({}), reason: 'test', base: hashOf(base) });
    await expect(replace('another file')).rejects.toMatchObject({ reason: 'CONFLICT' });
    const { content } = (await asOwner('GetTenantPolicy', {})) as { content: Uint8Array };
    await replace(Buffer.from(content).toString());
    expect(held.current.ruleCount).toBe(0);
  });

  it('reports a repeated file as unchanged', async () => {
    await open({});
    expect(await apply()).not.toMatchObject({ unchanged: true });
    expect(await apply()).toMatchObject({ unchanged: true });
  });

  it('reports the gains of a change, and none when it is repeated', async () => {
    const raw = ruleOf('shop', { operations: ['sign'] });
    await open({ shop: { rules: [raw, { ...raw, id: 'shop.mints', operations: ['sign-jwt'] }] } });
    expect(await apply({ rules: [raw] })).toMatchObject({
      gains: { lines: [expect.stringMatching(/gains sign with shop.*raw signing/)], isIncomplete: false },
    });
    expect(await apply({ rules: [raw] })).toMatchObject({ gains: { lines: [], isIncomplete: false } });
  });

  it("tells an owner of a gain under the platform's rule without naming the rule or its workloads", async () => {
    const hidden = { id: 'hidden', workloads: [id('hidden')], keys: ['**'], operations: ['sign'] };
    await open({
      platform: { rules: [hidden] },
      shop: { rules: [ruleOf('shop', { operations: ['sign-jwt'] })] },
    });
    const answer = JSON.stringify(await apply({}));
    expect(answer).toContain('a workload gains sign with a key of this tenant: raw signing');
    expect(answer).not.toContain('hidden');
  });

  it('fails with CONFLICT instead of overwriting a policy file that has edits which are not yet active', async () => {
    await open({});
    await writeFile(files.file, 'half an edit');
    expect((await failureOf(apply())).reason).toBe('CONFLICT');
    expect(await readFile(files.file, 'utf8')).toBe('half an edit');
  });

  it('accepts an approver key that another tenant or the platform has enrolled', async () => {
    await open({
      platform: { approvers: [person('ben', BEN)] },
      bank: { approvers: [person('bank.ben', BEN)] },
    });
    expect(await apply({ approvers: [person('shop.ben', BEN)] })).toMatchObject({ warnings: [] });
    expect(held.current.approvers.has('shop.ben')).toBe(true);
  });

  it('rejects a conflict with another tenant without naming that tenant', async () => {
    const cose = Buffer.concat([
      Buffer.from('a4010103272006215820', 'hex'),
      Buffer.from(x(BEN), 'base64url'),
    ]);
    const passkeys = [{ method: 'webauthn', publicKey: cose.toString('base64url'), credentialId: 'AQID' }];
    await open({ bank: { approvers: [{ id: 'bank.ben', keys: passkeys }] } });
    const { hash } = held.current;
    const { reason, message } = await failureOf(apply({ approvers: [{ id: 'shop.ben', keys: passkeys }] }));
    expect([reason, held.current.hash]).toEqual(['CONFLICT', hash]);
    expect(message).not.toContain('bank');
  });

  it('denies an operator who is left as only the owner of another tenant meanwhile', async () => {
    const roles = [{ id: 'operators', members: [id('demoted')], allow: { methods: ['Admin.*'] } }];
    await open({ platform: { roles } });
    const tenants = [tenant('shop', { owners: [id('demoted')] }), tenant('bank')];
    const replaced = held.amend(() => withTenants({ platform: { tenants } }), id('operator'));
    const services = operatorServicesOf(keys, { policy: () => held.current, policies: () => held });
    const request = { tenant: 'bank', content: file({ rules: [ruleOf('bank')] }), reason: 'test' };
    const applying = callAdmin(services, 'SetTenantPolicy', request, { caller: callerOf(id('demoted')) });
    await expect(applying).rejects.toThrow('the policy no longer allows this');
    expect((await replaced).hash).toBe(held.current.hash);
  });

  it("denies a caller who stops being the tenant's owner while the new policy is being validated", async () => {
    await open({});
    const successor = withTenants({
      platform: { tenants: [tenant('shop', { owners: [id('next')] }), tenant('bank')] },
    });
    const replaced = held.amend(() => successor, id('operator'));
    expect((await failureOf(apply())).reason).toBe('POLICY_DENIED');
    expect((await replaced).hash).toBe(held.current.hash);
  });
});

describe('a retry of SetTenantPolicy in a cluster', () => {
  /** Applies a file as if `concurrent` were activated after the first edit. Returns the result of the second. */
  async function applyAfter(concurrent: Parameters<typeof withTenants>[0]): Promise<Uint8Array | undefined> {
    await open({});
    let edited: Uint8Array | undefined;
    const amend: ClusterPolicyControl['amend'] = async (edit) => {
      edit(withTenants({}));
      await held.amend(() => withTenants(concurrent), id('operator'));
      edited = edit(withTenants(concurrent));
      return { hash: 'next' };
    };
    const clusterPolicy = { amend } as ClusterPolicyControl;
    const services = operatorServicesOf(keys, {
      policy: () => held.current,
      policies: () => held,
      clusterPolicy,
    });
    const request = { content: file({ rules: [ruleOf('shop')] }), reason: 'test' };
    await callAdmin(services, 'SetTenantPolicy', request, { caller: callerOf(id('owner/shop')) });
    return edited;
  }

  it("keeps another tenant's change", async () => {
    const bank = { rules: [ruleOf('bank')] };
    expect(await applyAfter({ bank })).toEqual(withTenants({ bank, shop: { rules: [ruleOf('shop')] } }));
  });

  it('does not overwrite a change of the same file', async () => {
    const failure = await failureOf(applyAfter({ shop: { rules: [ruleOf('shop', { id: 'shop.other' })] } }));
    expect(failure).toMatchObject({ reason: 'CONFLICT', message: expect.stringContaining('someone else') });
  });

  it('denies a caller who is no longer an owner', async () => {
    const tenants = [tenant('shop', { owners: [id('next')] }), tenant('bank')];
    expect((await failureOf(applyAfter({ platform: { tenants } }))).reason).toBe('POLICY_DENIED');
  });
});

describe('a tenant owner', () => {
  it('gets BUSY after too many policy changes, without affecting other tenants', async () => {
    const bytes = withTenants({});
    keys.policy = policyOf(new TextDecoder().decode(bytes));
    const policies: Partial<PolicyVersions> = {
      read: async () => bytes,
      gainsOf: () => undefined,
      check: async () => ({ issues: [], warnings: [], summary: undefined }),
    };
    const cluster: Partial<ClusterPolicyControl> = { amend: async () => ({ hash: 'next' }) };
    const handler = operatorHandlers(
      operatorServicesOf(keys, {
        policies: () => policies as PolicyVersions,
        clusterPolicy: cluster as ClusterPolicyControl,
      }),
    ).get('/lastmile.v1.Admin/SetTenantPolicy')!;
    const request = codec('lastmile.v1.SetTenantPolicyRequest').encode({
      content: file({}),
      reason: 'test',
    });
    const change = (name: string) => handler(callerOf(id(`owner/${name}`)), callFor(), request);
    for (let i = 0; i < 60; i++) await change('shop');
    expect((await failureOf(change('shop'))).reason).toBe('BUSY');
    await change('bank');
  });

  it("cannot freeze or unfreeze by identity claim, because a claim may match other tenants' workloads", async () => {
    await open({});
    for (const method of ['Freeze', 'Unfreeze']) {
      const request = { kind: 'claim', subject: 'github:ref=shop/main', reason: 'drill' };
      expect((await failureOf(asOwner(method, request))).reason).toBe('POLICY_DENIED');
    }
  });

  it('creates keys up to its limit', async () => {
    await open({ platform: { tenants: [tenant('shop', { limits: { keys: 1 } }), tenant('bank')] } });
    await keys.create('bank/k', 'ES256');
    const create = (key: string) => asOwner('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
    await create('shop/a');
    expect((await failureOf(create('shop/b'))).message).toBe('your tenant has reached its limit of 1 keys');
  });

  it("cannot call admin methods that are not tenant-scoped, or exceed the tenant's limit on concurrent calls", async () => {
    const [shop, bank] = policyOf(new TextDecoder().decode(withTenants({}))).ownership.tenants;
    const confinement = new Confinement(keys);
    const { promise, resolve } = Promise.withResolvers<object>();
    const call = (method: string, own = shop!) =>
      confinement.serve({
        tenant: own,
        method,
        request: { key: `${own.id}/k` },
        refuse: (why) => Promise.reject(new Error(why)),
        run: () => promise,
      });
    await expect(call('Admin.GetStatus')).rejects.toThrow('not available to tenant owners');
    const open = [call('Admin.CreateKey')];
    await expect(call('Admin.CreateKey')).rejects.toMatchObject({ reason: 'BUSY' });
    open.push(...Array.from({ length: 15 }, () => call('Admin.GetKey')), call('Admin.GetKey', bank));
    await expect(call('Admin.GetKey')).rejects.toMatchObject({ reason: 'BUSY' });
    resolve({});
    await Promise.all(open);
    await call('Admin.CreateKey');
  });
});

it("an owner's freeze does not overwrite an operator's freeze that has not replicated yet", async () => {
  await open({ shop: { rules: [ruleOf('shop')] } });
  await using all = new MemoryCluster(['a', 'b']);
  const members = await all.startAll();
  const [theirs, freezes] = members.map(
    ({ store, cluster }) =>
      new SharedFreezes(store, cluster, new RestrictionWrites(), {
        wasDelayed: false,
        onSent: () => undefined,
      }),
  );
  const b = members[1]!;
  const asked = { kind: 'rule', subject: [...held.current.allowRules.keys()][0]!, reason: 'test' };
  const call = (method: string) =>
    callAdmin(operatorServicesOf(keys, { policy: () => held.current, freezes: freezes! }), method, asked, {
      caller: callerOf(id('owner/shop')),
    });
  b.line.isCut = true;
  const operators = { ...asked, by: id('operator'), since: 'now' };
  await theirs!.put(operators);
  await call('Freeze');
  b.line.isCut = false;
  await once(b, () => b.cluster.writeBlockedReason === undefined && b.cluster.unsentCount === 0);
  await b.cluster.catchUp();
  expect(freezes!.list()).toEqual([operators]);
  expect((await failureOf(call('Unfreeze'))).reason).toBe('POLICY_DENIED');
});

it("tells an operator, but no owner, that an approver's name is an administrator", async () => {
  const administrator = id('people/shop/root');
  await open({ shop: { approvers: [person('shop.anna', ANNA, { alsoRequestsAs: [id('people/shop/*')] })] } });
  const roles = [{ id: 'operators', members: [id('operator')], allow: { methods: ['Admin.Freeze'] } }];
  const approvers = [person('anna', ANNA, { alsoRequestsAs: [id('people/*/*')] })];
  const platform = policyOf(new TextDecoder().decode(file({ roles, approvers })));
  const freeze = (policy, subject: string, caller: string) =>
    callAdmin(
      operatorServicesOf(keys, { policy: () => policy, administrators: () => [administrator] }),
      'Freeze',
      { kind: 'approver', subject, reason: 'test' },
      { caller: callerOf(id(caller)) },
    );
  expect
    .soft(JSON.stringify(await freeze(held.current, 'shop.anna', 'owner/shop')))
    .not.toContain(administrator);
  expect(await freeze(platform, 'anna', 'operator')).toMatchObject({
    warnings: [expect.stringMatching(/shop\/root.*client remove approver\/anna /)],
  });
});
