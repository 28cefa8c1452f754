/** Decides whether the token objects that claim a version number can become that version, and with which settings. */

import type { ObjectAttributes } from '../../../hsm-adapters/adapter.ts';
import { ALGORITHMS, type Algorithm, needsKeyPerToken, specFor } from '../../../hsm-adapters/algorithms.ts';
import { isLogKeyName } from '../../../policy/names/key-name.ts';
import { lastmile } from '../../base/command-hint.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { Failure } from '../../common/errors/failure.ts';
import { refuseOwned } from '../existing-object.ts';
import { attributeProblem, specText } from '../expected-attributes.ts';
import type { KeyAdministration } from '../key-administration.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import {
  checkRenewalCaAlgorithm,
  type NewKeyRequest,
  settingsFrom,
  specSatisfies,
} from '../new-key-request.ts';
import type { ObjectOnToken } from '../replication.ts';
import type { TokenKeys } from '../token-keys.ts';
import { tokensFor } from '../tokens-for-key.ts';
import type { UnknownObject } from './unknown-versions.ts';

export interface Adoption {
  readonly request: NewKeyRequest & { readonly number: number };
  readonly replicas: readonly ObjectOnToken[];
}

interface AdoptionParts {
  readonly catalog: KeyCatalog;
  readonly keys: TokenKeys;
  readonly administration: Pick<KeyAdministration, 'readObject'>;
}

/**
 * Runs the checks of an import on the objects of one version, short of the self-test. Only reads the tokens.
 * `algorithms` applies if no version of the key fits the objects. @throws Failure
 */
export async function planAdoption(
  { catalog, keys, administration }: AdoptionParts,
  objects: readonly UnknownObject[],
  algorithms: readonly string[],
): Promise<Adoption> {
  const [claim] = objects;
  if (claim === undefined) throw new Error('a version needs an object');
  const { key, version, ckaId, kind } = claim;
  if (isLogKeyName(key, catalog.logKey)) {
    throw new Failure(
      'REQUEST_INVALID',
      `this audit log was never handed over to that version, so it cannot be adopted: run ${lastmile`keys unknown ${key} --dismiss --reason '…'`}`,
    );
  }
  if (catalog.find(key, version) !== undefined) {
    throw new Failure(
      'CONFLICT',
      `another key has taken the number of ${key}#${version}: keep the object, and see docs/runbooks/snapshot-reverted.md`,
      { because: 'key-state' },
    );
  }
  // The broker gives all replicas of a version one CKA_ID.
  if (objects.some((object) => object.ckaId !== ckaId)) {
    throw new Failure(
      'CONFLICT',
      `objects with different CKA_IDs claim this number: choose one with ${lastmile`keys unknown ${key} --adopt --cka-id HEX --reason '…'`}`,
      { because: 'object-unsuitable' },
    );
  }
  const names = objects.map(({ token }) => token.name);
  const replicas: ObjectOnToken[] = [];
  for (const token of tokensFor(key, keys, names))
    replicas.push({ token, attributes: await administration.readObject(token, { ckaId, kind }) });
  const [first] = replicas as [ObjectOnToken];
  const settings = settingsFor(key, catalog.versions(key), first.attributes, algorithms);
  checkRenewalCaAlgorithm(key, settings.algorithms.join());
  for (const replica of replicas) {
    const { token, attributes } = replica;
    refuseOwned(catalog, token, attributes);
    const problem = attributeProblem({ ...settings, provenance: 'adopted' }, attributes);
    if (problem !== undefined) {
      throw new Failure('KEY_UNUSABLE', `${token.name}: ${problem}`, { because: 'object-unsuitable' });
    }
    requireSamePublicKey(key, first, replica);
  }
  return { request: { ...settings, name: key, number: version }, replicas };
}

/** Secret keys pass here. Their self-test compares them, because all replicas get the same reference value. */
function requireSamePublicKey(key: string, one: ObjectOnToken, other: ObjectOnToken): void {
  if (needsKeyPerToken(one.attributes.spec)) return;
  if (sameBytes(one.attributes.publicKey, other.attributes.publicKey)) return;
  throw new Failure(
    'KEY_UNUSABLE',
    `tokens ${one.token.name} and ${other.token.name} hold different keys: choose one with ${lastmile`keys unknown ${key} --adopt --token TOKEN --reason '…'`}`,
    { because: 'object-unsuitable' },
  );
}

function settingsFor(
  key: string,
  versions: readonly KeyVersion[],
  { spec }: ObjectAttributes,
  given: readonly string[],
): Omit<NewKeyRequest, 'name'> {
  const bits = spec.type === 'rsa' ? spec.modulusBits : 2048;
  const fits = (algorithm: Algorithm): boolean => specSatisfies(spec, specFor(algorithm, bits));
  const sibling = versions.findLast(({ algorithms }) => algorithms.every(fits));
  const possible = ALGORITHMS.filter(fits);
  if (sibling === undefined && given.length === 0 && possible.length !== 1) {
    throw new Failure(
      'REQUEST_INVALID',
      `the object is ${specText(spec)}, unlike any known version of the key: name its algorithm with ${lastmile`keys unknown ${key} --adopt --algorithm ALGORITHM --reason '…'`}`,
    );
  }
  const algorithms = sibling?.algorithms ?? (given.length > 0 ? given : possible);
  const settings = settingsFrom({ purpose: versions[0]?.purpose ?? '', algorithms, verify: '' }, bits);
  if (!settings.algorithms.every(fits))
    throw new Failure(
      'REQUEST_INVALID',
      `the object is ${specText(spec)}: ${settings.algorithms.join(', ')} does not fit it`,
    );
  return { ...settings, spec };
}
