/** Sends a workload's request, and checks the result with a copy of the key that no trouble reaches. */

import { createHmac, type KeyObject, randomBytes, verify } from 'node:crypto';
import type { KeyUse } from '../../../../broker/api/workload/key-use.ts';
import {
  associatedDataFor,
  ciphertextHeader,
  joinCiphertext,
  parseCiphertext,
} from '../../../../broker/keys/ciphertext.ts';
import type { Call } from '../../../../broker/keyuse/idempotency/call.ts';
import { callerOf } from '../../../fakes/key-use/key-use-fixture.ts';
import { type Material, openWith, sealWith } from '../../../fakes/tokens/fake-token-crypto.ts';
import type { Workload } from './scenario.ts';

const associatedData = new Uint8Array();

export function spiffeIdOf({ name }: Workload): string {
  return `spiffe://example.org/${name}`;
}

/** Returns a function that sends one request, and resolves to true if the result is right. */
export function requestOf(
  keyUse: KeyUse,
  workload: Workload,
  material: Material,
): (call: Call) => Promise<boolean> {
  const { key, operation, bytes } = workload;
  const caller = callerOf(spiffeIdOf(workload));
  const input = randomBytes(bytes);
  if (operation === 'sign') {
    const content = { kind: 'message', bytes: input } as const;
    const request = { key, version: 0, algorithm: 'Ed25519', content, der: false };
    return async (call) => {
      const { signature } = await keyUse.signing.sign(caller, call, request);
      return verify(null, input, material as KeyObject, signature);
    };
  }
  const secret = material as Buffer;
  if (operation === 'mac' || operation === 'verify-mac') {
    const mac = createHmac('sha256', secret).update(input).digest();
    const request = { key, version: 0, algorithm: 'HS256', message: input };
    if (operation === 'mac')
      return async (call) => mac.equals((await keyUse.macs.compute(caller, call, request)).mac);
    return async (call) => (await keyUse.macs.verify(caller, call, { ...request, mac })).valid;
  }
  const { encryption } = keyUse;
  const sealing = { key, version: 0, algorithm: 'A256GCM', plaintext: input, length: 32, associatedData };
  const opening = { key, ciphertext: seal(key, secret, input), associatedData };
  const requests: Record<typeof operation, (call: Call) => Promise<boolean>> = {
    encrypt: async (call) =>
      opensTo(secret, (await encryption.encrypt(caller, call, sealing)).ciphertext, input),
    decrypt: async (call) => input.equals((await encryption.decrypt(caller, call, opening)).plaintext),
    're-encrypt': async (call) =>
      opensTo(secret, (await encryption.reEncrypt(caller, call, opening)).ciphertext, input),
    'data-key': async (call) => {
      const { wrapped, plaintext } = await encryption.generateDataKey(caller, call, sealing);
      return opensTo(secret, wrapped, plaintext);
    },
  };
  return requests[operation];
}

function seal(key: string, secret: Buffer, plaintext: Uint8Array): Uint8Array {
  const header = ciphertextHeader('A256GCM', key, 1);
  const iv = randomBytes(12);
  return joinCiphertext(
    header,
    iv,
    sealWith(secret, iv, plaintext, associatedDataFor(header, associatedData)),
  );
}

function opensTo(secret: Buffer, ciphertext: Uint8Array, plaintext: Uint8Array): boolean {
  const parsed = parseCiphertext(ciphertext)!;
  const bound = associatedDataFor(parsed.header, associatedData);
  try {
    return openWith(secret, { ...parsed, object: 0, associatedData: bound }).equals(plaintext);
  } catch {
    return false;
  }
}
