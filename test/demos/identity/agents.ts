/** The demo's Workload API providers: SPIRE, or a stand-in for machines that have not built it. */

import { buildSpire, IDENTITIES, Spire } from '../../counterparts/slow/spire.ts';
import { FakeIssuer } from '../../fakes/identity/issuers.ts';
import { FakeWorkloadApi } from '../../fakes/identity/workload-api.ts';
import { createTestPki } from '../../fakes/pki.ts';

export interface Agent extends AsyncDisposable {
  readonly name: string;
  /** Registers the broker's SVID for `uid`, or for the current user if undefined. Returns the Workload API address. */
  admitBroker(uid: number | undefined): Promise<string>;
  /** Returns a PEM X.509-SVID and key that outlive the demo without renewal. */
  mintX509(spiffeId: string): Promise<{ certificate: string; key: string }>;
  mintJwt(spiffeId: string, audience: string): Promise<string>;
  /** Returns the trust bundle as PEM. */
  bundle(): Promise<string>;
  /** Publishes the next X.509 and JWT authorities. */
  prepare(): Promise<void>;
  /** Activates the prepared authorities, and renews every SVID. */
  activate(): Promise<void>;
  /** Removes the old authorities from the bundle. */
  revoke(): Promise<void>;
}

const pemIn = (text: string, label: string): string =>
  new RegExp(`-----BEGIN ${label}-----[^-]+-----END ${label}-----\n`).exec(text)?.[0] ?? '';

export async function startSpire(): Promise<Agent> {
  const spire = await Spire.start(await buildSpire());
  const both = async (verb: string, which?: 'Prepared' | 'Old'): Promise<void> => {
    for (const kind of ['jwt', 'x509'] as const) {
      const id = which === undefined ? [] : ['-authorityID', await spire.authority(which, kind)];
      await spire.server('localauthority', kind, verb, ...id);
    }
  };
  return {
    name: 'SPIRE',
    admitBroker: (uid) => spire.admit(uid, IDENTITIES['broker']!),
    mintX509: async (spiffeId) => {
      const text = await spire.server('x509', 'mint', '-spiffeID', spiffeId, '-ttl', '20m');
      return { certificate: pemIn(text, 'CERTIFICATE'), key: pemIn(text, 'PRIVATE KEY') };
    },
    mintJwt: (spiffeId, audience) =>
      spire.server('jwt', 'mint', '-spiffeID', spiffeId, '-audience', audience, '-ttl', '20m'),
    bundle: () => spire.server('bundle', 'show', '-format', 'pem'),
    prepare: () => both('prepare'),
    activate: async () => {
      await both('activate', 'Prepared');
      await both('taint', 'Old');
    },
    revoke: () => both('revoke', 'Old'),
    [Symbol.asyncDispose]: () => spire.stop(),
  };
}

export async function startStandIn(): Promise<Agent> {
  const authority = async (subject: string) => ({
    x509: await createTestPki({ trustDomain: 'example.org', subject }),
    jwt: new FakeIssuer('jwt-svid'),
  });
  const [first, next] = [await authority('CN=first'), await authority('CN=next')];
  let [active, bundle] = [first, ''];
  const mintJwt = async (sub: string, audience: string) => active.jwt.mint({ sub, aud: [audience] });
  const mintX509 = async (spiffeId: string) => {
    const { certificatePem, keyPem } = await active.x509.issue({ spiffeId, dnsNames: ['lastmile.internal'] });
    return { spiffeId, certificate: certificatePem, key: keyPem };
  };
  const api = await FakeWorkloadApi.start({ jwtSvid: (audience, spiffeId) => mintJwt(spiffeId, audience) });
  const publish = async (...trusted: (typeof first)[]) => {
    bundle = trusted.map(({ x509 }) => x509.rootPem).join('');
    const jwks = JSON.stringify({ keys: trusted.map(({ jwt }) => jwt.jwk) });
    api.set({ x509Bundles: { 'example.org': bundle }, jwtBundles: { 'example.org': jwks } });
  };
  const issueBy = async (issuing: typeof first) => {
    active = issuing;
    api.set({ svids: await Promise.all(Object.values(IDENTITIES).map(mintX509)) });
  };
  await publish(first);
  await issueBy(first);
  return {
    name: 'stand-in',
    admitBroker: async () => api.address,
    mintX509,
    mintJwt,
    bundle: async () => bundle,
    prepare: () => publish(first, next),
    activate: () => issueBy(next),
    revoke: () => publish(next),
    [Symbol.asyncDispose]: async () => api.stop(),
  };
}
