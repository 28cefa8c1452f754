/** Imports a key that was wrapped externally under a key on this token. */

import { AdapterError, type ObjectAttributes, type WrappedImport } from '../../adapter.ts';
import type { Profile } from '../../profiles/profile.ts';
import { ckrName } from '../cryptoki/ckr.ts';
import {
  type Attribute,
  CkrError,
  type Mechanism,
  mechanism,
  type ObjectHandle,
  type SessionHandle,
} from '../cryptoki/cryptoki.ts';
import { RSA_OAEP_256, RSA_OAEP_SHA1 } from '../cryptoki/mechanisms.ts';
import { readPublicKey } from './find-public-key.ts';
import { checkPublicKey, checkWrappedLength, readMaterial, refusal } from './new-objects.ts';
import { findOne } from './objects.ts';
import { publicMaterial } from './public-key.ts';
import { isSecret, privateTemplate, publicObjectTemplate, secretTemplate } from './templates.ts';
import type { TokenObjects } from './token-objects.ts';

export async function importWrapped(
  objects: TokenObjects,
  request: WrappedImport,
): Promise<ObjectAttributes> {
  const { object } = request;
  objects.check(object, 'imported');
  const how = importMechanism(objects.profile, request.mechanism);
  if (!objects.profile.keyWrap.unwraps.includes(object.spec.type)) {
    throw refusal(
      'OPERATION_UNSUPPORTED',
      `${objects.profile.name} does not unwrap keys of type ${object.spec.type}`,
    );
  }
  const kind = request.mechanism.startsWith('rsa-') ? 'private' : 'secret';
  if (kind === 'secret') checkWrappedLength(object, request.blob.length);
  else if (object.spec.type === 'aes' && objects.profile.keyWrap.hidesUnwrappedLength) {
    throw refusal(
      'OPERATION_UNSUPPORTED',
      `${objects.profile.name} does not report the length of an unwrapped AES key`,
    );
  }
  const given = request.publicKey === undefined ? undefined : readMaterial(request.publicKey);
  checkPublicKey(object, given);
  return await objects.inSession(async (session) => {
    const unwrapping = await findOne(
      objects.cryptoki,
      session,
      { ckaId: request.unwrappingKeyId, kind },
      objects.profile,
    );
    return await objects.create(session, object, 'unwrapped', async () => {
      const template = isSecret(object.spec)
        ? secretTemplate(object, 'permanent', objects.profile, 'unwrapped')
        : privateTemplate(object, 'permanent', objects.profile);
      const key = await unwrapUntrusted(
        objects,
        session,
        how,
        unwrapping,
        Buffer.from(request.blob),
        template,
      );
      if (!isSecret(object.spec)) {
        // An RSA private key object exposes its modulus, which is authoritative.
        const own =
          object.spec.type === 'rsa' ? await readPublicKey(objects.cryptoki, session, 'rsa', key) : undefined;
        if (
          own !== undefined &&
          request.publicKey !== undefined &&
          Buffer.compare(own, request.publicKey) !== 0
        )
          throw refusal('REQUEST_INVALID', 'the public key does not match the unwrapped key');
        const material = own === undefined ? given : publicMaterial(own);
        if (material === undefined) throw refusal('REQUEST_INVALID', 'the public key is missing');
        await objects.cryptoki.createObject(session, publicObjectTemplate(object, material, objects.profile));
      }
      return key;
    });
  });
}

/** A bad blob and a failing token give the same code. If the token still responds, the error is the blob's. */
async function unwrapUntrusted(
  objects: TokenObjects,
  session: SessionHandle,
  how: Mechanism,
  unwrapping: ObjectHandle,
  blob: Buffer,
  template: readonly Attribute[],
): Promise<ObjectHandle> {
  try {
    return await objects.cryptoki.unwrapKey(session, how, unwrapping, blob, template);
  } catch (error) {
    if (!(error instanceof CkrError) || !BLOB_REJECTIONS.has(ckrName(error.ckr))) throw error;
    await objects.cryptoki.tokenFlags();
    throw new AdapterError('REQUEST_INVALID', 'the blob does not unwrap with this key and mechanism', {
      performed: 'unknown',
      ckr: ckrName(error.ckr),
      cause: error,
    });
  }
}

function importMechanism(profile: Profile, name: WrappedImport['mechanism']): Mechanism {
  const { aesKw, aesKwp, oaepHashes } = profile.keyWrap;
  const missing = () => refusal('OPERATION_UNSUPPORTED', `${name} on ${profile.name}`);
  switch (name) {
    case 'rsa-oaep-sha1':
      if (!oaepHashes.includes('sha1')) throw missing();
      return RSA_OAEP_SHA1;
    case 'rsa-oaep-sha256':
      if (!oaepHashes.includes('sha256')) throw missing();
      return RSA_OAEP_256;
    case 'aes-kw':
      if (aesKw === undefined) throw missing();
      return mechanism(aesKw);
    case 'aes-kwp':
      if (aesKwp === undefined) throw missing();
      return mechanism(aesKwp);
    default:
      return name satisfies never;
  }
}

const BLOB_REJECTIONS: ReadonlySet<string> = new Set([
  'CKR_GENERAL_ERROR',
  'CKR_FUNCTION_FAILED',
  'CKR_ENCRYPTED_DATA_INVALID',
  'CKR_ENCRYPTED_DATA_LEN_RANGE',
  'CKR_WRAPPED_KEY_INVALID',
  'CKR_WRAPPED_KEY_LEN_RANGE',
]);
