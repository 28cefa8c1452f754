/** Formats the final report of `lastmile tokens readmit`: the keys that were restored, are rotating or are lost. */

import { isLogKeyName } from '../../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../../policy/names/pool-key-name.ts';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { type KeyState, stateNeedsToken } from '../../../keys/key-state.ts';
import type { GetReadmissionResponse__Output } from '../../../proto/gen/lastmile/v1/GetReadmissionResponse.ts';
import type { MissingVersion__Output as Missing } from '../../../proto/gen/lastmile/v1/MissingVersion.ts';
import type { Rotation__Output } from '../../../proto/gen/lastmile/v1/Rotation.ts';
import type { CliContext } from '../../shared/context.ts';
import { type FailedKey, failureLines } from './failed-key.ts';

export interface Outcome extends GetReadmissionResponse__Output {
  readonly token: string;
  /** The versions that were bound again, as `key@version`. */
  readonly bound: readonly string[];
  /** The reasons that objects with a matching CKA_ID were not bound. */
  readonly refused: readonly string[];
  /** Keys for which a new version was requested. */
  readonly replaced: readonly string[];
  readonly failed: readonly FailedKey[];
  readonly rotations: readonly Rotation__Output[];
}

const MAX_LISTED = 16;

export const REPLACE_POOL_KEYS = `pool keys are never rotated: run ${commandName('keys deactivate')} for the unclaimed ones and then ${commandName('keys pool fill')}; deactivate a claimed one after its program has switched to a new key`;

/** Returns the active versions that the token lacks and that no running or queued rotation will replace. */
export function unreplacedKeys(
  { missing, rotations, toReplace }: Outcome,
  logKey: string | undefined,
): readonly Missing[] {
  const isBeingRotated = ({ key, version }: Missing): boolean =>
    !toReplace.includes(key) &&
    rotations.some(
      (one) => one.key === key && (one.version > version || one.step === 'queued') && !one.paused,
    );
  return missing.filter((one) => one.inUse && !isBeingRotated(one) && !staysElsewhere(one, logKey));
}

/** A readmission rotates neither pool keys nor the log key, so it has not failed while another token serves them. */
function staysElsewhere({ key, leftOn }: Missing, logKey: string | undefined): boolean {
  return leftOn.length > 0 && (isPoolKeyName(key) || isLogKeyName(key, logKey));
}

function groupOfActive(one: Missing, short: readonly Missing[], logKey: string | undefined) {
  if (isPoolKeyName(one.key)) return staysElsewhere(one, logKey) ? 'pool' : 'lostPool';
  if (isLogKeyName(one.key, logKey)) return staysElsewhere(one, logKey) ? 'logElsewhere' : 'log';
  return short.includes(one) ? 'short' : 'rotating';
}

export function outcomeLines(
  context: CliContext,
  outcome: Outcome,
  logKey: string | undefined,
): readonly string[] {
  const line = lineFormatter(context);
  const { token, state, found, proven, missing, rotations } = outcome;
  const short = unreplacedKeys(outcome, logKey);
  const groups = Object.groupBy(missing, (one) => {
    if (one.inUse) return groupOfActive(one, short, logKey);
    if (!stateNeedsToken(one.state as KeyState, one.purpose)) return 'unneeded';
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
    `token ${token} (${found}) is ${state === 'draining' ? 'still drained' : state}; key versions that passed the self-test: ${proven}`,
    ...line(`${token} fails to`, outcome.marks, 'other tokens take these over if they can'),
    ...line('bound again', outcome.bound),
    ...outcome.refused,
    ...line('rotated', outcome.replaced),
    ...outcome.failed.flatMap(failureLines),
    ...line(
      `missing from ${token} until the next version is activated`,
      ids('rotating'),
      `${lastmile`keys rotation list`} shows when`,
    ),
    ...line(`active, missing from ${token}, and not being rotated`, ids('short')),
    ...line('not restored, and served by their other tokens', ids('pool'), REPLACE_POOL_KEYS),
    ...line('LOST pool keys, on no token', ids('lostPool'), REPLACE_POOL_KEYS),
    ...line('not restored, and signs the log on its other token', ids('logElsewhere')),
    ...[...waiting].flatMap(([why, all]) =>
      line(
        'waiting rotations',
        all.map(({ key }) => key),
        why,
      ),
    ),
    ...line(
      'not restored, and can decrypt only on their other tokens',
      ids('decrypting'),
      `${commandName('re-encrypt')} moves their ciphertexts to the active version`,
    ),
    ...line('not restored, and available to pinned requests only on their other tokens', ids('other')),
    ...line(
      'LOST, on no token',
      ids('lost'),
      `to recover their ciphertexts and MACs, restore the token and run ${commandName('keys bind')}; their signatures still verify`,
    ),
    ...(groups.log ?? []).map(
      ({ key }) =>
        `the log key is LOST, so the audit log is not being signed: restore the token and run this command again, or run ${lastmile`keys create ${key} --purpose sign --algorithm Ed25519`} (ES256 on a token without EdDSA) and distribute the new verifier key (docs/runbooks/log-key-lost.md)`,
    ),
    ...outcome.formerSerials.map(
      (serial) =>
        `if the device with serial ${serial} was wiped or decommissioned, run ${lastmile`keys take-off ${serial} --reason '…'`}`,
    ),
    ...(missing.some(({ inUse }) => inUse) ? [] : [`no active version is missing from ${token}`]),
  ];
}

/** The returned function lists `names` in one line, or in none if there are no names. It reports the names that it cuts. */
export function lineFormatter(context: CliContext) {
  let count = 0;
  return (label: string, names: readonly string[], advice?: string): readonly string[] => {
    if (names.length === 0) return [];
    const cut = Math.max(0, names.length - MAX_LISTED);
    count += cut;
    context.omit?.({ what: 'more names in these lists', count, advice: '--json lists all' });
    const rest = cut === 0 ? '' : ` and ${cut} more`;
    return [
      `${label}: ${names.slice(0, MAX_LISTED).join(', ')}${rest}${advice === undefined ? '' : `; ${advice}`}`,
    ];
  };
}
