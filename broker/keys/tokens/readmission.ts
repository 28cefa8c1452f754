/**
 * Returns a token to service after maintenance or replacement. The remaining work is derived from the catalog, the
 * self-tests and the rotations, so every step can be repeated, even after a crash.
 */

import { isServing, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { deviceText } from '../../../hsm-adapters/firmware.ts';
import { isLogKeyName } from '../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { isSupersedable } from '../../state/tables/rotation-rows.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { isDestroyedOrDestroying } from '../key-state.ts';
import { newestOwn } from '../new-key-request.ts';
import { isLost, tokensMissingVersion, tokensOfVersion } from '../replicas.ts';
import type { Rotation } from '../rotation/rotation-state.ts';
import type { TokenKeys } from '../token-keys.ts';
import { describeMark, type TokenMarks } from './token-marks.ts';

interface Sources {
  readonly catalog: KeyCatalog;
  readonly keys: TokenKeys;
}

/** Self-tests every key again. Reconnects to the device only if no request depends on its worker. */
export async function recheckToken(keys: TokenKeys, token: TokenAdapter): Promise<void> {
  if (isServing(token)) {
    await keys.selfTestAll(token);
    // With no verified key, reconnect: the module may still show the device as it was before reinitialisation.
    if (keys.report(token).proven.length > 0) return;
  }
  await token.reconnect();
}

/**
 * Returns the action that gives a key a version on all of its tokens again:
 *
 * - `begin`: start a rotation.
 * - `redo`: recreate the rotation's next version, which has lost a replica too.
 * - `hurry`: stop the rotation's wait, because no token has the active version.
 * - `wait`: let the current rotation continue.
 * - `none`: the key is fully replicated, produces no new output, or is never rotated.
 */
export function remedyFor(
  { catalog, keys }: Sources,
  key: string,
  rotation: Rotation | undefined,
): 'begin' | 'redo' | 'hurry' | 'wait' | 'none' {
  if (isLogKeyName(key, catalog.logKey)) return 'none';
  if (isPoolKeyName(key)) return 'none';
  const lacksReplica = (version: KeyVersion | undefined): boolean =>
    version !== undefined && tokensMissingVersion(version, keys).length > 0;
  const inUse = catalog.find(key, 0);
  // A new rotation may supersede one that is only waiting to deactivate the previous version.
  if (rotation === undefined || isSupersedable(rotation)) {
    return lacksReplica(inUse) && inUse?.decryptOnly === false ? 'begin' : 'none';
  }
  // Until its first step is stored, a rotation will adopt any prepared version.
  const next = rotation.version === 0 ? preparedVersion(catalog, key) : catalog.find(key, rotation.version);
  // An operator who suspended the next version does not want another one activated.
  if (next?.state === 'suspended') return 'wait';
  if (lacksReplica(next)) return 'redo';
  const isDown = inUse !== undefined && isLost(inUse, keys);
  return isDown && (rotation.version === 0 || rotation.waitMs !== undefined) ? 'hurry' : 'wait';
}

export function preparedVersion(catalog: KeyCatalog, key: string): KeyVersion | undefined {
  const newest = newestOwn(catalog.versions(key));
  return newest?.state === 'pre-activation' ? newest : undefined;
}

/** Builds the GetReadmissionResponse of admin.proto. */
export function describeReadmission(
  sources: Sources & { readonly marks: TokenMarks },
  token: TokenAdapter,
  rotations: readonly Rotation[],
) {
  const { catalog, keys, marks } = sources;
  const rotationOf = new Map(rotations.map((rotation) => [rotation.key, rotation]));
  const versions = catalog
    .all()
    .filter(
      (version) => !isDestroyedOrDestroying(version.state) && tokensOfVersion(version, keys).includes(token),
    );
  const proven = new Set(keys.report(token).proven);
  const known = token.devices.find(({ serial }) => serial === token.knownSerial);
  const serials = new Set(versions.flatMap(({ objects }) => objects.map(({ tokenSerial }) => tokenSerial)));
  return {
    state: token.state,
    advice: token.advice ?? '',
    known: known === undefined ? '' : deviceText(known),
    found: token.info === undefined ? '' : deviceText(token.info),
    needsAcceptance: token.unrecognisedSerial !== undefined,
    proving: keys.isProving(token) || marks.isReadmitting(token),
    marks: marks.of(token).map(describeMark),
    proven: proven.size,
    missing: versions
      .filter(({ id }) => !proven.has(id))
      .map((version) => ({
        key: version.name,
        version: version.version,
        state: version.state,
        purpose: version.purpose,
        inUse: catalog.find(version.name, 0) === version,
        leftOn: tokensOfVersion(version, keys)
          .filter((other) => other !== token && !tokensMissingVersion(version, keys).includes(other))
          .map(({ name }) => name),
      })),
    toReplace: [...new Set(versions.map(({ name }) => name))].filter((key) => {
      const rotation = rotationOf.get(key);
      const remedy = remedyFor(sources, key, rotation);
      return remedy === 'wait' ? rotation?.step === 'prepare' : remedy !== 'none';
    }),
    formerSerials: token.devices
      .map(({ serial }) => serial)
      .filter((serial) => serials.has(serial) && keys.tokenOf(serial) === undefined),
  };
}
