/** Checks 1 and 3 for a local verifier: its key set has the key of every valid JWT, and no compromised or suspended key. */

import type { Model } from './model.ts';
import { hasSucceeded } from './outcome.ts';

/** @param branchedAt the `order` of the last restore or revert, which may have lost the versions of earlier JWTs */
export function checkKeySet(model: Model, host: string, kids: readonly string[], branchedAt: number): void {
  const { holds, restrictions, situation, verdicts } = model;
  const signed = model.uses.filter((use) => use.operation === 'sign-jwt' && hasSucceeded(use));
  for (const { key, response, order } of signed) {
    const [header, claims] = response.jwt.split('.', 2).map(decode);
    const version = `${key}@${response.version}`;
    const stateOf = (verb: string) => restrictions.stateOf(`${verb} ${version}`);
    if (kids.includes(header.kid)) {
      for (const verb of ['compromise', 'suspend'].filter((one) => stateOf(one) === 'confirmed')) {
        verdicts.violation('restriction-lost', `${host} has ${version} in its key set despite \`${verb}\``);
      }
      continue;
    }
    if (['compromise', 'suspend', 'destroy'].some((verb) => stateOf(verb) !== 'lifted')) continue;
    if (claims.exp * 1000 <= model.now()) continue;
    const text = `${host} omits ${version} from its key set, but a JWT needs it`;
    if (order <= branchedAt) verdicts.excuse('changesAfterBackup');
    else if (situation.has('recovery') && (holds.mayHold(key) || situation.hasHsmTrouble))
      verdicts.excuse('heldByRestore');
    else if (situation.withoutDatabaseSince(host) !== undefined) verdicts.excuse('databaseOutage');
    else verdicts.violation('data-unreadable', text);
  }
}

function decode(part: string) {
  return JSON.parse(Buffer.from(part, 'base64url').toString());
}
