/** After a repair, the operator looks up what became of each command whose outcome was in doubt. */

import type { Host } from '../deployment/host.ts';
import { restrictionsOf } from '../model/commands.ts';
import type { World } from '../world.ts';
import { activePolicy } from './access.ts';
import { ROTATED_KEYS } from './keys.ts';

/** The restrictions that each state of a version shows. */
const VERBS = {
  suspended: ['suspend'],
  deactivated: ['deactivate'],
  'compromised-decrypts': ['steal', 'deactivate'],
  compromised: ['compromise', 'steal', 'deactivate'],
};

/** A restriction that stayed in doubt would explain any refusal, and forbid nothing. */
export async function settleDoubts(world: World, host: Host): Promise<void> {
  const { model, deployment } = world;
  const settle = (name: string, applies: boolean) => model.restrictions.settle(name, applies, ++model.order);
  const { response } = await deployment.network.call(host, 'operator', 'Admin.ListFreezes', {});
  const frozen = response.freezes.map(({ kind, subject }) => `${kind} ${subject}`);
  for (const subject of model.restrictions.subjects('freeze'))
    settle(`freeze ${subject}`, frozen.includes(subject));

  for (const key of ROTATED_KEYS) {
    for (const { name, version, state, minDecryptVersion } of await world.versions(host, key)) {
      if (state.startsWith('destroy')) continue;
      const shown = [...(VERBS[state] ?? []), ...(version < minDecryptVersion ? ['below-minimum'] : [])];
      for (const verb of ['suspend', 'deactivate', 'steal', 'compromise', 'destroy', 'below-minimum']) {
        settle(`${verb} ${name}`, shown.includes(verb));
      }
    }
  }

  const { policyHash } = await activePolicy(world, host);
  for (const [name, applies] of restrictionsOf(model, policyHash)) settle(name, applies);
}
