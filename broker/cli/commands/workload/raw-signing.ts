/** Applies what the broker knows about a key's raw signing, which a policy cannot show. */

import type { PolicyDiff } from '../../../../policy/diff/diff.ts';
import { foundChanges } from '../../../../policy/diff/diff-access.ts';
import type { LoadedPolicy } from '../../../../policy/load/load.ts';
import { FACTS_TYPE, type Operation } from '../../../../policy/operations.ts';
import { matchesPattern } from '../../../../policy/rule/pattern.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { isDenial } from '../../../evidence/shared/denied-request.ts';
import { currentVersion } from '../../../keys/current-version.ts';
import type { KeyVersion__Output } from '../../../proto/gen/lastmile/v1/KeyVersion.ts';

/** Returns the version that decides a key's settings: the current one, or else the newest. */
export function decidingVersion(versions: readonly KeyVersion__Output[]): KeyVersion__Output | undefined {
  return currentVersion(versions) ?? versions.at(-1);
}

/** Returns the keys whose raw signing does not depend on typed rules. Empty if `diff` opens none, or the role cannot list keys. */
export async function settledKeys(client: ControlClient, diff: PolicyDiff): Promise<string[]> {
  if (!foundChanges(diff).some(({ opensRawSigning }) => opensRawSigning)) return [];
  const listed = await client.admin('ListKeyVersions', {}).catch((error: unknown) => {
    if (!isDenial(error)) throw error;
  });
  const byKey = Map.groupBy(listed?.keys ?? [], ({ key }) => key);
  const versions = [...byKey.values()].flatMap((ofKey) => decidingVersion(ofKey) ?? []);
  return versions.filter(({ rawSigning, typedOnly }) => rawSigning || typedOnly).map(({ key }) => key);
}

/**
 * Refuses a grant of `sign` that cannot work, and a typed grant that turns `sign` off for every workload.
 * @param version undefined if the key does not exist yet
 */
export function refuseMixedSigning(
  key: string,
  version: KeyVersion__Output | undefined,
  added: readonly string[],
  { loaded, diff }: { readonly loaded: LoadedPolicy; readonly diff: PolicyDiff | undefined },
): void {
  if (version?.rawSigning) return;
  const advice = 'use separate keys, or a key that was created with --raw-signing';
  if (version?.typedOnly) {
    if (!added.includes('sign')) return;
    const problem = `${key} has made a typed signature, so it never signs raw bytes: they could forge one`;
    throw new CliError(EXIT.failed, problem, { advice });
  }
  const allowed = loaded.rules
    .filter(
      ({ effect, keys }) => effect === 'allow' && keys.some((one) => matchesPattern(one, key.split('/'))),
    )
    .flatMap(({ operations }) => operations);
  const isMixed = added.includes('sign')
    ? allowed.some(isTyped)
    : version && added.some(isTyped) && allowed.includes('sign') && mayTurnSignOff(diff);
  if (!isMixed) return;
  const problem = `the policy would allow both sign and typed signing with ${key}, which turns sign off`;
  throw new CliError(EXIT.failed, problem, { advice });
}

function isTyped(operation: string): boolean {
  return FACTS_TYPE[operation as Operation] !== undefined;
}

/** False if raw signing with the key is already off, through another typed rule or a deny rule. */
function mayTurnSignOff(diff: PolicyDiff | undefined): boolean {
  if (diff === undefined || diff.isCut) return true;
  return diff.access.some(({ change, isTypedKey }) => change === 'loses' && isTypedKey);
}
