/** Decides which unmanaged keys `inventory --adopt` imports, and under which names. */

import { type Algorithm, purposeOf } from '../../../../hsm-adapters/algorithms.ts';
import { MAX_KEY_NAME_LENGTH } from '../../../../policy/names/key-name.ts';
import { commandName } from '../../../base/command-hint.ts';
import type { InventoryObject } from './token-inventory.ts';

type Source = Pick<InventoryObject, 'token' | 'ckaId' | 'label'>;

export interface AdoptionPlan {
  readonly adopt: (Source & { readonly key: string; readonly purpose: string; readonly algorithm: string })[];
  readonly skipped: (Source & { readonly why: string })[];
}

const ID_SUFFIX_LENGTH = 16;
/** Leaves room for a slash, 46 characters of the label and a suffix. */
export const MAX_PREFIX_LENGTH = 64;

/** `taken` has the names of existing keys. Managed keys are in neither list, so a second run adopts nothing twice. */
export function planAdoption(
  objects: readonly InventoryObject[],
  prefix: string,
  taken: readonly string[],
  hasAllManagedKeys = true,
): AdoptionPlan {
  const plan: AdoptionPlan = { adopt: [], skipped: [] };
  const names = new Set(taken);
  const byId = Map.groupBy(objects, ({ token, ckaId }) => `${token} ${ckaId}`);
  const keys = objects.filter(({ kind }) => kind === 'private-key' || kind === 'secret-key');
  const likeness = ({ ckaId, label, algorithm }: InventoryObject): string => `${ckaId} ${algorithm} ${label}`;
  const originals = new Map(keys.filter(({ key }) => key !== '').map((one) => [likeness(one), one.key]));
  for (const object of keys.filter(({ key }) => key === '')) {
    const { token, ckaId, label, flags } = object;
    const algorithm = (object.algorithms as Algorithm[]).find((one) =>
      flags.includes(purposeOf(one) === 'encrypt' ? 'decrypt' : 'sign'),
    );
    const name = `${prefix}/${segmentOf(label) || ckaId}`.slice(
      0,
      MAX_KEY_NAME_LENGTH - ID_SUFFIX_LENGTH - 1,
    );
    const key = [name, `${name}-${ckaId.slice(0, ID_SUFFIX_LENGTH)}`].find((one) => !names.has(one));
    const original = originals.get(likeness(object));
    const skip = (why: string): unknown => plan.skipped.push({ token, ckaId, label, why });
    const problem = objectProblem(object, byId.get(`${token} ${ckaId}`)!);
    if (problem !== undefined) skip(problem);
    else if (algorithm === undefined) skip('its flags allow neither signing nor decryption');
    // A second name for the same key would bypass the rules of the first.
    else if (original !== undefined)
      skip(`it looks like a copy of ${original}: see ${commandName('keys bind')}`);
    // The broker recognises a copy of a private key by its public key, but cannot recognise a secret one.
    else if (object.kind === 'secret-key' && !hasAllManagedKeys)
      skip('it may be a copy of a managed key on a token that could not be listed');
    else if (key === undefined) skip(`the name ${name} is taken: choose another --prefix`);
    else {
      plan.adopt.push({ token, ckaId, label, key, purpose: purposeOf(algorithm), algorithm });
      names.add(key);
      originals.set(likeness(object), key);
    }
  }
  return plan;
}

/** A label is untrusted, so it becomes one segment and cannot choose a name deeper under the prefix. */
function segmentOf(label: string): string {
  return label.replace(/[^\w.-]+/g, '-').replace(/^[.-]+|[.-]+$/g, '');
}

/** Predicts a refusal from the listing. `ImportKey` makes the binding checks. */
function objectProblem(object: InventoryObject, sameId: readonly InventoryObject[]): string | undefined {
  const { kind, ckaId, label, flags, unreadFlags, algorithm } = object;
  if ((ckaId.length === 32 ? /#\d+$/ : /#\d+~[0-9a-f]{8}$/).test(label))
    return "a Lastmile broker created it, but it is not in this broker's catalog";
  if (object.algorithms.length === 0) return `Lastmile has no algorithm for this ${algorithm} key`;
  if (flags.includes('extractable')) return 'it is extractable';
  if (![...flags, ...unreadFlags].includes('sensitive')) return 'it is not sensitive';
  if (flags.includes('always-auth')) return 'it needs the PIN for every use';
  if (ckaId === '' || ckaId.length > 512)
    return "it needs a CKA_ID of 1 to 256 bytes: set one with the vendor's tools";
  if (sameId.filter((other) => other.kind === kind).length > 1) return 'another key has the same CKA_ID';
  const hasPublicKey = sameId.some((other) => other.kind === 'public-key' || other.kind === 'certificate');
  if (kind === 'private-key' && object.keyType !== 'RSA' && !hasPublicKey)
    return `its public key is not on the token: use ${commandName('keys import --as-is --public-key')}`;
  return undefined;
}
