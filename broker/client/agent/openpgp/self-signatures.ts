/** Decides which self-signatures a change to an OpenPGP certificate needs, and what each one says. */

import { HASH_IDS, subpacket, uint } from '../../../proto/openpgp-format.ts';
import { UsageError } from '../core/settings.ts';
import { type Component, nameOf, type SelfSignature } from './components.ts';
import { SUBPACKET, TAG, TYPE, typeOf } from './packets.ts';

const CERTIFY_AND_SIGN = 3;
const REVOCATIONS: readonly number[] = [TYPE.revocation, TYPE.subkeyRevocation, TYPE.userIdRevocation];
/** The signer writes these. */
const PER_SIGNATURE: readonly number[] = [SUBPACKET.created, SUBPACKET.issuer, SUBPACKET.issuerId];

/** The verified self-signatures of each component, oldest first. */
export type History = ReadonlyMap<Component, readonly SelfSignature[]>;

/** The encoded subpackets of each self-signature to create. */
export type Plan = Map<Component, Buffer[]>;

/** Returns the self-signature that applies now, or undefined for a revoked or unsigned component. */
export function currentSignature(history: History, component: Component): SelfSignature | undefined {
  const signatures = history.get(component) ?? [];
  if (signatures.some(({ type }) => type === TYPE.subkeyRevocation)) return undefined;
  // A direct-key signature without these only names a designated revoker, and supersedes nothing.
  if (component.subject.tag === TAG.key)
    return signatures.findLast(
      ({ subpackets }) => subpackets.has(SUBPACKET.keyFlags) || subpackets.has(SUBPACKET.keyLifetime),
    );
  const newest = signatures.filter(({ created }) => created === signatures.at(-1)?.created);
  return newest.some(({ type }) => REVOCATIONS.includes(type)) ? undefined : newest.at(-1);
}

/** Verifiers differ in which self-signature they read the expiry from, so a new expiry renews them all. */
export function planPrimary(
  history: History,
  primary: Component,
  userId: Component | undefined,
  expiry: number | undefined,
): Plan {
  const plan: Plan = new Map();
  for (const component of history.keys()) {
    if (component.subject.tag === TAG.subkey) continue;
    if (expiry === undefined && component !== userId) continue;
    const current = currentSignature(history, component);
    if (current !== undefined) plan.set(component, copied(current.hashed, primary, expiry));
    else if (component === userId) plan.set(component, copied(inherited(history, primary), primary, expiry));
  }
  if (plan.size === 0) throw new UsageError('the certificate has no valid user ID: add one with --user-id');
  return plan;
}

/** @param expiry undefined keeps the earlier one */
export function planSubkey(history: History, subkey: Component, expiry: number | undefined): Plan {
  const current = currentSignature(history, subkey);
  if (current === undefined) throw new UsageError(`${nameOf(subkey)} is revoked or has no self-signature`);
  // A signing subkey needs its signature on the primary key, which GnuPG leaves outside the hashed area.
  const embedded = current.unhashed.filter((one) => typeOf(one) === SUBPACKET.embeddedSignature);
  return new Map([[subkey, copied([...current.hashed, ...embedded], subkey, expiry)]]);
}

/** A new user ID takes the flags, preferences and expiry of the primary user ID, or else of the newest. */
function inherited(history: History, primary: Component): Buffer[] {
  const userIds = [...history.keys()].filter(({ subject }) => subject.tag === TAG.userId);
  const current = userIds
    .flatMap((userId) => currentSignature(history, userId) ?? [])
    .sort((one, other) => one.created - other.created);
  const model =
    current.findLast(({ subpackets }) => subpackets.get(SUBPACKET.primaryUserId)?.[0]) ??
    current.at(-1) ??
    currentSignature(history, primary) ??
    userIds
      .flatMap((revoked) => history.get(revoked) ?? [])
      .findLast(({ type }) => !REVOCATIONS.includes(type));
  if (model !== undefined) return model.hashed.filter((one) => typeOf(one) !== SUBPACKET.primaryUserId);
  return [
    Buffer.of(SUBPACKET.keyFlags, CERTIFY_AND_SIGN),
    Buffer.of(SUBPACKET.preferredHashes, ...Object.values(HASH_IDS)),
  ];
}

/** @param expiry of `key`; undefined keeps the earlier one */
function copied(earlier: readonly Buffer[], key: Component, expiry: number | undefined): Buffer[] {
  const replaced = expiry === undefined ? PER_SIGNATURE : [...PER_SIGNATURE, SUBPACKET.keyLifetime];
  const kept = earlier
    .filter((one) => !replaced.includes(typeOf(one)))
    .map((one) => subpacket(one.readUInt8(), one.subarray(1)));
  if (expiry === undefined || expiry === Infinity) return kept;
  const lifetime = expiry - key.subject.body.readUInt32BE(1);
  if (lifetime <= 0) throw new UsageError(`--expires is before the creation of ${nameOf(key)}`);
  return [...kept, subpacket(SUBPACKET.keyLifetime, uint(4, lifetime))];
}
