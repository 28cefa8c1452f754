/** Verifies an X.509-SVID chain and returns the identity that it proves. */

import { createHash, hash, type KeyObject, type X509Certificate } from 'node:crypto';
import { parseSpiffeId, type SpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';
import { alternativeNamesOf } from '../../common/text/alternative-names.ts';
import { credentialKeyOf } from '../credential-key.ts';
import { IdentityError, type Lineage, type RenewalLine, type WorkloadIdentity } from '../identity.ts';
import { type ParsedCertificate, parseCertificate, parseWithOpenSsl } from './certificate.ts';
import { lineageOf, originIn } from './lineage.ts';
import { malleatedCertificate } from './malleability.ts';
import { checkNameConstraints } from './name-constraints.ts';
import { bundleFor, type RenewalTrust, type TrustBundle, type TrustBundles } from './trust-bundle.ts';

export const MAX_CHAIN = 5;
const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';
const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';
const ANY_EXTENDED_KEY_USAGE = '2.5.29.37.0';
const PURPOSES = { clients: CLIENT_AUTH, servers: SERVER_AUTH } as const;

/**
 * Validates an X.509-SVID by SPIFFE's rules (X509-SVID.md, sections 2 to 5) and by path validation (RFC 5280, section
 * 6), using only the authorities of the leaf's own trust domain.
 * This is a pure function. It does not prove possession of the leaf's key, which the TLS handshake does. The gateway
 * and the broker both call it, and the broker's result is authoritative.
 * @param chain DER, leaf first, each issued by the next; certificates after a bundle authority are ignored
 * @param now milliseconds since the epoch
 * @param isOwnKey recognises the broker's keys by the hex SHA-256 of their SubjectPublicKeyInfo
 * @throws IdentityError
 */
export function verifyX509Svid(
  chain: readonly Uint8Array[],
  bundles: TrustBundles,
  now: number,
  isOwnKey: (digest: string) => boolean = () => false,
): WorkloadIdentity {
  if (chain.length === 0) throw new IdentityError('SVID_MISSING', 'no X.509-SVID was presented');
  if (chain.length > MAX_CHAIN)
    throw new IdentityError('SVID_INVALID', `chain is longer than ${MAX_CHAIN}`, { rule: 'path-length' });
  const x509 = parseWithOpenSsl(chain[0]!);
  // Fast path: skip the second parser for the self-signed certificate of a workload that is about to attest.
  if (alternativeNamesOf(x509) === undefined && x509.subject === x509.issuer && !x509.ca) {
    throw invalid('a leaf must have one URI name, this one has 0');
  }
  const leaf = parseCertificate(chain[0]!, x509);
  const spiffeId = checkLeaf(leaf);
  const bundle = bundleFor(bundles, spiffeId.trustDomain);
  if (bundle === undefined) {
    const served = [bundles].flat().map(({ trustDomain }) => trustDomain);
    throw new IdentityError(
      'SVID_FOREIGN_TRUST_DOMAIN',
      `SPIFFE ID is not of the trust domain ${served.join(' or ')}`,
    );
  }
  return onAnyPath(leaf, chain.slice(1), withLimitedCas(bundle), (path, root) => {
    checkAuthorities(path, 'clients');
    const validity = checkValidity(path, now);
    const lineage = lineageOf(path, path.slice(1).map(keyDigest), isOwnKey);
    const facts = { ...validity, ...(lineage && { lineage }) };
    return identity(leaf, spiffeId, path, {
      ...facts,
      ...checkLimitedCas(path, { leaf, root }, spiffeId, bundle),
    });
  });
}

/**
 * Validates the path of a chain that the broker presents. It asks of the leaf only what a TLS client does.
 * @throws IdentityError
 */
export function verifyServerChain(
  [der = new Uint8Array(), ...above]: readonly Uint8Array[],
  bundle: TrustBundle,
  now: number,
): void {
  const leaf = parseCertificate(der);
  if (leaf.isCa) throw invalid('an authority certificate cannot identify a server');
  if (leaf.keyUsage?.bits.has('digitalSignature') === false) {
    throw invalid('key usage lacks digitalSignature');
  }
  if (leaf.extendedKeyUsage?.includes(SERVER_AUTH) === false) {
    throw invalid('extended key usage lacks serverAuth');
  }
  onAnyPath(leaf, above, bundle, (path) => {
    checkAuthorities(path, 'servers');
    checkValidity(path, now);
  });
}

/** Authorities may share a name and key but differ in dates or constraints. One path that passes `check` is enough. */
function onAnyPath<T>(
  leaf: ParsedCertificate,
  above: readonly Uint8Array[],
  anchors: TrustBundle,
  check: (path: readonly ParsedCertificate[], root: X509Certificate) => T,
): T {
  let refusal: IdentityError | undefined;
  for (const { below, root } of pathsOf(leaf, above, anchors)) {
    try {
      return check([...below, parsedRoot(root)], root);
    } catch (error) {
      if (!(error instanceof IdentityError)) throw error;
      refusal ??= error;
    }
  }
  throw refusal ?? noPathError(leaf, above, anchors);
}

/**
 * Returns the ID that an authority of the bundle has certified, and the path from the leaf to that authority.
 * It ignores all dates and the leaf's usages, so it may explain a refusal but must never admit a client.
 * @throws IdentityError
 */
export function traceChain(
  [der, ...above]: readonly Uint8Array[],
  bundle: TrustBundle,
): { readonly spiffeId: SpiffeId; readonly path: readonly ParsedCertificate[] } | undefined {
  if (der === undefined) return undefined;
  const leaf = parseCertificate(der);
  const spiffeId = spiffeIdOf(leaf);
  if (spiffeId.trustDomain !== bundle.trustDomain) return undefined;
  // A renewed root may share its key with an expired copy, which is then not at fault.
  const [found] = [...pathsOf(leaf, above, withLimitedCas(bundle))].sort(
    (a, b) => b.root.validToDate.getTime() - a.root.validToDate.getTime(),
  );
  if (found === undefined) return undefined;
  const path = [...found.below, parsedRoot(found.root)];
  checkAuthorities(path, 'clients');
  checkLimitedCas(path, { leaf, root: found.root }, spiffeId, bundle);
  return { spiffeId, path };
}

function withLimitedCas(bundle: TrustBundle): TrustBundle {
  const { roots, people, renewal } = bundle;
  const ofPeople = people?.prefix === undefined ? [] : people.roots;
  return { ...bundle, roots: roots.concat(ofPeople, renewal?.roots ?? []) };
}

interface LimitedCaFacts {
  readonly isFromPeopleCa?: true;
  readonly isFromRenewalCa?: true;
  readonly authorityKeys?: readonly string[];
}

/** Applies the limits of the renewal CA and the people CA. Compares keys, which another authority may have certified. */
function checkLimitedCas(
  path: readonly ParsedCertificate[],
  { leaf, root }: { readonly leaf: ParsedCertificate; readonly root: X509Certificate },
  spiffeId: SpiffeId,
  { people, renewal }: TrustBundle,
): LimitedCaFacts {
  const isInPath = (key: KeyObject): boolean => path.some((one) => one.x509.publicKey.equals(key));
  if (renewal?.keys.some(isInPath)) {
    const line = checkRenewed(leaf, spiffeId, root, renewal);
    // An investigation of the bootstrap CA must find the lines that it began.
    return { authorityKeys: [keyDigest(parsedRoot(root)), line.root], isFromRenewalCa: true };
  }
  if (!people?.roots.some(({ publicKey }) => isInPath(publicKey))) return {};
  if (people.prefix === undefined || !spiffeId.id.startsWith(`${people.prefix}/`)) {
    throw untrusted('the people CA is valid only on the control listener, for IDs under its prefix');
  }
  return { isFromPeopleCa: true };
}

/** Checks a path that has a key of the renewal CA. Its anchors allow no intermediates. */
function checkRenewed(
  leaf: ParsedCertificate,
  { id }: SpiffeId,
  root: X509Certificate,
  renewal: RenewalTrust,
): RenewalLine {
  if (!renewal.roots.includes(root)) {
    throw untrusted('the renewal CA is valid only on the workload listener, as its own root');
  }
  if (!renewal.workloads.has(id)) throw untrusted('the renewal CA is valid only for `renewal.workloads`');
  const [first] = originIn(leaf);
  if (first?.line === undefined || first.id !== id) {
    throw untrusted('a renewed certificate must descend from one with the same SPIFFE ID');
  }
  return first.line;
}

const parsedRoots = new WeakMap<X509Certificate, ParsedCertificate>();

/** Cached for the bundle's lifetime. The root's dates and constraints are still checked for every chain. */
function parsedRoot(root: X509Certificate): ParsedCertificate {
  const parsed = parsedRoots.get(root) ?? parseCertificate(root.raw, root);
  parsedRoots.set(root, parsed);
  return parsed;
}

/** Diagnoses why no path was found: a missing certificate, the wrong order, or an authority with a different key. */
function noPathError(
  leaf: ParsedCertificate,
  above: readonly Uint8Array[],
  bundle: TrustBundle,
): IdentityError {
  const left = above.map((der) => parseCertificate(der));
  let at = leaf.x509;
  let isInOrder = true;
  while (!bundle.roots.some((root) => at.checkIssued(root))) {
    const next = left.findIndex(({ x509 }) => at.checkIssued(x509));
    if (next < 0) {
      const named = left.find(({ x509 }) => x509.subject === at.issuer);
      if (named?.keyUsage?.bits.has('keyCertSign') === false) throw keyCertSignError();
      return untrusted(
        'chain does not lead to an authority of its trust domain: ' +
          `neither the chain nor the trust bundle has the certificate of ${nameOf(at.issuer)}`,
      );
    }
    isInOrder &&= next === 0;
    at = left.splice(next, 1)[0]!.x509;
  }
  return isInOrder
    ? untrusted(
        'chain does not lead to an authority of its trust domain: ' +
          `the key of ${nameOf(at.issuer)} in the trust bundle does not match`,
      )
    : untrusted('chain is not in order: the leaf first, then the issuer of each, nothing between', {
        rule: 'chain-order',
      });
}

/** OpenSSL puts each component on its own line, and Node gives undefined for an empty name. */
function nameOf(issuer = ''): string {
  return JSON.stringify(issuer.replaceAll('\n', ', ').slice(0, 200));
}

function identity(
  leaf: ParsedCertificate,
  spiffeId: SpiffeId,
  path: readonly ParsedCertificate[],
  facts: Validity & LimitedCaFacts & { readonly lineage?: Lineage },
): WorkloadIdentity {
  const authority = path.at(-1)!;
  const malleated = malleatedCertificate(leaf.raw, leaf.signature, path[1]!.x509.publicKey);
  return {
    spiffeId,
    credential: {
      type: 'x509-svid',
      sha256: createHash('sha256').update(leaf.raw).digest('hex'),
      keySha256: credentialKeyOf(leaf.x509.publicKey),
      aliases: malleated === undefined ? [] : [createHash('sha256').update(malleated).digest('hex')],
      serialNumber: leaf.x509.serialNumber,
      leafNotBefore: leaf.notBefore,
      authority: createHash('sha256').update(authority.raw).digest('hex'),
      authorityKeys: path.slice(1).map(keyDigest),
      ...facts,
    },
  };
}

const keyDigests = new WeakMap<ParsedCertificate, string>();

/** Cached because OpenSSL exports keys slowly and every chain ends in a root. */
function keyDigest(authority: ParsedCertificate): string {
  const digest =
    keyDigests.get(authority) ??
    hash('sha256', authority.x509.publicKey.export({ type: 'spki', format: 'der' }));
  keyDigests.set(authority, digest);
  return digest;
}

interface Validity {
  readonly notBefore: number;
  readonly notAfter: number;
}

/** Checks `now` against the period in which the whole path is valid, and returns that period. */
function checkValidity(path: readonly ParsedCertificate[], now: number): Validity {
  const notBefore = Math.max(...path.map((certificate) => certificate.notBefore));
  const notAfter = Math.min(...path.map((certificate) => certificate.notAfter));
  // The negated comparisons also reject an unparsable date (NaN).
  if (!(now <= notAfter))
    throw new IdentityError('SVID_EXPIRED', 'X.509-SVID or an authority of its chain has expired');
  if (!(now >= notBefore)) throw new IdentityError('SVID_NOT_YET_VALID', 'X.509-SVID is not valid yet');
  return { notBefore, notAfter };
}

/** Checks the requirements for a workload's leaf certificate (X509-SVID.md, sections 2, 4 and 5.2). */
function checkLeaf(leaf: ParsedCertificate): SpiffeId {
  if (leaf.isCa) throw invalid('an authority certificate cannot identify a workload');
  if (leaf.keyUsage === undefined || !leaf.keyUsage.critical)
    throw invalid('key usage is absent or not critical', { rule: 'key-usage' });
  if (!leaf.keyUsage.bits.has('digitalSignature'))
    throw invalid('key usage lacks digitalSignature', { rule: 'key-usage' });
  if (leaf.keyUsage.bits.has('keyCertSign') || leaf.keyUsage.bits.has('crlSign')) {
    throw invalid('key usage of a leaf has keyCertSign or cRLSign', { rule: 'key-usage' });
  }
  const usages = leaf.extendedKeyUsage;
  if (usages !== undefined && !(usages.includes(SERVER_AUTH) && usages.includes(CLIENT_AUTH))) {
    throw invalid('extended key usage must have both serverAuth and clientAuth', {
      rule: 'extended-key-usage',
    });
  }
  if (leaf.subjectIsEmpty && !leaf.alternativeNamesAreCritical) {
    throw invalid('subject is empty and the alternative name is not critical');
  }
  return spiffeIdOf(leaf);
}

function spiffeIdOf(leaf: ParsedCertificate): SpiffeId {
  const uris = leaf.alternativeNames.flatMap((name) => name.uniformResourceIdentifier ?? []);
  if (uris.length !== 1) throw invalid(`a leaf must have one URI name, this one has ${uris.length}`);
  const spiffeId = parse(uris[0]!);
  if (spiffeId.segments.length === 0) throw invalid('SPIFFE ID of a workload must have a path');
  // OpenSSL must see the same single URI. A parser differential would let one certificate carry two identities.
  const seen = (alternativeNamesOf(leaf.x509) ?? '').split(', ').filter((name) => name.startsWith('URI:'));
  if (seen.length !== 1 || seen[0] !== `URI:${spiffeId.id}`) throw invalid('alternative names are ambiguous');
  return spiffeId;
}

function parse(uri: string): SpiffeId {
  try {
    return parseSpiffeId(uri);
  } catch (cause) {
    if (cause instanceof SpiffeIdError) throw invalid(`SPIFFE ID: ${cause.message}`, { cause });
    throw cause;
  }
}

/**
 * Yields each path from the leaf through the presented intermediates, in order, to a bundle authority. All signatures
 * on the path are verified. The root is left unparsed so that one invalid root does not disqualify the others.
 */
function* pathsOf(
  leaf: ParsedCertificate,
  above: readonly Uint8Array[],
  bundle: TrustBundle,
): Iterable<{ readonly below: readonly ParsedCertificate[]; readonly root: X509Certificate }> {
  const path = [leaf];
  let current = leaf;
  for (let i = 0; ; i++) {
    for (const root of bundle.roots) {
      if (!current.x509.checkIssued(root)) continue;
      if (current.x509.verify(root.publicKey)) yield { below: [...path], root };
    }
    const next = above[i];
    if (next === undefined) return;
    const issuer = parseCertificate(next);
    if (!current.x509.checkIssued(issuer.x509)) return;
    if (!current.x509.verify(issuer.x509.publicKey)) throw untrusted('a signature in the chain is wrong');
    path.push(issuer);
    current = issuer;
  }
}

function checkAuthorities(path: readonly ParsedCertificate[], purpose: keyof typeof PURPOSES): void {
  let below = 0;
  for (let i = 1; i < path.length; i++) {
    const authority = path[i]!;
    const isRoot = i === path.length - 1;
    if (!authority.isCa) throw untrusted('a certificate of the chain is not an authority');
    // A trust anchor may lack key usage (RFC 5280, section 6.1.1 d); an intermediate may not (X509-SVID.md, 4.3).
    if (authority.keyUsage === undefined ? !isRoot : !authority.keyUsage.bits.has('keyCertSign')) {
      throw keyCertSignError();
    }
    if (!isRoot) checkSigningSvid(authority);
    const usages = authority.extendedKeyUsage;
    if (
      usages !== undefined &&
      !usages.includes(PURPOSES[purpose]) &&
      !usages.includes(ANY_EXTENDED_KEY_USAGE)
    ) {
      throw untrusted(`an authority of the chain may not vouch for ${purpose}`, {
        rule: 'extended-key-usage',
      });
    }
    if (authority.pathLength !== undefined && below > authority.pathLength) {
      throw untrusted('chain is longer than an authority allows', { rule: 'path-length' });
    }
    checkNameConstraints(authority, path.slice(0, i));
    // Count self-issued authorities too. This is stricter than RFC 5280, section 6.1.4 (l), and easier to verify.
    below += 1;
  }
}

/** An intermediate need not be an SVID, but one with a SPIFFE ID must satisfy X509-SVID.md, sections 2, 3.2 and 4.3. */
function checkSigningSvid({ alternativeNames, keyUsage }: ParsedCertificate): void {
  const uris = alternativeNames.flatMap((name) => name.uniformResourceIdentifier ?? []);
  if (!uris.some((uri) => uri.startsWith('spiffe:'))) return;
  if (uris.length > 1 || parse(uris[0]!).segments.length > 0)
    throw untrusted('an authority of the chain has a SPIFFE ID with a path, or several URI names');
  if (keyUsage?.critical !== true)
    throw untrusted('key usage of an authority of the chain is not critical', { rule: 'key-usage' });
}

type Details = ConstructorParameters<typeof IdentityError>[2];

function keyCertSignError(): IdentityError {
  return untrusted('an authority of the chain may not sign certificates', { rule: 'key-usage' });
}

function invalid(message: string, details?: Details): IdentityError {
  return new IdentityError('SVID_INVALID', message, details);
}

function untrusted(message: string, details?: Details): IdentityError {
  return new IdentityError('SVID_UNTRUSTED', message, details);
}
