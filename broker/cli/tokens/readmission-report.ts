/** Formats the final report of `lastmile tokens readmit`: the keys that were restored, are rotating or are lost. */

import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { commandName, lastmile } from '../../common/command-hint.ts';
import type { GetReadmissionResponse__Output } from '../../proto/gen/lastmile/v1/GetReadmissionResponse.ts';
import type { MissingVersion__Output as Missing } from '../../proto/gen/lastmile/v1/MissingVersion.ts';
import type { Rotation__Output } from '../../proto/gen/lastmile/v1/Rotation.ts';

export interface Outcome extends GetReadmissionResponse__Output {
  readonly token: string;
  /** The versions that were bound again, as `key@version`. */
  readonly bound: readonly string[];
  /** The reasons that objects with a matching CKA_ID were not bound. */
  readonly refused: readonly string[];
  /** Keys for which a new version was requested. */
  readonly replaced: readonly string[];
  readonly failed: readonly { readonly key: string; readonly why: string }[];
  /** All rotations in progress. */
  readonly rotations: readonly Rotation__Output[];
}

const NAMED = 16;

/** Returns the active versions that the token lacks and that no running or queued rotation will replace. */
export function shortKeys({ missing, rotations, toReplace }: Outcome): readonly Missing[] {
  const isOnItsWay = ({ key, version }: Missing): boolean =>
    !toReplace.includes(key) &&
    rotations.some(
      (one) => one.key === key && (one.version > version || one.step === 'queued') && !one.paused,
    );
  return missing.filter((one) => one.inUse && !isOnItsWay(one));
}

export function outcomeLines(outcome: Outcome): readonly string[] {
  const { token, state, found, proven, missing, rotations } = outcome;
  const short = shortKeys(outcome);
  const groups = Object.groupBy(missing, (one) => {
    if (isReservedKeyName(one.key) && one.inUse && one.leftOn.length === 0) return 'log';
    if (one.inUse) return short.includes(one) ? 'short' : 'rotating';
    if (!isStillNeeded(one)) return 'unneeded';
    return one.leftOn.length === 0 ? 'lost' : one.purpose === 'encrypt' ? 'decrypting' : 'other';
  });
  const ids = (group: keyof typeof groups): string[] =>
    (groups[group] ?? []).map(({ key, version }) => `${key}@${version}`);
  const waiting = Map.groupBy(
    rotations.filter(({ key }) => missing.some((one) => one.inUse && one.key === key)),
    ({ paused, problem }) => (paused ? 'it is paused' : problem),
  );
  waiting.delete('');
  return [
    `token ${token} (${found}) is ${state === 'draining' ? 'still drained' : state}; key versions proven on it: ${proven}`,
    ...line('bound again', outcome.bound),
    ...outcome.refused,
    ...line('rotated', outcome.replaced),
    ...outcome.failed.map(({ key, why }) => `${key}: ${why}`),
    ...line(
      `in use without ${token} until the next version takes over`,
      ids('rotating'),
      `${lastmile`keys rotation list`} says when`,
    ),
    ...line(`in use without ${token}, and not replaced`, ids('short')),
    ...[...waiting].flatMap(([why, all]) =>
      line(
        'rotations that wait',
        all.map(({ key }) => key),
        why,
      ),
    ),
    ...line(
      'not brought back, and decrypting on their other tokens alone',
      ids('decrypting'),
      `${commandName('re-encrypt')} moves their ciphertexts to the version in use`,
    ),
    ...line('not brought back, and on their other tokens alone for whoever names them', ids('other')),
    ...line(
      'LOST, on no token',
      ids('lost'),
      `their ciphertexts and MACs need a restore of the token and ${commandName('keys bind')}; their signatures still verify`,
    ),
    ...(groups.log ?? []).map(
      ({ key }) =>
        `the key of the log is LOST, and the log is not signed: restore the token and run this again, or ${lastmile`keys create ${key} --purpose sign --algorithm Ed25519`} and give the new verifier key to whoever verifies the log (deploy/runbooks/log-key-lost.md)`,
    ),
    ...outcome.formerSerials.map(
      (serial) =>
        `if the device with serial ${serial} is wiped or gone for good: ${lastmile`keys take-off ${serial} --reason '…'`}`,
    ),
    ...(missing.some(({ inUse }) => inUse) ? [] : [`no version in use lacks its replica on ${token}`]),
  ];
}

/**
 * True if the version still needs a token. A deactivated signing key does not, because it verifies with its public key.
 */
function isStillNeeded({ state, purpose }: Missing): boolean {
  return state === 'deactivated'
    ? purpose !== 'sign'
    : state !== 'compromised' && state !== 'destroy-scheduled';
}

/** Returns one labelled line, or no line if `names` is empty. */
function line(what: string, names: readonly string[], advice?: string): readonly string[] {
  if (names.length === 0) return [];
  const rest = names.length > NAMED ? ` and ${names.length - NAMED} more (--json has all)` : '';
  return [`${what}: ${names.slice(0, NAMED).join(', ')}${rest}${advice === undefined ? '' : `; ${advice}`}`];
}
