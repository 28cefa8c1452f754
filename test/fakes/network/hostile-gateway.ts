/**
 * Simulates a compromised gateway in front of a real instance. It has the broker's TLS key, sees every call, and calls
 * the broker with the workload's certificate. It uses the workload's key only for that handshake, where a real gateway
 * would just report the chain.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type handleBidiStreamingCall, type handleUnaryCall, Server, ServerCredentials } from '@grpc/grpc-js';
import { METHODS } from '../../../broker/base/methods.ts';
import { type At, rawCall, rawClient } from '../instance/instance-clients.ts';

export interface SeenCall {
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly request: Buffer;
  readonly response: Buffer;
}

const asIs = (bytes: Buffer): Buffer => bytes;

export async function hostileGateway(at: At) {
  const upstream = rawClient(at, 'payments', 'target');
  const server = new Server();
  const gateway = {
    target: '',
    /** Unary calls that were served. */
    seen: [] as SeenCall[],
    /** The `lastmile-proof` of each stream. */
    streams: [] as unknown[],
    stripsProofs: false,
    /** Returns the messages to forward in place of one stream message. */
    forMessage: (message: Buffer): readonly Buffer[] => [message],
    /** Sends a call that the gateway itself originates. */
    send: ({ path, request, headers }: Omit<SeenCall, 'response'>) =>
      rawCall(upstream, path, request, undefined, headers),
    [Symbol.dispose]: () => {
      server.forceShutdown();
      upstream.close();
    },
  };
  for (const { path, streaming } of METHODS) {
    const unary: handleUnaryCall<Buffer, Buffer> = ({ request, metadata }, answer) => {
      if (gateway.stripsProofs) metadata.remove('lastmile-proof');
      upstream.makeUnaryRequest(path, asIs, asIs, request, metadata, (error, response) => {
        if (response !== undefined)
          gateway.seen.push({ path, request, response, headers: metadata.getMap() as SeenCall['headers'] });
        answer(error, response);
      });
    };
    const bidi: handleBidiStreamingCall<Buffer, Buffer> = (call) => {
      gateway.streams.push(call.metadata.get('lastmile-proof')[0]);
      const onward = upstream.makeBidiStreamRequest(path, asIs, asIs, call.metadata);
      call.on('data', (message: Buffer) => {
        for (const one of gateway.forMessage(message)) onward.write(one);
      });
      call.on('end', () => onward.end());
      onward.on('data', (answer: Buffer) => call.write(answer));
      onward.on('error', (error) => call.emit('error', error));
      onward.on('end', () => call.end());
    };
    server.register(path, streaming ? bidi : unary, asIs, asIs, streaming ? 'bidi' : 'unary');
  }
  const file = (name: string): Buffer => readFileSync(join(at.directory, 'pki', name));
  const tls = ServerCredentials.createSsl(
    file('ca.crt'),
    [{ cert_chain: file('broker.crt'), private_key: file('broker.key') }],
    true,
  );
  gateway.target = `127.0.0.1:${await promisify(server.bindAsync.bind(server))('127.0.0.1:0', tls)}`;
  return gateway;
}
