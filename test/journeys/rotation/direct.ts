/** The consumers that need no agent: the SDK, the CLI and a JWKS verifier. */

import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { createRemoteJWKSet, customFetch, EmbeddedJWK, jwtVerify } from 'jose';
import { expect } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { installedSdk } from '../harness/packages.ts';
import type { Site } from '../harness/site.ts';
import { AdoptedKey } from './adopted.ts';
import { Consumer, ENCRYPTION, SIGNING } from './consumer.ts';
import { send } from './http.ts';

export function connectOptions(site: Site, name: string, listener: 'target' | 'control') {
  const profile = JSON.parse(site.read(`.lastmile/client/${name}.json`).toString());
  const file = (field: string) => resolve(site.path('.lastmile'), profile[field]);
  return {
    target: profile[listener],
    brokerId: profile.brokerId,
    svid: {
      certificateFile: file('certificate'),
      keyFile: file('key'),
      trustBundleFile: file('trustBundle'),
    },
    deadlineMs: 100_000,
  };
}

/** Uses the SDK of the installed client package. */
abstract class SdkUser extends Consumer {
  protected client!: LastmileClient;

  async start() {
    const installed = createRequire(await installedSdk());
    this.client = await installed('lastmile-client').connect(connectOptions(this.site, this.name, 'target'));
  }

  override async restart() {
    await this.stop();
    await this.start();
  }

  override async stop() {
    this.client?.close();
  }
}

export class Sdk extends SdkUser {
  readonly creates = { sign: SIGNING, data: ENCRYPTION };
  override readonly operations = ['sign', 'verify', 'encrypt', 'decrypt', 'decrypt-raw', 're-encrypt'];
  override readonly pauseMs = 1000;
  readonly #adopted = new AdoptedKey(this.site);

  override async configure() {
    await super.configure();
    await this.#adopted.putOnTokens();
  }

  override async start() {
    await super.start();
    await this.#adopted.adopt();
  }

  override async beginRotation() {
    await super.beginRotation();
    await this.#adopted.rotate();
  }

  override async restart() {
    await super.restart();
    await this.#adopted.migrate(this.client);
  }

  async request(message: string) {
    const { signature, version } = await this.client.sign({ key: 'sdk/sign', message });
    await this.#adopted.read(this.client);
    const data = { key: 'sdk/data', encryptionContext: { customer: message } };
    const encrypted = await this.client.encrypt({ ...data, plaintext: message });
    const readBack = async () => {
      const [{ valid }, { plaintext }] = await Promise.all([
        this.client.verify({ key: 'sdk/sign', version, message, signature }),
        this.client.decrypt({ ...data, ciphertext: encrypted.ciphertext }),
      ]);
      expect([valid, Buffer.from(plaintext).toString()]).toEqual([true, message]);
    };
    return { versions: [version, encrypted.version], readBack };
  }
}

export class Cli extends Consumer {
  readonly creates = { sign: SIGNING, data: ENCRYPTION };
  override readonly operations = ['sign', 'verify', 'encrypt', 'decrypt'];
  override readonly pauseMs = 6000;

  async start() {
    // Nothing runs between requests.
  }

  async request(text: string) {
    const [cli, file] = [this.site.as('cli'), this.write(text, text)];
    const signed = await cli.json(`sign cli/sign ${file} --out ${file}.sig`);
    const encrypted = await cli.json(`encrypt cli/data ${file} --out ${file}.enc`);
    const readBack = async () => {
      await this.#inProcess(
        `verify cli/sign ${file} --signature ${file}.sig --key-version ${signed.version}`,
      );
      expect(await this.#inProcess(`decrypt cli/data ${file}.enc`)).toBe(text);
    };
    return { versions: [signed.version, encrypted.version], readBack };
  }

  /** A process for each file after each event would take minutes. */
  async #inProcess(words: string): Promise<string> {
    const { code, out, err } = await typeIn(this.site.directory, `${words} --as cli`.split(' '));
    expect(code, err).toBe(0);
    return out;
  }
}

export class JwksVerifier extends SdkUser {
  readonly creates = { tokens: SIGNING };
  override readonly pauseMs = 1000;
  #issuer = '';
  #keySet!: ReturnType<typeof createRemoteJWKSet>;

  override async configure() {
    const port = await freePort();
    this.#issuer = `https://localhost:${port}/tokens`;
    await this.site.addWorkload(this.name, ['sign-jwt']);
    this.addKeySettings({ publish: { as: 'tokens', maxAge: '15s' }, rotation: { overlap: '15s' } });
    await this.run(
      'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout tls.key -out tls.pem -subj /CN=localhost -addext subjectAltName=DNS:localhost',
    );
    this.site.editConfig((config) => {
      const [certificate, key] = [this.path('tls.pem'), this.path('tls.key')];
      config.listen.publication = { address: `127.0.0.1:${port}`, name: 'localhost', certificate, key };
    });
  }

  override async start() {
    await super.start();
    // jose counts the age from the end of a fetch, so a slow fetch needs a margin below `maxAge`.
    this.#keySet = createRemoteJWKSet(new URL(`${this.#issuer}/jwks.json`), {
      cacheMaxAge: 3000,
      [customFetch]: async (url) => new Response((await send(url, { ca: this.read('tls.pem') })).content),
    });
  }

  async request(subject: string) {
    const [issuer, audience] = [this.#issuer, 'https://bank.example'];
    const claims = { iss: issuer, sub: subject, aud: audience };
    const { jwt, version } = await this.client.signJwt({ key: 'jwks/tokens', claims, lifetimeSeconds: 3600 });
    const readBack = () => jwtVerify(jwt, this.#keySet, { issuer, audience, subject, algorithms: ['ES256'] });
    await readBack();
    const dpop = { type: 'dpop+jwt', embedJwk: true, claims: { htm: 'GET', htu: audience } };
    const proof = await this.client.signJwt({ key: 'jwks/tokens', ...dpop, lifetimeSeconds: 3600 });
    await jwtVerify(proof.jwt, EmbeddedJWK, { typ: dpop.type });
    return { versions: [version], readBack };
  }
}
