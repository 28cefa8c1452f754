/** A stand-in for the SDK with keys in memory, and a minimal SSH agent client. */

import { generateKeyPairSync, sign } from 'node:crypto';
import { connect } from 'node:net';
import type { CallOptions, LastmileClient, SignInput } from '../../../broker/client/client.ts';
import { sshKeyBlob, sshString, sshStrings, sshUint32 } from '../../../broker/proto/ssh-format.ts';

export const FAILURE = Buffer.of(5);
export const LIST = Buffer.of(11);

export const signRequest = (blob: Buffer, data: Buffer | string, flags = 0): Buffer =>
  Buffer.concat([Buffer.of(13), sshStrings(blob, data), sshUint32(flags)]);

export function keyVersion(version: number, algorithms = ['ES256'], state = 'active') {
  const pair = /^[RP]S/.test(algorithms[0]!)
    ? generateKeyPairSync('rsa', { modulusLength: 1024 })
    : generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const jwk = { ...pair.publicKey.export({ format: 'jwk' }) };
  return { version, algorithms, state, jwks: [jwk], blob: sshKeyBlob(jwk)!, ...pair };
}

/** The workload may sign with every key except `verify-only`. */
export function clientWith(keys: Record<string, ReturnType<typeof keyVersion>[]>) {
  const signed: (SignInput & CallOptions)[] = [];
  const client = {
    listKeys: async () =>
      Object.keys(keys).map((key) => ({ key, operations: [key === 'verify-only' ? 'verify' : 'sign'] })),
    async *watchKeys(watch: { keys: string[] }) {
      yield { keys: watch.keys.map((key) => ({ key, versions: keys[key] })) };
    },
    async sign(input: SignInput, options: CallOptions) {
      signed.push({ ...input, ...options });
      const key = keys[input.key]!.find(({ version }) => version === input.version)!.privateKey;
      const hash = `sha${input.algorithm.slice(2)}`;
      return { signature: sign(hash, input.message as Buffer, { key, dsaEncoding: 'ieee-p1363' }) };
    },
  };
  return { client: client as unknown as LastmileClient, signed };
}

export function sshClient(path: string) {
  const socket = connect(path);
  const chunks = socket[Symbol.asyncIterator]();
  let pending = Buffer.alloc(0);
  /** Resolves to undefined once the agent has closed the connection. */
  async function next(): Promise<Buffer | undefined> {
    while (pending.length < 4 || pending.length < 4 + pending.readUInt32BE()) {
      const { done, value } = await chunks.next();
      if (done) return undefined;
      pending = Buffer.concat([pending, value]);
    }
    const message = pending.subarray(4, 4 + pending.readUInt32BE());
    pending = pending.subarray(4 + message.length);
    return message;
  }
  function ask(message: Buffer): Promise<Buffer | undefined> {
    socket.write(sshString(message));
    return next();
  }
  return { socket, next, ask, [Symbol.dispose]: () => void socket.destroy() };
}
