/** Warns about keys that depend on one token although the broker could replicate them, as after adding a second HSM. */

import { isLogKeyName } from '../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import { preparedVersion } from '../../keys/tokens/readmission.ts';
import { spareTokens } from '../../keys/tokens-for-key.ts';
import { listed } from './listed.ts';
import { stepsForFirst } from './version-steps.ts';

type Tokens = Pick<TokenKeys, 'tokens' | 'regions' | 'tokenOf'>;

interface SingleKey {
  readonly name: string;
  /** The token that has it, then those that could. */
  readonly tokens: readonly string[];
  /** True if the policy has `rotation.spread`. */
  readonly isSpreadSet: boolean;
  /** True if its next version exists on several tokens. */
  readonly isPrepared: boolean;
  readonly isRotating: boolean;
}

const SPREAD = 'policy:keys[].rotation.spread';
const KEEP_ONE: Step = { setting: SPREAD, note: 'set it to false', when: 'one token is intended' };

/** Considers only default versions, since no rotation helps earlier ones. `spreadOf` returns `rotation.spread`. */
export function singleTokenAlarms(
  catalog: KeyCatalog,
  keys: Tokens,
  spreadOf: (key: string) => boolean | undefined,
  rotating: ReadonlySet<string>,
): Alarm[] {
  if (keys.tokens.length < 2) return [];
  const found: SingleKey[] = [];
  // No `keys rotate` could end the alarm for the log key or a pool key.
  const names = catalog.names().filter((name) => !isLogKeyName(name, catalog.logKey) && !isPoolKeyName(name));
  for (const name of names) {
    const version = catalog.find(name, 0);
    if (version === undefined) continue;
    const tokens = possibleTokens(version, keys);
    if (tokens.length < 2) continue;
    const spread = spreadOf(name);
    if (spread === false) continue;
    const isPrepared = (preparedVersion(catalog, name)?.objects.length ?? 0) > 1;
    found.push({
      name,
      tokens,
      isSpreadSet: spread === true,
      isPrepared,
      isRotating: rotating.has(name),
    });
  }
  return alarmsOf(found);
}

function alarmsOf(found: readonly SingleKey[]): Alarm[] {
  const groups = Map.groupBy(found, ({ isPrepared, isRotating }) => isPrepared && isRotating);
  return [...groups].map(([isSpreading, group]) => {
    const about = group.map(({ name }) => name);
    const facts = { about, summary: `keys on a single token: ${listed(about)}` };
    if (!isSpreading) {
      return alarm('key-on-single-token', {
        ...facts,
        remedy: [KEEP_ONE, ...stepsForFirst(group, spreadSteps)],
      });
    }
    const note = 'let their rotations activate the next versions, which are on several tokens';
    return alarm('key-spreading', {
      ...facts,
      remedy: [{ page: 'docs/guides/rotate-keys.md#planned-rotation', note }],
    });
  });
}

function spreadSteps({ name, tokens, isSpreadSet, isPrepared, isRotating }: SingleKey): Step[] {
  const rotate = lastmileLine`keys rotate ${name} --reason '…'`;
  if (isPrepared) return [{ command: rotate }];
  const conditions = isRotating ? ['its current rotation has ended'] : [];
  // Replication gives up the guarantee that the key never left its token, so the policy or a person must choose it.
  if (!isSpreadSet) {
    conditions.push('the key may be replicated, which rotation.spread allows for every rotation');
  }
  const condition = conditions.length === 0 ? {} : { when: conditions.join(', and ') };
  if (isSpreadSet) return [{ command: rotate, ...condition }];
  return [
    { command: lastmileLine`keys prepare ${name} --token ${tokens} --reason '…'`, ...condition },
    { command: rotate, when: 'you have prepared that version' },
  ];
}

/** Names the only token of a version, then the others that could hold its key. Empty if it has several. */
function possibleTokens(version: KeyVersion, keys: Tokens): string[] {
  const [only, second] = version.objects;
  if (only === undefined || second !== undefined) return [];
  const holder = keys.tokenOf(only.tokenSerial);
  if (holder === undefined) return [];
  return [holder, ...spareTokens(version, [holder], keys)].map(({ name }) => name);
}
