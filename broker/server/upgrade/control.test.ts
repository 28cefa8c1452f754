import { expect, it } from 'vitest';
import { addCapability } from '../../../test/fakes/cluster/example-capability.ts';
import { UpgradeControl } from './control.ts';
import { offeredFeatures } from './rollback.ts';

/** The previous program does not exist, so a permitted rollback fails at the next check. */
const PERMITTED = 'the previous build cannot be run';
const USE = 'the previous build would ignore the mark';

/** Read before any test adds a capability. */
const REAL_FEATURES = offeredFeatures();

/** Returns what a rollback to a build with these of the tests' capabilities would be told. */
async function rollBack(added: string[], data: object) {
  const features = [...REAL_FEATURES, ...added];
  const control = new UpgradeControl({ installed: 'new', program: 'new', log: () => undefined });
  control.markAsNewBroker({ id: '1', program: 'new', previous: 'absent', features }, '');
  control.storedData = { activePolicy: async () => undefined, ...data };
  const { noWayBack, rollbackWarnings } = await control.describe();
  const blocks = await control.replace('previous').catch(String);
  return { ends: noWayBack, blocks, warns: rollbackWarnings.join('\n') };
}

const UNHINDERED = { ends: '', blocks: expect.stringContaining(PERMITTED), warns: '' };

it.each([
  ['ends', { ends: USE, blocks: expect.stringContaining(USE), warns: '' }],
  ['blocks', { ...UNHINDERED, blocks: expect.stringContaining(USE) }],
  ['warns', { ...UNHINDERED, warns: USE }],
])('a stored use %s, but only if the previous build lacks the capability', async (effect, outcome) => {
  const uses = ({ isMarked }) => (isMarked ? ['would ignore the mark'] : []);
  using _ = addCapability('marks', { rollback: { effect, uses } });
  expect(await rollBack([], { isMarked: true })).toEqual(outcome);
  expect(await rollBack([], { isMarked: false })).toEqual(UNHINDERED);
  expect(await rollBack(['marks'], { isMarked: true })).toEqual(UNHINDERED);
});

it('a term of the active policy blocks a rollback to a build that lacks it', async () => {
  using _ = addCapability('term', { inPolicy: ({ hasTerm }) => hasTerm });
  const policy = (hasTerm) => ({ activePolicy: async () => ({ hasTerm }) });
  expect((await rollBack([], policy(true))).blocks).toContain('cannot load a policy with `term`');
  expect(await rollBack([], policy(false))).toEqual(UNHINDERED);
  expect(await rollBack(['term'], policy(true))).toEqual(UNHINDERED);
});
