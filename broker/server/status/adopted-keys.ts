/** Raises an alarm for keys that an adoption left without an active version. */

import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { unsuspendedState } from '../../keys/key-state.ts';
import { abbreviateNames } from '../../keys/rotation/algorithm-switch.ts';
import type { Rotations } from '../../keys/rotation/key-rotation.ts';
import { isRetired } from '../../state/tables/key-rows.ts';

const MAX_ADVISED = 5;

export function adoptedKeyAlarms(
  catalog: Pick<KeyCatalog, 'names' | 'versions'>,
  rotations: Pick<Rotations, 'of'>,
): Alarm[] {
  const keys = [...catalog.names()].filter(
    (key) => !isPoolKeyName(key) && lacksSuccessor(catalog.versions(key)),
  );
  if (keys.length === 0) return [];
  const steps = keys.slice(0, MAX_ADVISED).flatMap((key) => {
    const rotate = { command: lastmileLine`keys rotate ${key} --reason '…'` };
    const rotation = rotations.of(key);
    if (rotation === undefined) return [rotate];
    // It is creating the version, and has its own alarm if that is blocked.
    if (rotation.step === 'prepare' && !rotation.isPaused) {
      return [{ command: lastmileLine`keys rotation show ${key}` }];
    }
    // A restore may have brought back a paused rotation, which would refuse a new one.
    return [{ command: lastmileLine`keys rotation roll-back ${key} --reason '…'` }, rotate];
  });
  if (keys.length > MAX_ADVISED) steps.push({ command: lastmileLine`keys list` });
  return [
    alarm('key-inactive-after-adoption', {
      about: keys,
      summary: `keys have no active version, because an adopted version only decrypts and verifies: ${abbreviateNames(keys)}`,
      remedy: [
        { page: 'docs/guides/retire-keys.md#stop-using-an-adopted-key', when: 'the key is no longer wanted' },
        ...steps,
      ],
    }),
  ];
}

/** An operator who suspends, retires or destroys a version has decided about the key. */
function lacksSuccessor(versions: readonly KeyVersion[]): boolean {
  const newest = versions.findLast(({ state }) => state !== 'pre-activation');
  if (newest?.provenance !== 'adopted') return false;
  if (newest.state !== 'deactivated' || isRetired(newest)) return false;
  return !versions.some((one) => unsuspendedState(one) === 'active');
}
