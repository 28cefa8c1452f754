/**
 * Restricts an imported key's attributes to those that its purpose needs.
 * The changes that `narrow` makes are irreversible (OASIS PKCS#11 v3.1, sections 4.9 and 4.10).
 */

import { AdapterError } from '../../adapter.ts';
import type { KeyPurpose } from '../../algorithms.ts';
import { isImplied, usagesOf } from '../../usages.ts';
import type { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { CKA } from '../cryptoki/constants.ts';
import { type Attribute, CkrError, type ObjectHandle, type SessionHandle } from '../cryptoki/cryptoki.ts';
import { filterInTurn } from '../cryptoki/turns.ts';
import { readPublicFlags } from './objects.ts';
import { USAGE_FLAGS } from './templates.ts';

interface Change {
  readonly name: string;
  readonly attribute: Attribute;
}

interface Step {
  readonly handle: ObjectHandle;
  readonly what: string;
  readonly changes: readonly Change[];
  /** False for flags that give no power. They are cleared only where the token allows it. */
  readonly isRequired: boolean;
}

function stepsFor(
  handle: ObjectHandle,
  what: string,
  changes: readonly Change[],
  isRequired: (change: Change) => boolean,
): Step[] {
  return [...Map.groupBy(changes, isRequired)].map(([required, group]) => ({
    handle,
    what,
    changes: group,
    isRequired: required,
  }));
}

/**
 * Returns the attributes that changed on the key `own` or its public key objects. Changes nothing if one that needs it
 * has CKA_MODIFIABLE=false. @throws AdapterError KEY_UNUSABLE if the token rejects a required change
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
  const ownChanges = [...(await excess(own)), ...secrecy];
  const steps = stepsFor(own, 'the object', ownChanges, ({ name }) => !isImplied(name, purpose));
  for (const half of publicHalves) {
    const { powerful } = await readPublicFlags(cryptoki, session, half);
    const givesPower = ({ attribute }: Change) => powerful.includes(attribute.type);
    steps.push(...stepsFor(half, 'its public key object', await excess(half), givesPower));
  }
  const required = steps.filter(({ isRequired }) => isRequired);
  for (const { handle, what } of required) {
    if ((await cryptoki.optionalAttribute(session, handle, CKA.MODIFIABLE))?.[0] === 0)
      throw refused(`${what} cannot be modified (CKA_MODIFIABLE is false)`);
  }
  const optional = steps.filter(({ isRequired }) => !isRequired);
  const applied = await filterInTurn([...required, ...optional], (step) => apply(cryptoki, session, step));
  return [...new Set(applied.flatMap(({ changes }) => changes.map(({ name }) => name)))];
}

/** Returns false if the token refuses a step that is not required. */
async function apply(
  cryptoki: AsyncCryptoki,
  session: SessionHandle,
  { handle, what, changes, isRequired }: Step,
): Promise<boolean> {
  try {
    await cryptoki.setAttributes(
      session,
      handle,
      changes.map(({ attribute }) => attribute),
    );
    return true;
  } catch (error) {
    if (!(error instanceof CkrError)) throw error;
    if (!isRequired) return false;
    throw refused(`the token refused to modify ${what} (${error.name})`, error);
  }
}

function refused(message: string, cause?: CkrError): AdapterError {
  return new AdapterError('KEY_UNUSABLE', message, {
    performed: 'no',
    ...(cause === undefined ? {} : { ckr: cause.name, cause }),
  });
}
