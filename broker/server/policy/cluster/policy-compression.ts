/** Compresses policy texts for replication and verifies their hashes when reading them back. */

import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { MAX_POLICY_BYTES } from '../../../../policy/load/load.ts';
import { StateError } from '../../../state/sqlite/database.ts';
import type { ActivationStore, PackedPolicy } from '../../../state/tables/activation-rows.ts';
import { policyHash } from '../history.ts';

export async function compressPolicy(bytes: Uint8Array): Promise<PackedPolicy> {
  return { hash: policyHash(bytes), packed: await promisify(gzip)(bytes) };
}

/** Returns undefined if the cluster has no text that matches the hash. */
export async function sharedText(
  store: Pick<ActivationStore, 'text'>,
  hash: string,
): Promise<Uint8Array | undefined> {
  const packed = await store.text(hash);
  if (packed === undefined) return undefined;
  const bytes = await promisify(gunzip)(packed, { maxOutputLength: MAX_POLICY_BYTES }).catch(() => undefined);
  return bytes !== undefined && policyHash(bytes) === hash ? bytes : undefined;
}

export async function activatedText(store: Pick<ActivationStore, 'text'>, hash: string): Promise<Uint8Array> {
  const bytes = await sharedText(store, hash);
  if (bytes === undefined) throw new StateError(`the cluster has activated ${hash} and lacks its text`);
  return bytes;
}
