/** Finds the public key that belongs to a private key object. */

import crypto from 'node:crypto';
import { AdapterError, type ObjectAttributes } from '../../adapter.ts';
import type { KeySpec } from '../../algorithms.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { CKA, CKO } from '../cryptoki/constants.ts';
import type { Attribute, ObjectHandle, SessionHandle } from '../cryptoki/cryptoki.ts';
import { filterInTurn, mapInTurn } from '../cryptoki/turns.ts';
import { readNumber } from './key-types.ts';
import { curveOf, ecSpki, ed25519Spki, mlDsaSet, mlDsaSpki, rsaSpki } from './public-key.ts';

/** A private key object hides its point, so this comes from a sibling object. Only the self-test confirms it. */
export interface FoundPublicKey {
  /** SubjectPublicKeyInfo, DER. */
  readonly spki: Uint8Array;
  readonly from: ObjectAttributes['publicKeyFrom'];
}

const MAX_RELATED_OBJECTS = 8;

interface Candidate extends FoundPublicKey {
  readonly from: 'object' | 'certificate';
}

/** Returns the public key objects with this CKA_ID and key type. They carry the key pair's public usage flags. */
export async function publicObjects(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  ckaId: Buffer,
  keyType: number,
  ofSameId?: readonly ObjectHandle[],
): Promise<readonly ObjectHandle[]> {
  const candidates = ofSameId ?? (await findWithSameId(cryptoki, session, ckaId, CKO.PUBLIC_KEY));
  return await filterInTurn(candidates, async (handle) => {
    const type = (await cryptoki.optionalAttribute(session, handle, CKA.KEY_TYPE)) ?? undefined;
    return type === undefined || readNumber(type) === keyType;
  });
}

export async function findWithSameId(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  ckaId: Buffer,
  objectClass: number,
): Promise<readonly ObjectHandle[]> {
  if (ckaId.length === 0) return [];
  const template: Attribute[] = [
    { type: CKA.CLASS, value: objectClass },
    { type: CKA.TOKEN, value: true },
    { type: CKA.ID, value: ckaId },
  ];
  return await cryptoki.findObjects(session, template, MAX_RELATED_OBJECTS);
}

/**
 * Chooses among `given` and the objects with the same CKA_ID, reading certificates only if public key objects do not
 * settle it. @throws AdapterError KEY_UNUSABLE if there is no candidate or the choice is ambiguous
 */
export async function findPublicKey(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  ckaId: Buffer,
  type: KeySpec['type'],
  objects: readonly ObjectHandle[],
  given: Uint8Array | undefined,
): Promise<FoundPublicKey> {
  const unreadable: string[] = [];
  const read = async (
    from: Candidate['from'],
    run: () => Uint8Array | Promise<Uint8Array>,
  ): Promise<Candidate[]> => {
    try {
      return [{ from, spki: await run() }];
    } catch (error) {
      if (!isEncodingError(error)) throw error;
      unreadable.push(`${from === 'object' ? 'public key object' : 'certificate'}: ${error.message}`);
      return [];
    }
  };
  const found = (
    await mapInTurn(objects, (handle) => read('object', () => readPublicKey(cryptoki, session, type, handle)))
  ).flat();
  const isSettled = distinct(found).length === 1 && (given === undefined || includes(found, given));
  if (!isSettled) {
    for (const handle of await findWithSameId(cryptoki, session, ckaId, CKO.CERTIFICATE)) {
      const value = (await cryptoki.attribute(session, handle, CKA.VALUE)) ?? Buffer.alloc(0);
      found.push(...(await read('certificate', () => spkiOfCertificate(value, type))));
    }
  }
  const choices = distinct(found);
  const named = given === undefined ? undefined : choices.find(({ spki }) => isSame(spki, given));
  if (named !== undefined) return named;
  if (choices.length === 1) return choices[0]!;
  if (choices.length > 1)
    throw unusable(
      `${choices.length} different public keys have the CKA_ID ${ckaId.toString('hex')}, in ${choices.map(({ from }) => (from === 'object' ? 'a public key object' : 'a certificate')).join(' and ')}: specify the correct public key`,
    );
  if (given !== undefined) return { spki: given, from: 'given' };
  throw unusable(
    unreadable.length === 0
      ? 'its public key is not known: there is no public key object and no certificate with the same CKA_ID, and none was given'
      : `its public key is not known: ${unreadable.join('; ')}`,
  );
}

/** True if the object holds `publicKey`. False if it cannot be decoded. */
export async function holdsPublicKey(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  type: KeySpec['type'],
  handle: ObjectHandle,
  publicKey: Uint8Array,
): Promise<boolean> {
  try {
    return isSame(await readPublicKey(cryptoki, session, type, handle), publicKey);
  } catch (error) {
    if (!isEncodingError(error)) throw error;
    return false;
  }
}

/** Returns the SPKI of a public key object or an RSA private key object. @throws RangeError */
export async function readPublicKey(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  type: KeySpec['type'],
  handle: ObjectHandle,
): Promise<Uint8Array> {
  const read = async (attribute: number): Promise<Buffer> => {
    const value = await cryptoki.attribute(session, handle, attribute);
    if (value === undefined || value.length === 0) throw new RangeError('the public key cannot be read');
    return value;
  };
  if (type === 'rsa') return rsaSpki(await read(CKA.MODULUS), await read(CKA.PUBLIC_EXPONENT));
  if (type === 'ed25519') return ed25519Spki(await read(CKA.EC_POINT));
  if (type === 'ml-dsa') {
    const set = mlDsaSet(readNumber(await read(CKA.PARAMETER_SET)));
    if (set === undefined) throw new RangeError('an unknown parameter set');
    return mlDsaSpki(set, await read(CKA.VALUE));
  }
  const curve = type === 'ec' ? curveOf(await read(CKA.EC_PARAMS)) : undefined;
  if (curve === undefined) throw new RangeError('no public key, or on an unknown curve');
  return ecSpki(curve, await read(CKA.EC_POINT));
}

/** @throws RangeError */
function spkiOfCertificate(der: Buffer, type: KeySpec['type']): Uint8Array {
  const { publicKey } = new crypto.X509Certificate(der);
  // `ec`, `ed25519`, `ml-dsa-65`.
  if (publicKey.asymmetricKeyType?.startsWith(type) !== true)
    throw new RangeError(`its key is of type ${publicKey.asymmetricKeyType ?? 'unknown'}`);
  return new Uint8Array(publicKey.export({ type: 'spki', format: 'der' }));
}

/** True for errors about malformed input, such as a point off the curve or an invalid certificate. */
export function isEncodingError(error: unknown): error is Error {
  if (error instanceof RangeError) return true;
  if (!(error instanceof Error)) return false;
  const { code } = error as NodeJS.ErrnoException;
  return 'opensslErrorStack' in error || (typeof code === 'string' && /^ERR_(OSSL|CRYPTO)_/.test(code));
}

function distinct(found: readonly Candidate[]): readonly Candidate[] {
  return found.filter((one, at) => found.findIndex(({ spki }) => isSame(spki, one.spki)) === at);
}

function includes(found: readonly Candidate[], spki: Uint8Array): boolean {
  return found.some((one) => isSame(one.spki, spki));
}

function isSame(one: Uint8Array, other: Uint8Array): boolean {
  return Buffer.compare(one, other) === 0;
}

export function unusable(message: string): AdapterError {
  return new AdapterError('KEY_UNUSABLE', message, { performed: 'no' });
}
