/** Validates the SPIFFE Workload API's responses and converts their DER to PEM. */

import { createPrivateKey, X509Certificate } from 'node:crypto';
import type protobuf from 'protobufjs';
import { alternativeNamesOf } from '../../common/text/alternative-names.ts';
import { loadDefinitions } from './definitions.ts';

export interface WorkloadSvid {
  readonly spiffeId: string;
  /** PEM, leaf first. */
  readonly certificate: string;
  /** PKCS#8, PEM. */
  readonly key: string;
}

/** Bundles by trust domain name. The map is always complete: an omitted domain is no longer trusted. */
export type Bundles = ReadonlyMap<string, string>;

export interface X509Context {
  /** The first is the workload's default identity. */
  readonly svids: readonly [WorkloadSvid, ...WorkloadSvid[]];
  /** PEM bundles of the SVIDs' own trust domains and of federated ones. */
  readonly bundles: Bundles;
}

let root: protobuf.Root | undefined;

/** Looks up a message type in workload.proto, which is loaded on first use. */
export function workloadMessage(name: string): protobuf.Type {
  root ??= loadDefinitions();
  return root.lookupType(name);
}

const decode = <T>(name: string, bytes: Buffer): T => workloadMessage(name).decode(bytes) as T;
type ByTrustDomain = Record<string, Uint8Array>;

/** @throws Error if the X509SVIDResponse has no SVID, or an unusable one */
export function readX509Context(bytes: Buffer): X509Context {
  const { svids, federatedBundles } = decode<{
    svids: { spiffeId: string; x509Svid: Uint8Array; x509SvidKey: Uint8Array; bundle: Uint8Array }[];
    federatedBundles: ByTrustDomain;
  }>('X509SVIDResponse', bytes);
  const bundles = byName(federatedBundles, pemOf);
  const [first, ...others] = svids.map(({ spiffeId, x509Svid, x509SvidKey, bundle }) => {
    if (x509Svid.length === 0 || x509SvidKey.length === 0 || bundle.length === 0)
      throw new Error('an X.509-SVID lacks its certificate, key or bundle');
    const certificate = pemOf(x509Svid);
    const leaf = new X509Certificate(certificate);
    const key = createPrivateKey({ key: Buffer.from(x509SvidKey), format: 'der', type: 'pkcs8' });
    if (!leaf.checkPrivateKey(key)) throw new Error('an X.509-SVID does not match its private key');
    if (alternativeNamesOf(leaf)?.split(', ').includes(`URI:${spiffeId}`) !== true) {
      throw new Error('an X.509-SVID is listed under a SPIFFE ID that it does not have');
    }
    bundles.set(trustDomainName(spiffeId), pemOf(bundle));
    return { spiffeId, certificate, key: key.export({ format: 'pem', type: 'pkcs8' }).toString() };
  });
  if (first === undefined) throw new Error('it holds no X.509-SVID');
  return { svids: [first, ...others], bundles };
}

export function readX509Bundles(bytes: Buffer): Bundles {
  const { bundles } = decode<{ bundles: ByTrustDomain }>('X509BundlesResponse', bytes);
  if (Object.keys(bundles).length === 0) throw new Error('it holds no bundle');
  return byName(bundles, pemOf);
}

/** Returns each bundle as unparsed JWKS text. */
export function readJwtBundles(bytes: Buffer): Bundles {
  const { bundles } = decode<{ bundles: ByTrustDomain }>('JWTBundlesResponse', bytes);
  if (Object.keys(bundles).length === 0) throw new Error('it holds no bundle');
  return byName(bundles, (jwks) => Buffer.from(jwks).toString());
}

export function readJwtSvid(bytes: Buffer): string {
  const svid = decode<{ svids: { svid: string }[] }>('JWTSVIDResponse', bytes).svids[0]?.svid ?? '';
  if (svid === '') throw new Error('it holds no JWT-SVID');
  return svid;
}

function byName(bundles: ByTrustDomain, read: (bytes: Uint8Array) => string): Map<string, string> {
  return new Map(Object.entries(bundles).map(([id, bytes]) => [trustDomainName(id), read(bytes)]));
}

/** Accepts the standard `spiffe://example.org` and the bare name that some agents send. */
function trustDomainName(id: string): string {
  const name = /^(?:spiffe:\/\/)?([a-z0-9._-]{1,255})(?:\/|$)/.exec(id)?.[1];
  if (name === undefined) throw new Error('it names an invalid trust domain');
  return name;
}

/** Converts concatenated DER certificates to PEM. */
function pemOf(der: Uint8Array): string {
  let pem = '';
  for (let at = 0; at < der.length;) {
    const certificate = new X509Certificate(der.subarray(at));
    const { raw } = certificate;
    // Node would also accept a PEM block anywhere in the bytes.
    if (!raw.equals(der.subarray(at, at + raw.length))) throw new Error('a certificate is not in DER');
    pem += certificate.toString();
    at += raw.length;
  }
  return pem;
}
