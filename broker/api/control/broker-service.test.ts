import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { loadPolicy } from '../../../policy/load/load.ts';
import { policy } from '../../../test/fakes/approvals/governance-fixture.ts';
import { withOverrideProof } from '../../common/state-files/override-proof.ts';
import { UpgradeControl } from '../../server/upgrade/control.ts';
import { offeredFeatures } from '../../server/upgrade/rollback.ts';
import { serveBroker } from './broker-service.ts';

const QUORUM = '    quorum: { approvals: 2, of: security, within: 1h }\n';
const WITHOUT_VOTES = offeredFeatures().filter((name) => name !== 'votes on weakening');
/** The previous program does not exist, so a permitted rollback fails at the next check. */
const PERMITTED = 'the previous build cannot be run';
const REFUSED = 'lets one operator remove a quorum';

/** Returns a call of RollBackBroker at a broker with this policy, whose previous build has these features. */
function rollBackOf(text: string | undefined, features: string[], stateDirectory: string) {
  const control = new UpgradeControl({ installed: 'new', program: 'new', log: () => undefined });
  control.markAsNewBroker({ id: '1', program: 'new', previous: 'absent', features }, '');
  control.storedData = {
    activePolicy: async () => text && loadPolicy(Buffer.from(text), { file: 'policy' }),
  };
  const handlers = new Map();
  const methods = {
    serve: (_service, method, handler) => handlers.set(method, handler),
    change: (_permission, _detail, change) => change(() => undefined),
  };
  serveBroker(methods, control, async () => ({ stateDirectory }));
  return (override = '') => handlers.get('RollBackBroker')({ reason: 'slower', override }).catch(String);
}

it.each([
  ['a quorum', policy('sign', '') + QUORUM, WITHOUT_VOTES, REFUSED],
  ['an unreadable policy', undefined, WITHOUT_VOTES, REFUSED],
  ['a quorum that the previous build guards too', policy('sign', '') + QUORUM, offeredFeatures(), PERMITTED],
  ['governance', policy('sign') + QUORUM, WITHOUT_VOTES, PERMITTED],
  ['no quorum', policy('sign', ''), WITHOUT_VOTES, PERMITTED],
])('decides whether a rollback with %s needs access to the host', async (_name, text, features, outcome) => {
  await using state = await mkdtempDisposable(join(tmpdir(), 'rollback-'));
  const rollBack = rollBackOf(text, features, state.path);
  expect(await rollBack()).toContain(outcome);
  expect(await withOverrideProof(state.path, { before: 'new', after: 'absent' }, rollBack)).toContain(
    PERMITTED,
  );
});
