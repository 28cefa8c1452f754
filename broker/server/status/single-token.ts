/** Warns about keys that depend on one token although another could hold them, as after adding a second HSM. */

import { needsKeyPerToken } from '../../../hsm-adapters/algorithms.ts';
import { isLogKeyName } from '../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { lastmile } from '../../common/command-hint.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import { spareTokens } from '../../keys/tokens-for-key.ts';
import { listed } from './token-warnings.ts';

type Tokens = Pick<TokenKeys, 'tokens' | 'regions' | 'tokenOf'>;

/** Considers only default versions, since no rotation helps earlier ones. `spreadOf` returns `rotation.spread`. */
export function singleTokenWarnings(
  catalog: Pick<KeyCatalog, 'names' | 'find' | 'logKey'>,
  keys: Tokens,
  spreadOf: (key: string) => boolean | undefined,
): readonly string[] {
  if (keys.tokens.length < 2) return [];
  const replicable: string[] = [];
  const perToken: string[] = [];
  // No `keys rotate` could end the warning for the log key or a pool key.
  const names = catalog.names().filter((name) => !isLogKeyName(name, catalog.logKey) && !isPoolKeyName(name));
  for (const name of names) {
    const version = catalog.find(name, 0);
    if (version === undefined) continue;
    if (!couldHaveSecondToken(version, keys)) continue;
    if (spreadOf(name) === false) continue;
    if (needsKeyPerToken(version.spec)) perToken.push(name);
    else replicable.push(name);
  }
  const found: string[] = [];
  if (replicable.length > 0)
    found.push(
      `keys on a single token: ${listed(replicable)}; with rotation.spread set to true in the policy, ${lastmile`keys rotate KEY --reason '…'`} replicates the next version; set it to false if one token is intended`,
    );
  if (perToken.length > 0)
    found.push(
      `keys on a single token, which get another public key with each further token: ${listed(perToken)}; ${lastmile`keys prepare KEY --token ONE --token OTHER --reason '…'`} creates the next version on both; set rotation.spread to false in the policy if one token is intended`,
    );
  return found;
}

function couldHaveSecondToken(version: KeyVersion, keys: Tokens): boolean {
  const [only, second] = version.objects;
  if (only === undefined || second !== undefined) return false;
  const holder = keys.tokenOf(only.tokenSerial);
  if (holder === undefined) return false;
  return spareTokens(version, [holder], keys).length > 0;
}
