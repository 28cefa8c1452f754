/** The demo's OIDC issuers: jose, PyJWT, and imitations of GitHub Actions, GitLab CI and kubelet JWTs. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { exportJWK, generateKeyPair, type JWTPayload, SignJWT } from 'jose';
import { AUDIENCE, attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';

const [JOSE, PYJWT] = ['https://jose.example.org', 'https://python.example.org'];

export type Issuers = Awaited<ReturnType<typeof startIssuers>>;

export async function startIssuers() {
  const shaped = {
    github: new FakeIssuer('github', 'RS256'),
    gitlab: new FakeIssuer('gitlab', 'RS256'),
    kubernetes: new FakeIssuer('kubernetes', 'RS256'),
    people: new FakeIssuer('people'),
  };
  const { privateKey, publicKey } = await generateKeyPair('ES384');
  const keys = [{ ...(await exportJWK(publicKey)), kid: 'jose-1' }];

  // Prefer Debian's Python, which can import Debian's PyJWT.
  const python = spawn(
    existsSync('/usr/bin/python3') ? '/usr/bin/python3' : 'python3',
    [join(import.meta.dirname, 'issuer.py')],
    { stdio: ['pipe', 'pipe', 'inherit'] },
  );
  const closed = once(python, 'close');
  const [port] = await Promise.race([once(python.stdout, 'data'), closed.then(() => [])]);
  if (port === undefined) throw new Error('the Python issuer has ended: it needs PyJWT and cryptography');
  const pythonUrl = `http://127.0.0.1:${Number(String(port))}`;

  // With an audience, acts as a runner's ID token endpoint. Otherwise serves the jose issuer's JWKS.
  const server = createServer((request, response) => {
    const aud = new URL(request.url ?? '', JOSE).searchParams.get('audience');
    response.end(JSON.stringify(aud === null ? { keys } : { value: shaped.github.mint({ aud }) }));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  return {
    ...shaped,
    runnerEnv: {
      ACTIONS_ID_TOKEN_REQUEST_URL: `${url}/?api-version=2.0`,
      ACTIONS_ID_TOKEN_REQUEST_TOKEN: 'of the job',
    },
    jose: (claims: JWTPayload) =>
      new SignJWT({ iss: JOSE, sub: 'batch', aud: AUDIENCE, ...claims })
        .setProtectedHeader({ alg: 'ES384', kid: 'jose-1' })
        .setIssuedAt()
        .setExpirationTime('5m')
        .sign(privateKey),
    python: async (claims: JWTPayload = {}) => {
      const body = JSON.stringify({ iss: PYJWT, sub: 'assistant', aud: AUDIENCE, ...claims });
      return await (await fetch(pythonUrl, { method: 'POST', body })).text();
    },
    /** Returns the `attestation` section for the lastmile.yaml in `directory`. */
    attestation: (directory: string) => {
      const { issuers, ...rest } = attestationOf(directory, Object.values(shaped));
      const byUrl = [
        { name: 'jose', type: 'oidc', issuer: JOSE, jwks_url: `${url}/keys` },
        { name: 'python', type: 'oidc', issuer: PYJWT, jwks_url: `${pythonUrl}/keys` },
      ];
      return { ...rest, jwt_svid: true, issuers: [...issuers, ...byUrl] };
    },
    [Symbol.asyncDispose]: async () => {
      server.close();
      python.stdin.end();
      await closed;
    },
  };
}
