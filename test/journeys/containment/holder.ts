/** Collects the requests that the holder of some credentials can make at each broker. */

import { generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { expect } from 'vitest';
import { connect, type LastmileClient } from '../../../broker/client/client.ts';
import { connectControl } from '../../../broker/client/control-client.ts';
import type { ConnectOptions } from '../../../broker/client/transport/transport.ts';
import { passkeyAssertion } from '../../fakes/approvals/passkey.ts';
import { eventually, spiffeId } from '../harness/site.ts';
import { connectOptions } from '../rotation/direct.ts';
import { send } from '../rotation/http.ts';
import { type Deployment, GATED_KEY, KEY } from './deployment.ts';
import { githubToken, passkey } from './issuers.ts';

type Credential = Pick<ConnectOptions, 'svid' | 'selfSigned' | 'evidence' | 'onBehalfOf'>;

let counter = 0;

export class Holder {
  readonly #deployment: Deployment;
  readonly #requests = new Map<string, () => Promise<unknown>>();
  readonly #trustBundleFile: string;

  constructor(deployment: Deployment) {
    this.#deployment = deployment;
    this.#trustBundleFile = connectOptions(deployment.home, 'operator', 'control').svid.trustBundleFile;
  }

  /** Makes every request, and returns "allowed" or the reason for its failure. */
  async outcomes(): Promise<[request: string, outcome: string][]> {
    const outcomes: [string, string][] = [];
    for (const [name, request] of this.#requests)
      outcomes.push([name, await eventually(() => request().then(() => 'allowed', reasonOf))]);
    return outcomes;
  }

  /** Copies a profile's certificate and key, so that a later renewal does not change them. */
  copy(profile: string) {
    const { certificateFile, keyFile } = connectOptions(this.#deployment.home, profile, 'target').svid;
    return this.svid(readFileSync(certificateFile), readFileSync(keyFile));
  }

  svid(certificate: string | Buffer, key: string | Buffer) {
    const files = { certificateFile: this.#save(certificate), keyFile: this.#save(key) };
    return { svid: { ...files, trustBundleFile: this.#trustBundleFile } };
  }

  newKey() {
    return {
      selfSigned: { keyFile: this.#save(newKeyPair().privateKey), trustBundleFile: this.#trustBundleFile },
    };
  }

  signs(name: string, credential: Credential): void {
    this.#add(`${name} signs`, 'target', connect, credential, (client) =>
      client.sign({ key: KEY, algorithm: 'ES256', message: Buffer.from(name) }),
    );
  }

  reads(name: string, credential: Credential): void {
    this.#add(`${name} reads`, 'control', connectControl, credential, (client) =>
      client.admin('ListFreezes', {}),
    );
  }

  /** Each request lifts a freeze that the administrator has just set at the same broker. */
  administers(name: string, credential: Credential): void {
    this.reads(name, credential);
    this.#add(`${name} unfreezes`, 'control', connectControl, credential, async (client, target) => {
      const freeze = { kind: 'workload', subject: spiffeId(`decoy/${counter++}`), reason: 'decoy' };
      await using operator = await connectControl({
        ...connectOptions(this.#deployment.home, 'operator', 'control'),
        target,
      });
      // A refusal of the administrator must not pass for a refusal of the holder.
      await operator.admin('Freeze', freeze).catch((cause) => {
        throw new Error(`cannot freeze the decoy: ${cause}`, { cause });
      });
      await client.admin('Unfreeze', freeze);
    });
  }

  logsIn(name: string, credential: Credential): void {
    this.#add(`${name} logs in`, 'target', connect, credential, (client) =>
      this.#certify(client, 'responder'),
    );
  }

  /** Exchanges an ID token for a login certificate at one broker. */
  async deriveLogin(credential: Credential, role: string, broker: number) {
    await using client = await connect({ ...this.#address(broker, 'target'), ...credential });
    return await this.#certify(client, role);
  }

  /** Signs the approver in at each broker, and keeps only the cookies. */
  async votes(name: string): Promise<void> {
    const { pages, opened } = this.#deployment;
    const host = `localhost:${pages.ports[0]}`;
    const origin = `https://${host}`;
    for (const [broker, port] of pages.ports.entries()) {
      const agent = opened.adopt(new Agent({ keepAlive: true, ca: pages.ca }), (one) => one.destroy());
      const call = (path: string, body: object, cookie = '') => {
        const headers = { host, origin, cookie, 'content-type': 'application/json' };
        return send(`https://localhost:${port}/api/${path}`, { agent, headers }, body);
      };
      const { body } = JSON.parse((await call('sign-in-challenge', {})).content);
      const challenge = Buffer.from(body.challenge, 'base64url');
      const { headers } = await call(
        'sign-in',
        passkeyAssertion(passkey, { challenge, origin, rpId: 'localhost' }),
      );
      const [cookie] = headers['set-cookie'][0].split(';');
      this.#requests.set(`${name} lists approvals at broker ${broker + 1}`, () =>
        call('approvals', {}, cookie),
      );
      this.#requests.set(`${name} rejects a request at broker ${broker + 1}`, async () =>
        call('reject', { id: await this.#requestApproval(broker), reason: 'no' }, cookie),
      );
    }
  }

  async #requestApproval(broker: number): Promise<string> {
    // A rejection starts a cooldown for its requester, so each request comes from another repository.
    const jwt = githubToken(1000 + counter++);
    const evidence = { from: 'callback', get: () => jwt } as const;
    await using client = await connect({ ...this.#address(broker, 'target'), ...this.newKey(), evidence });
    const message = Buffer.from(`release ${counter++}`);
    const refusal = await client
      .sign({ key: GATED_KEY, algorithm: 'ES256', message })
      .catch((error) => error);
    expect(refusal.reason).toBe('APPROVAL_REQUIRED');
    return refusal.metadata.approval;
  }

  /** Adds the request at each broker, once on a connection that stays open and once on a new one. */
  #add<Client extends AsyncDisposable>(
    name: string,
    listener: 'target' | 'control',
    open: (options: ConnectOptions) => Promise<Client>,
    credential: Credential,
    request: (client: Client, target: string) => Promise<unknown>,
  ): void {
    for (const broker of this.#deployment.sites.keys()) {
      const options = { ...this.#address(broker, listener), ...credential };
      let kept: Client | undefined;
      this.#requests.set(`${name} at broker ${broker + 1}, still connected`, async () => {
        kept ??= this.#deployment.opened.use(await open(options));
        await request(kept, options.target);
      });
      this.#requests.set(`${name} at broker ${broker + 1}, newly connected`, async () => {
        await using client = await open(options);
        await request(client, options.target);
      });
    }
  }

  #address(broker: number, listener: 'target' | 'control') {
    const { svid: _, ...address } = connectOptions(this.#deployment.sites[broker]!, 'operator', listener);
    return address;
  }

  async #certify(client: LastmileClient, role: string) {
    const { publicKey, privateKey } = newKeyPair();
    const signer = { key: 'people/ca', profile: 'person', lifetimeSeconds: 3600 };
    const { pem } = await client.signCertificate({
      ...signer,
      publicKey,
      uris: [spiffeId(`sso/${role}/u1`)],
    });
    return this.svid(pem, privateKey);
  }

  #save(content: string | Buffer): string {
    return this.#deployment.home.write(`copies/${counter++}.pem`, content);
  }
}

const newKeyPair = () =>
  generateKeyPairSync('ec', {
    namedCurve: 'P-256',
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  });

/** @throws the error if the broker made no decision, so that the request is repeated */
function reasonOf(error: Error & { code?: string; reason?: string }): string {
  if (['UNAVAILABLE', 'RESOURCE_EXHAUSTED', 'ECONNRESET'].includes(error.code ?? '')) throw error;
  if (error.reason !== undefined) return `${error.reason}: ${error.message}`;
  return /"reason":"([^"]+)"/.exec(error.message)?.[1] ?? String(error);
}
