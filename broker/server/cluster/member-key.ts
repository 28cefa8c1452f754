/** Creates and reads `cluster.key`, with which a broker signs its messages to the other brokers. */

import { createPrivateKey, generateKeyPairSync, type KeyObject } from 'node:crypto';
import { shareWithBroker } from '../../common/fs/broker-files.ts';
import { createFile } from '../../common/fs/replace-file.ts';
import { readPemFile } from '../../common/text/read-file.ts';
import { StateError } from '../../state/sqlite/database.ts';

/** Generates the key unless the file exists, and returns its `public_key`. @throws StateError */
export async function ensureMemberKey(file: string): Promise<string> {
  const pem = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' });
  shareWithBroker(file);
  await createFile(file, pem).catch((cause: Error) => {
    throw new StateError(`the key cannot be written: ${cause.message}`, { cause });
  });
  return publicKeyText(await readMemberKey(file));
}

export async function readMemberKey(file: string): Promise<KeyObject> {
  try {
    const key = createPrivateKey(await readPemFile(file));
    if (key.asymmetricKeyType !== 'ed25519')
      throw new Error(`its key is of the type ${key.asymmetricKeyType}`);
    return key;
  } catch (cause) {
    throw new StateError(
      `${file} does not contain an Ed25519 private key in PEM: ${(cause as Error).message}`,
      {
        cause,
      },
    );
  }
}

export function publicKeyText(privateKey: KeyObject): string {
  return Buffer.from(privateKey.export({ format: 'jwk' }).x!, 'base64url').toString('base64');
}
