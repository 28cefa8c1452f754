/** Recognises a secret key that a vendor's restore or cloning tool put on another token. It has no public key to compare. */

import { isDeepStrictEqual } from 'node:util';
import { AdapterError } from '../../hsm-adapters/adapter.ts';
import { lastmile } from '../base/command-hint.ts';
import { Failure } from '../common/errors/failure.ts';
import { kindOf } from './expected-attributes.ts';
import { everyObject, type KeyCatalog, type KeyVersion } from './key-catalog.ts';
import { type SelfTestOptions, selfTestKey } from './key-self-test.ts';
import type { ObjectOnToken } from './replication.ts';

type Encryptions = SelfTestOptions['encryptions'];

const REF = 0xffff_fffd;

/**
 * A second name for a copy would bypass the first key's rules. Those tools keep the CKA_ID, but unrelated keys may share
 * one, so the first key's self-test decides. Calls must not overlap. @throws Failure, AdapterError
 */
export async function refuseSecretCopy(
  catalog: KeyCatalog,
  found: ObjectOnToken,
  encryptions: Encryptions,
): Promise<void> {
  const { ckaId, spec } = found.attributes;
  for (const version of catalog.withCkaId(ckaId)) {
    if (kindOf(version) !== 'secret') continue;
    if (!isDeepStrictEqual(version.spec, spec)) continue;
    if (!(await isCopyOf(version, found, encryptions))) continue;
    const name = `${version.name}@${version.version}`;
    throw new Failure(
      'REQUEST_INVALID',
      `that object is a copy of ${version.id}: to use it as a replica, run ${lastmile`keys bind ${name} --token ${found.token.name} --reason '…'`}`,
    );
  }
}

async function isCopyOf(
  version: KeyVersion,
  { token, attributes }: ObjectOnToken,
  encryptions: Encryptions,
): Promise<boolean> {
  const { ckaId, permitted } = attributes;
  const original = everyObject(version).find((object) => object.ckaId === ckaId);
  if (original === undefined) return false;
  await token.administration.bind(REF, { ckaId, kind: 'secret' });
  try {
    // Only a signature's test reads the origin.
    const finding = await selfTestKey({ token, object: REF, permitted }, version, original, {
      origin: '',
      encryptions,
    });
    return finding === undefined;
  } catch (error) {
    if (error instanceof AdapterError && error.reason === 'CIPHERTEXT_REJECTED') return false;
    throw error;
  } finally {
    token.administration.release(REF);
  }
}
