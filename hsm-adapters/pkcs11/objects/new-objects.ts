/** Validates new keys before and after their creation on a token. */

import { AdapterError, type NewObject, type ObjectAttributes } from '../../adapter.ts';
import { excessUsages, missingUsages, usagesOf } from '../../usages.ts';
import { CKA } from '../cryptoki/constants.ts';
import { publicMaterial } from './public-key.ts';

/** Returns the search template for all token objects with this CKA_ID. */

export function tokenObjectTemplate(ckaId: string): { type: number; value: Buffer | boolean }[] {
  return [
    { type: CKA.TOKEN, value: true },
    { type: CKA.ID, value: Buffer.from(ckaId, 'hex') },
  ];
}

/** Some modules hide a key's length after unwrapping, so check it here. Key wrap adds 8 bytes (RFC 3394, RFC 5649). */
export function checkWrappedLength({ spec }: NewObject, wrappedBytes: number): void {
  if ((spec.type !== 'aes' && spec.type !== 'hmac') || wrappedBytes === spec.bytes + 8) return;
  throw refusal(
    'REQUEST_INVALID',
    `a wrapped key of ${wrappedBytes} bytes does not match a key size of ${spec.bytes} bytes`,
  );
}

/** EC and Ed25519 keys need a matching public key, because a token does not expose an unwrapped key's point. */
export function checkPublicKey(
  { spec }: NewObject,
  material: ReturnType<typeof publicMaterial> | undefined,
): void {
  if (material === undefined) {
    if (spec.type !== 'ec' && spec.type !== 'ed25519') return;
    throw refusal('REQUEST_INVALID', `importing a wrapped key of type ${spec.type} requires its public key`);
  }
  const fits =
    material.type === spec.type &&
    (material.type !== 'ec' || spec.type !== 'ec' || material.curve === spec.curve);
  if (!fits)
    throw refusal(
      'REQUEST_INVALID',
      `a public key of type ${material.type} does not match a key of type ${spec.type}`,
    );
}

export function refusal(
  reason: 'REQUEST_INVALID' | 'OPERATION_UNSUPPORTED' | 'KEY_UNUSABLE',
  message: string,
): AdapterError {
  return new AdapterError(reason, message, { performed: 'no' });
}

export function text(error: unknown): string {
  return error instanceof Error ? error.message : 'not an error';
}

export function readMaterial(spki: Uint8Array): ReturnType<typeof publicMaterial> {
  try {
    return publicMaterial(spki);
  } catch (cause) {
    throw new AdapterError('REQUEST_INVALID', `public key: ${text(cause)}`, { performed: 'no', cause });
  }
}

export function attributeMismatch(
  object: NewObject,
  origin: 'generated' | 'unwrapped',
  read: ObjectAttributes,
): string | undefined {
  // NetHSM stores no label and reports the key's id instead.
  const isLabelId = [object.ckaId, Buffer.from(object.ckaId, 'hex').toString('utf8')].includes(read.label);
  const usages = usagesOf(object.purpose);
  const wrongUsages = [...excessUsages(read, object.purpose), ...missingUsages(read, object.purpose)];
  const expected: readonly (readonly [name: string, asked: unknown, got: unknown])[] = [
    ['CKA_ID', object.ckaId, read.ckaId],
    ['CKA_LABEL', object.label, isLabelId ? object.label : read.label],
    ['key type', JSON.stringify(object.spec), JSON.stringify(read.spec)],
    ['usages', usages.join(), (wrongUsages.length === 0 ? usages : read.usages).join()],
    ['CKA_SENSITIVE', true, read.sensitive],
    ['CKA_EXTRACTABLE', false, read.extractable],
    ['CKA_MODIFIABLE', false, read.modifiable],
    ['CKA_COPYABLE', false, read.copyable],
    ['CKA_ALWAYS_AUTHENTICATE', false, read.alwaysAuthenticate],
    ...(origin === 'generated'
      ? [
          ['CKA_LOCAL', true, read.local] as const,
          ['CKA_NEVER_EXTRACTABLE', true, read.neverExtractable] as const,
          ['CKA_ALWAYS_SENSITIVE', true, read.alwaysSensitive] as const,
        ]
      : []),
  ];
  const wrong = expected.filter(([, asked, got]) => asked !== got);
  if (wrong.length === 0) return undefined;
  return wrong.map(([name, asked, got]) => `${name} is ${String(got)}, not ${String(asked)}`).join('; ');
}

/** Layout: u16 SPKI length · SPKI · wrapped key. The destination cannot read CKA_EC_POINT from a private key. */
export function packReplica(publicKey: Uint8Array, wrapped: Buffer): Uint8Array {
  const packed = new Uint8Array(2 + publicKey.length + wrapped.length);
  packed[0] = publicKey.length >> 8;
  packed[1] = publicKey.length & 0xff;
  packed.set(publicKey, 2);
  packed.set(wrapped, 2 + publicKey.length);
  return packed;
}

export function unpackReplica(packed: Uint8Array): { publicKey: Uint8Array; wrapped: Buffer } {
  const bytes = Buffer.from(packed);
  const length = bytes.length >= 2 ? bytes.readUInt16BE() : 0;
  if (bytes.length < 2 + length + 16) throw refusal('REQUEST_INVALID', 'the wrapped replica is truncated');
  return { publicKey: bytes.subarray(2, 2 + length), wrapped: bytes.subarray(2 + length) };
}
