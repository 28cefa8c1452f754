/** Calls the agent's gRPC sockets with raw bytes, so that tests can also send malformed messages. */

import { once } from 'node:events';
import { connect } from 'node:http2';
import { createConnection } from 'node:net';
import { Client, credentials, type ServiceError } from '@grpc/grpc-js';
import { fromServiceError } from '../../../broker/client/transport/errors.ts';

const asIs = (bytes: Buffer): Buffer => bytes;

export function socketClient(socket: string) {
  const client = new Client(`unix://${socket}`, credentials.createInsecure());
  return {
    /** Rejects with a LastmileError whose `cause` is the gRPC error. */
    call: (
      path: string,
      request: Uint8Array,
      { deadlineMs = Infinity, signal = new AbortController().signal } = {},
    ) =>
      new Promise<Buffer>((resolve, reject) => {
        const options = { deadline: Date.now() + deadlineMs };
        const done = (error: ServiceError | null, response?: Buffer) =>
          error ? reject(fromServiceError(error)) : resolve(response!);
        const call = client.makeUnaryRequest(path, asIs, asIs, Buffer.from(request), options, done);
        signal.addEventListener('abort', () => call.cancel());
      }),
    stream: (path: string) => client.makeBidiStreamRequest(path, asIs, asIs),
    [Symbol.dispose]: () => client.close(),
  };
}

/** Sends `body` as the whole request, without adding gRPC's framing. @returns the gRPC status code */
export async function sendFrames(socket: string, path: string, body: Uint8Array): Promise<number> {
  const session = connect('http://localhost', { createConnection: () => createConnection(socket) });
  const request = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
  let code = Number.NaN;
  for (const event of ['response', 'trailers'])
    request.on(event, (headers) => (code = Number(headers['grpc-status'])));
  await once(request.resume().end(body), 'close');
  session.destroy();
  return code;
}
