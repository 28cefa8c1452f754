/** Creates, amends and revokes OpenPGP certificates. */

import { createHash, createPublicKey } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { subpacket } from '../../../proto/openpgp-format.ts';
import { type Agent, describeError } from '../core/agent.ts';
import { Settings, UsageError } from '../core/settings.ts';
import { armor } from './armor.ts';
import { Certificate, type Component, nameOf } from './components.ts';
import { expiryOf } from './expiry.ts';
import { type Packet, Reader, type Signature, SUBPACKET, TAG, TYPE, typeOf } from './packets.ts';
import { hasId, hexFingerprint, keysOf, readCertificates } from './public-keys.ts';
import { currentSignature, type History, type Plan, planPrimary, planSubkey } from './self-signatures.ts';
import { candidates, isKeyOf, type Match, matches, Signer } from './signer.ts';
import { weakBackSignature, weakHashOf } from './weak-hashes.ts';

const [UNSPECIFIED, SUPERSEDED] = [0, 1];
const SIGNATURE_TYPES: Readonly<Record<number, number>> = {
  [TAG.key]: TYPE.directKey,
  [TAG.subkey]: TYPE.subkeyBinding,
};

/** The certificate to change, among all those of its file. */
interface Target {
  readonly match: Match;
  readonly certificate: Certificate;
  readonly all: readonly (readonly Packet[])[];
}

/** Only adds packets: sqv judges an earlier release by the self-signatures that existed when it was signed. */
export async function certify(agent: Agent, settings: Settings, time: number): Promise<string> {
  const { userId, expiry } = requestedChange(settings, time);
  const target = settings.text('public-key')
    ? await existing(agent, settings, { preferActive: true })
    : await created(agent, settings, time);
  const { match, certificate } = target;
  const named = userId && certificate.component(userId);
  const subkey = chosenSubkey(certificate, settings);
  const history = verifiedHistory(target, settings);
  const plan =
    subkey && expiry ? planSubkey(history, subkey, expiry) : planWhole(history, certificate, named, expiry);
  const superseded = [...plan.keys()]
    .filter((one) => expiry !== undefined || currentSignature(history, one) === undefined)
    .map((one) => history.get(one)?.at(-1)?.created ?? 0);
  const signedAt = await timeAfter(Math.max(...superseded), time, settings);
  const signer = new Signer(agent, match, signedAt, settings.text('digest-algo'));
  for (const [component, planned] of plan) {
    const subpackets = await withStrongBackSignature(
      agent,
      { certificate, history },
      component,
      planned,
      signedAt,
    );
    const { tag, body } = component.subject;
    const content = createHash(signer.hash).update(certificate.content(component));
    component.packets.push(
      tag === TAG.userId
        ? await signer.certify(body, subpackets)
        : await signer.sign(SIGNATURE_TYPES[tag] ?? TYPE.userId, content, subpackets),
    );
  }
  const hex = hexFingerprint(match.publicKey);
  agent.log(`openpgp: certified ${match.watched.key}@${match.version} with the fingerprint ${hex}`);
  if (history.get(certificate.primary)?.some(({ type }) => type === TYPE.revocation))
    agent.log('openpgp: the certificate stays revoked');
  if (expiry && !subkey) reportEarlierExpiries(agent, history, expiry);
  return armored(target);
}

/** A new expiry also renews the subkey bindings that have a weak hash, and keeps their own expiry. */
function planWhole(
  history: History,
  { primary }: Certificate,
  userId: Component | undefined,
  expiry: number | undefined,
): Plan {
  const plan = planPrimary(history, primary, userId, expiry);
  if (expiry === undefined) return plan;
  const weak = [...history.keys()].filter((component) => isWeaklyBound(history, component));
  return new Map([...plan, ...weak.flatMap((subkey) => [...planSubkey(history, subkey, undefined)])]);
}

function currentBinding(history: History, component: Component): Signature | undefined {
  return component.subject.tag === TAG.subkey ? currentSignature(history, component) : undefined;
}

function isWeaklyBound(history: History, component: Component): boolean {
  const binding = currentBinding(history, component);
  if (binding === undefined) return false;
  return weakHashOf(binding) !== undefined || weakBackSignature(binding) !== undefined;
}

/** Only warns if the subkey cannot sign, because the new binding still serves its expiry and other verifiers. */
async function withStrongBackSignature(
  agent: Agent,
  { certificate, history }: { certificate: Certificate; history: History },
  component: Component,
  subpackets: Buffer[],
  time: number,
): Promise<Buffer[]> {
  const binding = currentBinding(history, component);
  const weakHash = binding && weakBackSignature(binding);
  if (weakHash === undefined) return subpackets;
  try {
    const { body } = await backSignature(agent, certificate, component, time);
    return [
      ...subpackets.filter((one) => !isBackSignature(one)),
      subpacket(SUBPACKET.embeddedSignature, body),
    ];
  } catch (error) {
    agent.log(
      `openpgp: warning: ${nameOf(component)} keeps its ${weakHash} back-signature, so sqv and apt 3 reject what it signs: ${describeError(error)}`,
    );
    return subpackets;
  }
}

/** Searches all of the workload's keys, because the settings select the primary key. */
async function backSignature(
  agent: Agent,
  certificate: Certificate,
  subkey: Component,
  time: number,
): Promise<Packet> {
  const version = (await candidates(agent, new Settings({}))).find((one) => isKeyOf(one, subkey.subject));
  if (version === undefined) {
    throw new Error('import the subkey, let this workload sign with it, and renew the certificate again');
  }
  const publicKey = { ...subkey.subject, certificate: certificate.packets };
  const signer = new Signer(agent, { ...version, publicKey }, time, undefined);
  const content = createHash(signer.hash).update(certificate.content(subkey));
  return await signer.sign(TYPE.backSignature, content, []);
}

function isBackSignature(encoded: Buffer): boolean {
  return typeOf(new Reader(encoded).sized()) === SUBPACKET.embeddedSignature;
}

/** Returns the whole file with the revocation, because apt and sqv cannot merge a bare one. */
export async function revoke(agent: Agent, settings: Settings, time: number): Promise<string> {
  const target = await existing(agent, settings);
  const { match, certificate } = target;
  const subkey = chosenSubkey(certificate, settings);
  const revoked = subkey ?? certificate.primary;
  const signer = new Signer(agent, match, time, settings.text('digest-algo'));
  const signature = await signer.sign(
    subkey ? TYPE.subkeyRevocation : TYPE.revocation,
    createHash(signer.hash).update(certificate.content(revoked)),
    [subpacket(SUBPACKET.revocationReason, [settings.flag('superseded') ? SUPERSEDED : UNSPECIFIED])],
  );
  // rpm requires a subkey's binding directly after it. A key's revocation comes first.
  if (subkey) revoked.packets.push(signature);
  else revoked.packets.unshift(signature);
  return armored(target);
}

function requestedChange(
  settings: Settings,
  time: number,
): { userId: Packet | undefined; expiry: number | undefined } {
  const text = settings.text('public-key') ? settings.text('user-id') : settings.required('user-id');
  const expires = settings.text('expires');
  if (text === undefined && expires === undefined) throw new UsageError('give --user-id, --expires or both');
  const expiry = expires === undefined ? undefined : expiryOf(expires, time);
  if (text === undefined) return { userId: undefined, expiry };
  if (settings.text('subkey')) throw new UsageError('a subkey has no user ID: give --subkey only --expires');
  if (!/^\P{Cc}{1,255}$/u.test(text.trim()))
    throw new UsageError('--user-id: give one line of up to 255 characters');
  return { userId: { tag: TAG.userId, body: Buffer.from(text.trim()) }, expiry };
}

async function created(agent: Agent, settings: Settings, time: number): Promise<Target> {
  const key = settings.required('key');
  const [version] = await candidates(agent, settings);
  if (version === undefined) throw new UsageError(`${key} has no version ${settings.text('key-version')}`);
  const { publicKey } = new Signer(agent, version, time, settings.text('digest-algo'));
  const match = { ...version, publicKey: { ...publicKey, certificate: [publicKey] } };
  return { match, certificate: new Certificate(publicKey, []), all: [[publicKey]] };
}

async function existing(agent: Agent, settings: Settings, { preferActive = false } = {}): Promise<Target> {
  const file = settings.required('public-key');
  const all = readCertificates(file, { complete: true });
  const found = await matches(agent, settings, keysOf(all));
  const primaries = found.filter(({ publicKey }) => publicKey.tag === TAG.key);
  const [match] = primaries;
  if (match === undefined)
    throw new UsageError(
      `${found[0]?.watched.key} is a subkey in ${file}: only its primary key can certify or revoke it`,
    );
  const rivals =
    preferActive && match.state === 'active'
      ? primaries.filter(({ state }) => state === 'active')
      : primaries;
  if (rivals.some(({ publicKey }) => !publicKey.body.equals(match.publicKey.body)))
    throw new UsageError(
      `${file} has several certificates of ${match.watched.key}: choose with --key-version or --local-user`,
    );
  const copies = all.filter((packets) => isCopy(packets, match));
  return { match, certificate: new Certificate(match.publicKey, copies), all };
}

function isCopy([first]: readonly Packet[], { publicKey }: Match): boolean {
  return first?.body.equals(publicKey.body) === true;
}

/** Writes a block for each certificate, as `cat` would. */
function armored({ match, certificate, all }: Target): string {
  const position = all.findIndex((packets) => isCopy(packets, match));
  return all
    .filter((packets) => !isCopy(packets, match))
    .toSpliced(position, 0, certificate.packets)
    .map((packets) => armor('PUBLIC KEY BLOCK', packets))
    .join('');
}

function chosenSubkey({ components }: Certificate, settings: Settings): Component | undefined {
  const id = settings.text('subkey');
  if (id === undefined) return undefined;
  const subkeys = components.filter(({ subject }) => subject.tag === TAG.subkey);
  const named = subkeys.filter(({ subject }) => hasId(subject, id));
  if (named.length === 1) return named[0];
  const known = subkeys.map(({ subject }) => hexFingerprint(subject)).join(', ');
  throw new UsageError(`--subkey: name one subkey of the certificate, which has ${known || 'none'}`);
}

function verifiedHistory({ match, certificate }: Target, settings: Settings): History {
  const key = createPublicKey({ key: { ...match.jwks[0] }, format: 'jwk' });
  try {
    const history = new Map(certificate.components.map((one) => [one, certificate.selfSignatures(one, key)]));
    // A damaged creation time changes the fingerprint, so that the key's own signatures seem to be another's.
    const isSigned = certificate.packets.some(({ tag }) => tag === TAG.signature);
    if (isSigned && [...history.values()].flat().length === 0) throw new Error('it has no self-signature');
    return history;
  } catch (error) {
    throw new UsageError(
      `${settings.text('public-key')} is damaged or was altered: ${describeError(error)}: use your own copy of the certificate`,
    );
  }
}

/** Verifiers use the newest self-signature, and disagree about two of the same second. */
async function timeAfter(earlier: number, time: number, settings: Settings): Promise<number> {
  if (time > earlier) return time;
  if (time < earlier || settings.text('time'))
    throw new UsageError(
      `the change must be later than the self-signature of ${isoTime(earlier)}: check the clock and --time`,
    );
  await sleep(1000);
  return time + 1;
}

function reportEarlierExpiries(agent: Agent, history: History, expiry: number): void {
  for (const component of history.keys()) {
    if (component.subject.tag !== TAG.subkey) continue;
    const lifetime = currentSignature(history, component)?.subpackets.get(SUBPACKET.keyLifetime);
    const end = component.subject.body.readUInt32BE(1) + (lifetime?.readUInt32BE() || Infinity);
    if (end < expiry)
      agent.log(`openpgp: ${nameOf(component)} keeps its expiry of ${isoTime(end)}: extend it with --subkey`);
  }
}

function isoTime(seconds: number): string {
  return new Date(seconds * 1000).toISOString();
}
