// @module-tag heavy

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { loadPolicy } from '../../../policy/load/load.ts';
import { OPERATOR, PolicyCluster } from '../../../test/fakes/cluster/policy-cluster.ts';
import { expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { FakePolicyLog } from '../../../test/fakes/policy/fake-policy-log.ts';
import { id, ruleOf, withTenants } from '../../../test/fakes/policy/tenant-policy.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { announceCapabilities } from '../../state/capabilities/members.ts';
import { voidedTenantTerms } from '../../state/capabilities/tenant-overlaps.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { PolicyRows } from '../../state/tables/policy-rows.ts';
import { overlapAlarms } from '../status/policy-rules.ts';
import { PolicyHistory } from './history.ts';
import { overlapMarkOf, withOverlaps } from './overlap-mark.ts';
import { PolicyHolder } from './policy-holder.ts';
import { RecoveryHold } from './recovery-hold.ts';

/** The platform limits every key of the shop, which has a plain rule for each of `keys`. */
function policy(keys: readonly string[], description = 'first'): string {
  const limits = [{ max: 9, per: '1h', by: 'key' }];
  const platform = { rules: [ruleOf('shop', { id: 'main', keys: ['shop/*'], limits, description })] };
  const rules = keys.map((key) => ruleOf('shop', { id: `shop.${key}`, keys: [`shop/${key}`] }));
  return Buffer.from(withTenants({ platform, shop: { rules } })).toString();
}

/** Returns the keys that are served without the platform's limit. */
function unlimited({ current }: PolicyHolder): string[] {
  const asked = { spiffeId: id('shop/api'), operation: 'sign', algorithm: 'ES256' } as const;
  return ['a', 'b'].filter((key) => current.decide({ ...asked, key: `shop/${key}` }).rule !== 'main');
}

/** A standalone broker. With `isUpgraded`, an older release has activated its policy. */
async function standalone(isUpgraded: boolean) {
  const scratch = new PolicyCluster('');
  onTestFinished(() => scratch[Symbol.asyncDispose]());
  const file = join(scratch.directory, 'policy.yaml');
  const audit = new FakePolicyLog();
  const store = asPort(new PolicyRows(new StateStore(':memory:')));
  async function start(text?: string): Promise<PolicyHolder> {
    if (text !== undefined) await writeFile(file, text);
    const history = await PolicyHistory.open(join(scratch.directory, 'policies'));
    const hold = await RecoveryHold.open(join(scratch.directory, 'policies'));
    const names = { administrators: [OPERATOR], trustDomain: 'example.org' };
    return PolicyHolder.open({ file, history, hold, audit, store, ...names, log: () => undefined });
  }
  await start(policy(['a']));
  if (isUpgraded) delete audit.entries[0].detail['lastingOverlaps'];
  return { start, file, audit, holder: await start() };
}

it('encodes any set of rules', () => {
  const loaded = loadPolicy(Buffer.from(policy([...'abcdefghijklmnopq'])));
  for (const keys of ['', 'a', 'ghq']) {
    const lasting = new Set([...keys].map((key) => `shop.${key}`));
    expect(withOverlaps(loaded, overlapMarkOf({ ...loaded, lasting })).lasting).toEqual(lasting);
  }
});

it('gives a fresh installation no lasting overlap, also after a restart', async () => {
  const { holder } = await standalone(false);
  expect([unlimited(holder), holder.overlaps.first]).toEqual([[], []]);
});

it("keeps an overlap through a tenant's changes and restarts, until the platform's next change", async () => {
  const { holder, start, file, audit } = await standalone(true);
  expect(unlimited(holder)).toEqual(['a']);
  expect(audit.entries).toHaveLength(1);
  await holder.amend(() => Buffer.from(policy(['b', 'a'])), OPERATOR);
  expect(unlimited(holder)).toEqual(['a']);
  (await holder.prepareAdministrators([OPERATOR, id('second')])).commit();
  expect(unlimited(holder)).toEqual(['a']);
  expect(unlimited(await start())).toEqual(['a']);
  const restarted = await start(policy(['a', 'b']));
  expect(unlimited(restarted)).toEqual(['a']);

  const alarms = () => overlapAlarms(restarted.overlaps.first);
  expect(alarms()[0]?.summary).toContain('add `alternatives: [shop.a]` to main');
  await expectRemedy('policy-outdated', alarms, async () => {
    await writeFile(file, policy(['a', 'b'], 'second'));
    await restarted.reload();
  });
  const line = "an overlap ends: shop.a no longer serves the requests that the platform's rule main covers";
  expect(restarted.voidWarning).toBe(line);
  expect(audit.entries.at(-1)?.detail?.['differences']).toContain(line);
  expect(unlimited(restarted)).toEqual([]);
  expect(unlimited(await start())).toEqual([]);
  expect(unlimited(await start(policy(['a'])))).toEqual([]);
});

it("warns at the tenant's rule of an overlap that a change would end", async () => {
  const { holder } = await standalone(true);
  const warningsOf = async (text: string) => {
    const { warnings } = await holder.check(Buffer.from(text), 'p');
    return warnings.filter(({ message }) => message.includes('overlap'));
  };
  expect(await warningsOf(policy(['b', 'a']))).toEqual([]);
  expect(await warningsOf(policy(['b', 'a']).replace(/shop\/a\b/, 'shop/*'))).toMatchObject([
    {
      file: 'p#shop',
      path: 'rules[1]',
      message: expect.stringMatching(/ends: shop.a .* a rule of the platform/),
    },
  ]);
  expect(await warningsOf(policy(['a'], 'second'))).toMatchObject([
    { message: expect.stringContaining("the platform's rule main") },
  ]);
});

it('lets no tenant bring back an overlap that it has removed', async () => {
  const { holder } = await standalone(true);
  for (const keys of [['b'], ['a']]) await holder.amend(() => Buffer.from(policy(keys)), OPERATOR);
  expect(unlimited(holder)).toEqual([]);
});

it('agrees on every member, and ends no overlap while an older release runs', async () => {
  await using all = new PolicyCluster(JSON.stringify({ version: 1 }));
  const [a, b, c] = all.brokers;
  await all.start([a, b]);
  const served = async (...brokers: (typeof a)[]) => {
    await Promise.all(brokers.map((one) => one.until(() => one.hash === a.hash)));
    return brokers.map((one) => unlimited(one.policy.holder).join());
  };
  const hasHeard = (name: string) =>
    a.member.cluster.peers().some(({ reports }) => reports[name] !== undefined);
  b.member.cluster.report('status', () => ({ version: VERSION }));
  await a.until(() => hasHeard('status'));
  await a.activate(policy(['a']), 'at-once');
  await a.activate(policy(['a'], 'second'), 'at-once');
  expect(await served(a, b)).toEqual(['a', 'a']);
  expect((await a.policy.holder.check(Buffer.from(policy(['a'])), 'p')).warnings).toEqual([]);

  announceCapabilities(b.member.cluster);
  await a.until(() => hasHeard('features'));
  await a.policy.amend(() => Buffer.from(policy(['b', 'a'], 'second')), OPERATOR, 'CHG-2');
  await c.start();
  expect(await served(a, b, c)).toEqual(['a', 'a', 'a']);

  // The member that is down never sees another hash.
  await c.stop();
  const { differences } = await a.policy.propose(Buffer.from(policy(['b', 'a'])), OPERATOR, 'CHG-3', true);
  expect(differences[0]).toContain('an overlap ends: shop.a');
  await a.activate(policy(['b', 'a']), 'at-once');
  await a.activate(policy(['b', 'a'], 'second'), 'at-once');
  await c.start();
  await c.until(() => unlimited(c.policy.holder).length === 0);
  expect(await served(a, b, c)).toEqual(['', '', '']);
});

it('founds a cluster without lasting overlaps', async () => {
  await using all = new PolicyCluster(policy(['a']));
  await all.start(all.brokers.slice(0, 2));
  expect(all.brokers.slice(0, 2).map((one) => unlimited(one.policy.holder))).toEqual([[], []]);
});

it('warns that a rollback lets the rules void each other', async () => {
  const under = (keys: string[]) =>
    voidedTenantTerms({ activePolicy: async () => loadPolicy(Buffer.from(policy(keys))) });
  expect(await under([])).toEqual([]);
  expect(await under(['a', 'b'])).toEqual([expect.stringContaining('the rule shop.a and 1 more')]);
});
