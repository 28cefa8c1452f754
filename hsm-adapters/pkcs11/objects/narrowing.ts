/**
 * Restricts an imported key's attributes to those that its purpose needs.
 * The changes that `narrow` makes are irreversible (OASIS PKCS#11 v3.1, sections 4.9 and 4.10).
 */

import { AdapterError } from '../../adapter.ts';
import type { KeyPurpose } from '../../algorithms.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { CKA } from '../cryptoki/constants.ts';
import { type Attribute, CkrError, type ObjectHandle, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { filterInTurn, mapInTurn } from '../cryptoki/turns.ts';
import { USAGE_FLAGS, usagesOf } from './templates.ts';

interface Change {
  readonly name: string;
  readonly attribute: Attribute;
}

/**
 * Returns the attributes that changed on the key `own` or its public key objects. Changes nothing if one that needs it
 * has CKA_MODIFIABLE=false. @throws AdapterError KEY_UNUSABLE if the token rejects a change
 */
export async function narrow(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  own: ObjectHandle,
  publicHalves: readonly ObjectHandle[],
  purpose: KeyPurpose,
): Promise<readonly string[]> {
  const isTrue = async (handle: ObjectHandle, type: number): Promise<boolean> =>
    (await cryptoki.optionalAttribute(session, handle, type))?.[0] === 1;
  const allowed = usagesOf(purpose);
  const excess = async (handle: ObjectHandle): Promise<Change[]> =>
    (
      await filterInTurn(
        USAGE_FLAGS,
        async ([usage, type]) => !allowed.includes(usage) && (await isTrue(handle, type)),
      )
    ).map(([name, type]) => ({ name, attribute: { type, value: false } }));
  const secrecy: Change[] = [
    ...((await isTrue(own, CKA.SENSITIVE))
      ? []
      : [{ name: 'CKA_SENSITIVE', attribute: { type: CKA.SENSITIVE, value: true } }]),
    ...((await isTrue(own, CKA.EXTRACTABLE))
      ? [{ name: 'CKA_EXTRACTABLE', attribute: { type: CKA.EXTRACTABLE, value: false } }]
      : []),
  ];
  const changes = [
    { handle: own, changes: [...(await excess(own)), ...secrecy], what: 'the object' },
    ...(await mapInTurn(publicHalves, async (handle) => ({
      handle,
      changes: await excess(handle),
      what: 'its public key object',
    }))),
  ].filter((one) => one.changes.length > 0);
  for (const { handle, what } of changes) {
    if ((await cryptoki.optionalAttribute(session, handle, CKA.MODIFIABLE))?.[0] === 0)
      throw refused(`${what} cannot be modified (CKA_MODIFIABLE is false)`);
  }
  for (const { handle, changes: of, what } of changes) {
    try {
      await cryptoki.setAttributes(
        session,
        handle,
        of.map(({ attribute }) => attribute),
      );
    } catch (error) {
      if (!(error instanceof CkrError)) throw error;
      throw refused(`the token refused to modify ${what} (${error.name})`, error);
    }
  }
  return [...new Set(changes.flatMap((one) => one.changes.map(({ name }) => name)))];
}

function refused(message: string, cause?: CkrError): AdapterError {
  return new AdapterError('KEY_UNUSABLE', message, {
    performed: 'no',
    ...(cause === undefined ? {} : { ckr: cause.name, cause }),
  });
}
