import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { keyRow } from '../../../test/fakes/cluster/absences.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { recordTallyOf } from '../../keyuse/enforcement/guess-counter.ts';
import { openState } from '../../state/open-state.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { PolicyRows } from '../../state/tables/policy-rows.ts';
import { PoolClaimRows } from '../../state/tables/pool-claim-rows.ts';
import { PolicyHistory } from '../policy/history.ts';
import { loadValidPolicy } from '../recovery/exhaust.ts';
import { leaveCluster } from './leave-cluster.ts';

const POOL_KEY = 'dns/pool-es256-000001';

const policyOf = (id: string) =>
  Buffer.from(`version: 1
keys: [{id: ${id}-guesses, keys: [app/${id}], owner: accounts, maxDecryptions: 3}]
rules:
  - id: ${id}
    workloads: ["spiffe://example.org/app"]
    keys: [app/${id}]
    operations: [decrypt]
    limits: [{max: 9, per: 1h, by: rule}, {max: 9, per: life, by: rule}]
`);

/** Creates a stopped cluster member that has one unclaimed pool key. */
async function stoppedMember() {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-leave-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const configPath = join(directory, 'lastmile.yaml');
  const state = join(directory, 'state');
  writeFileSync(
    configPath,
    `${SMALLEST_CONFIG}tokens: [{name: a, module: /m.so, label: a, pin: {file: pin}}]`,
  );
  writeFileSync(join(directory, 'policy.yaml'), policyOf('edited'));
  for (const name of ['bundle.pem', 'broker.pem', 'broker.key'])
    writeFileSync(join(directory, name), '', { mode: 0o600 });
  mkdirSync(join(directory, 'audit'), { mode: 0o700 });
  const history = await PolicyHistory.open(join(state, 'policies'));
  const member = await openState(state);
  new PolicyRows(member).settle({ hash: await history.keep(policyOf('active')), isGoverned: false });
  member
    .sql(
      "INSERT INTO cluster_copy (one, cluster, epoch, in_doubt, beat, fresh_at) VALUES (1, 'c', 'e', 0, 0, 0)",
    )
    .run();
  member.sql("INSERT INTO cluster_record VALUES (1, 'root', 'origin', x'', x'')").run();
  new KeyRows(member).insert(keyRow(POOL_KEY, 'active'));
  await member.close();
  return { configPath, state };
}

it('exhausts the guess limits and budgets of both the active policy and the policy file', async () => {
  const { configPath, state } = await stoppedMember();

  const { spentRules } = await leaveCluster({ configPath, reason: 'cut off', isNothingLost: false });

  expect(spentRules).toEqual(expect.arrayContaining(['active', 'edited']));
  const store = await openState(state);
  onTestFinished(() => store.close());
  const guess = (id: string) => {
    const counter = recordTallyOf(loadValidPolicy(policyOf(id), id).keys[0].guessLimit);
    return new BudgetRows(store).take({ counter, subject: `app/${id}`, amount: 1, max: 3, maxSubjects: 1 });
  };
  expect(['active', 'edited', 'unrelated'].map(guess)).toEqual(['used-up', 'used-up', undefined]);
});

it.each([
  { name: 'spends', isNothingLost: false, spent: 1, unclaimed: [] },
  { name: 'with nothing lost, keeps', isNothingLost: true, spent: undefined, unclaimed: [POOL_KEY] },
])('$name the unclaimed pool keys', async ({ isNothingLost, spent, unclaimed }) => {
  const { configPath, state } = await stoppedMember();

  const { spentPoolKeys } = await leaveCluster({ configPath, reason: 'cut off', isNothingLost });

  expect(spentPoolKeys).toBe(spent);
  const store = await openState(state);
  onTestFinished(() => store.close());
  expect(new PoolClaimRows(store).unclaimed()).toEqual(unclaimed);
});
