/** Writes the envelope that the product only reads: version 3 under an AES key. */

import type { LastmileClient } from '../../broker/client/client.ts';
import { sealInMemory } from '../../broker/client/envelope/envelope.ts';

interface Field {
  readonly key: string;
  readonly plaintext: Uint8Array | string;
  readonly associatedData?: string;
  readonly encryptionContext?: Readonly<Record<string, string>>;
}

export async function aesV3Envelope(
  client: Pick<LastmileClient, 'generateDataKey'>,
  { key, plaintext, associatedData = '', encryptionContext = {} }: Field,
): Promise<Buffer> {
  const dataKey = await client.generateDataKey({ key, encryptionContext });
  return Buffer.concat(
    sealInMemory({ ...dataKey, envelopeVersion: 3 }, Buffer.from(associatedData), Buffer.from(plaintext)),
  );
}
