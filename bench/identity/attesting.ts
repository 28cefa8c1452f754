/** Starts a broker that trusts a test issuer, and provides low-overhead gRPC clients built directly on `node:http2`. */

import { createPrivateKey, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { appendFile } from 'node:fs/promises';
import { type ClientHttp2Session, connect } from 'node:http2';
import { join } from 'node:path';
import { createSecureContext, type SecureContext } from 'node:tls';
import { selfSignedOrigin } from '../../broker/client/identity/self-signed.ts';
import { codec } from '../../broker/proto/codec.ts';
import { attestSigningInput, signWithKey } from '../../broker/proto/key-signature.ts';
import { attestationOf, type FakeIssuer } from '../../test/fakes/identity/issuers.ts';
import { type RunningInstance, startInstance } from '../../test/fakes/instance/instance.ts';
import { editYaml } from '../../test/fakes/instance-config.ts';

export const LANES = 32;
export const GET_IDENTITY = '/lastmile.v1.Attestation/GetIdentity';

const challengeOf = codec<never, { challenge: Buffer }>('lastmile.v1.GetChallengeResponse').decode;
const encodeAttest = codec<object, never>('lastmile.v1.AttestRequest').encode;
const credentialOf = codec<never, { credential: string }>('lastmile.v1.AttestResponse').decode;

export interface Holder {
  readonly secureContext: SecureContext;
  readonly key: KeyObject;
}

export function startAccepting(issuer: FakeIssuer): Promise<RunningInstance> {
  return startInstance({
    async prepare(directory) {
      const attestation = { ...attestationOf(directory, [issuer]), credential_lifetime: '1h' };
      await editYaml({ directory }, (yaml) => yaml.set('attestation', attestation));
      await appendFile(
        join(directory, 'policy.yaml'),
        `\n  - { id: jobs, workloads: ["spiffe://example.org/${issuer.name}/**"], keys: [payments/jwt], operations: [sign] }\n`,
      );
    },
  });
}

/** Generates a key with a self-signed certificate, as the SDK does. */
export async function newHolder({ directory }: RunningInstance): Promise<Holder> {
  const origin = await selfSignedOrigin({ trustBundleFile: join(directory, 'pki/ca.crt') }, Date.now);
  const { certificate: cert, key, trustBundle: ca } = await origin.read();
  return { secureContext: createSecureContext({ cert, key, ca }), key: createPrivateKey(key) };
}

/** Verifies the server's chain but not its name. */
export const tlsOptions = (secureContext: SecureContext) => ({
  secureContext,
  checkServerIdentity: () => undefined,
});

export class Connection implements Disposable {
  readonly #session: ClientHttp2Session;

  constructor(port: number, secureContext: SecureContext) {
    // Ignore session errors: pending calls fail with the same error.
    this.#session = connect(`https://127.0.0.1:${port}`, tlsOptions(secureContext)).on(
      'error',
      () => undefined,
    );
  }

  /** @throws Error if the response has no message */
  async call(path: string, message: Uint8Array = Buffer.alloc(0), metadata: object = {}): Promise<Buffer> {
    const frame = Buffer.concat([Buffer.alloc(5), message]);
    frame.writeUInt32BE(message.length, 1);
    const stream = this.#session.request({
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc',
      te: 'trailers',
      ...metadata,
    });
    const chunks: Buffer[] = [];
    let why: unknown;
    stream.on('data', (chunk: Buffer) => chunks.push(chunk)).end(frame);
    stream.on('response', (headers) => {
      why = headers['grpc-message'];
    });
    await once(stream, 'close');
    if (chunks.length === 0) throw new Error(`${path} was refused: ${decodeURIComponent(String(why))}`);
    return Buffer.concat(chunks).subarray(5);
  }

  /** @returns the credential */
  exchange(key: KeyObject, jwt: string): Promise<string> {
    return this.attest(key, 'oidc', () => Buffer.from(jwt));
  }

  /** @returns the credential */
  async attest(key: KeyObject, kind: string, contentFor: (challenge: Buffer) => Buffer): Promise<string> {
    const { challenge } = challengeOf(await this.call('/lastmile.v1.Attestation/GetChallenge'));
    const request = { challenge, evidence: [{ kind, content: contentFor(challenge) }], bindToKey: false };
    const keySignature = signWithKey(key, attestSigningInput(request));
    return credentialOf(
      await this.call('/lastmile.v1.Attestation/Attest', encodeAttest({ ...request, keySignature })),
    ).credential;
  }

  [Symbol.dispose](): void {
    this.#session.close();
  }
}

/** Runs `count` operations, `LANES` at a time, and returns the rate. Rejects at the first failure. */
export async function perSecond(
  count: number,
  operation: (number: number, lane: number) => Promise<unknown>,
): Promise<number> {
  let next = 0;
  const begun = performance.now();
  await several(LANES, async (lane) => {
    while (next < count) await operation(next++, lane);
  });
  return (count * 1000) / (performance.now() - begun);
}

export function several<T>(length: number, make: (number: number) => T): Promise<Awaited<T>[]> {
  return Promise.all(Array.from({ length }, (_, number) => make(number)));
}
