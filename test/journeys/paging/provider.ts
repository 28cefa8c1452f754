/** The identity provider of the jobs, whose keys the brokers fetch over HTTPS. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { sinkCertificates } from '../../fakes/audit/sinks.ts';
import { AUDIENCE, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type Site, spiffeId } from '../harness/site.ts';

export const JOB = spiffeId('kubernetes/ns/payments/sa/api');

export class Provider {
  /** If true, the provider still issues JWTs, but answers 503 to the brokers. */
  isUnreachable = false;
  /** If false, no job with a JWT starts. */
  hasJobs = true;
  #issuer = new FakeIssuer('kubernetes');
  #url = '';
  #ca = '';

  /** @param directory receives its certificate */
  static async start(opened: AsyncDisposableStack, directory: string): Promise<Provider> {
    const provider = new Provider();
    const { caFile, certificateFile, keyFile } = await sinkCertificates(directory, 'provider');
    const tls = { cert: readFileSync(certificateFile), key: readFileSync(keyFile) };
    const server = createServer(tls, (_, response) => {
      if (provider.isUnreachable) response.writeHead(503).end();
      else response.writeHead(200, { 'content-type': 'application/json' }).end(provider.#issuer.jwks);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    opened.defer(() => server.close().closeAllConnections());
    provider.#url = `https://localhost:${(server.address() as AddressInfo).port}/keys`;
    provider.#ca = readFileSync(caFile, 'utf8');
    return provider;
  }

  configure(site: Site): void {
    site.write(`${site.instance}/provider.ca`, this.#ca, 0o644);
    const keys = { jwks_file: undefined, jwks_url: this.#url, jwks_ca: 'provider.ca' };
    site.editConfig((config) => {
      config.attestation = { audience: AUDIENCE, self_signed: true, issuers: [this.#issuer.settings(keys)] };
    });
  }

  mint(): string {
    return this.#issuer.mint();
  }

  rotateKey(): void {
    this.#issuer = new FakeIssuer('kubernetes');
  }
}
