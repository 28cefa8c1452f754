/** Fakes the parties that vouch for callers: token issuers, an OpenID provider, a processor and a passkey. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { makePasskey } from '../../fakes/approvals/passkey.ts';
import { AUDIENCE, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { createSnp, SNP_MEASUREMENT } from '../../fakes/snp.ts';
import { type Site, spiffeId } from '../harness/site.ts';

export const amd = await createSnp();
export const passkey = makePasskey();
/** Changes the first byte of a report's measurement. */
export const FIXED_IMAGE = { [0x90]: 1 };

const github = new FakeIssuer('github');
const people = new FakeIssuer('people');
const google = new FakeIssuer('people');
const sso = new FakeIssuer('people');

/** No token expires during the journey, so expiry cannot pass for containment. */
const mint = (issuer: FakeIssuer, claims = {}) =>
  issuer.mint({ exp: Math.floor(Date.now() / 1000) + 3000, ...claims });

export const githubToken = (repository = 74) => mint(github, { repository_id: String(repository) });
export const userToken = (sub: string) => mint(people, { sub });
export const idToken = (iss: string) => mint(sso, { iss, aud: 'cli', sub: 'u1', groups: ['staff'] });
export const googleToken = (keyThumbprint: string) =>
  mint(google, { iss: 'https://accounts.google.com', sub: '107', aud: `${AUDIENCE}#${keyThumbprint}` });

/** Serves a device flow that logs in u1 at once, and returns the issuer's URL. */
export async function startProvider(opened: AsyncDisposableStack): Promise<string> {
  const server = createServer((request, response) => {
    const bodies: Record<string, object> = {
      '/.well-known/openid-configuration': {
        issuer,
        jwks_uri: `${issuer}/keys`,
        device_authorization_endpoint: `${issuer}/device`,
        token_endpoint: `${issuer}/token`,
        id_token_signing_alg_values_supported: ['ES256'],
      },
      '/keys': { keys: [sso.jwk] },
      '/device': {
        device_code: 'd',
        user_code: 'u',
        verification_uri: issuer,
        expires_in: 600,
        interval: 0.001,
      },
      '/token': { access_token: 'a', token_type: 'bearer', id_token: idToken(issuer) },
    };
    response.setHeader('content-type', 'application/json').end(JSON.stringify(bodies[request.url ?? '']));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  opened.defer(() => server.close().closeAllConnections());
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return issuer;
}

export function trustIssuers(site: Site, provider: string): void {
  for (const [name, { jwks }] of Object.entries({ github, people, google, sso }))
    site.write(`.lastmile/${name}.jwks`, jwks);
  const issuers = [
    github.settings(),
    people.settings(),
    { name: 'google', type: 'google', jwks_file: 'google.jwks', require: { sub: ['107'] } },
    {
      name: 'sso',
      type: 'oidc',
      issuer: provider,
      jwks_file: 'sso.jwks',
      audience: 'cli',
      spiffe_id: spiffeId('login/{sub}'),
      record: ['groups', 'name', 'email'],
    },
  ];
  const vms = {
    name: 'vms',
    type: 'snp',
    roots: site.write('.lastmile/amd-root.pem', amd.rootPem),
    intermediates: site.write('.lastmile/amd-chain.pem', amd.chainPem),
    min_tcb: { bootloader: 4, tee: 0, snp: 24, microcode: 219 },
    require: { product: ['Milan'], measurement: [SNP_MEASUREMENT, `01${SNP_MEASUREMENT.slice(2)}`] },
    measures_workload: true,
    spiffe_id: spiffeId('vms/ledger'),
  };
  site.editConfig((config) => {
    config.attestation = { audience: AUDIENCE, self_signed: true, issuers, hardware: [vms] };
  });
}
