/** Serves one SignStream call over a stream to the broker that survives renewals and failovers. */

import { setMaxListeners } from 'node:events';
import { codec } from '../../../proto/codec.ts';
import type { SignStreamRequest__Output } from '../../../proto/gen/lastmile/v1/SignStreamRequest.ts';
import { SignStream } from '../../sign-stream.ts';
import { invalidRequest } from '../../transport/errors.ts';
import type { Agent } from '../core/agent.ts';
import { forward } from './forward.ts';
import { callerOf, decoded, type GrpcServer, type Stream } from './server.ts';
import { callStatus, rpcStatus } from './status.ts';

const REQUEST = codec<never, SignStreamRequest__Output>('lastmile.v1.SignStreamRequest');
const RESPONSE = codec('lastmile.v1.SignStreamResponse');
/** A request counts until its response is written, so a client that does not read is not read either. */
const MAX_IN_FLIGHT = 256;

export function serveSignStream(agent: Agent, server: GrpcServer, stream: Stream): void {
  const upstream = new SignStream(agent.client.transport, MAX_IN_FLIGHT);
  const { deadline, signal } = callerOf(stream);
  setMaxListeners(0, signal);
  signal.addEventListener('abort', () => void upstream.end());
  let inFlight = 0;
  /** Set when no more requests are read. It runs once all are answered. */
  let finish: (() => void) | undefined;

  const outcomeOf = async ({ sign, timeoutMs }: SignStreamRequest__Output): Promise<object> => {
    try {
      if (!sign) throw invalidRequest('sign is missing');
      const caller = { signal, deadline: Math.min(deadline, timeoutMs ? Date.now() + timeoutMs : deadline) };
      const signing = forward(agent, 'SignStream', sign, caller, upstream.sign.bind(upstream));
      return { signed: await signing };
    } catch (error) {
      return { error: rpcStatus(server.logged(stream.getPath(), error)) };
    }
  };
  const stopReading = (then: () => void): void => {
    if (finish !== undefined) return;
    finish = then;
    stream.pause();
    if (inFlight === 0) finish();
  };
  const answered = (): void => {
    inFlight--;
    if (finish === undefined) stream.resume();
    else if (inFlight === 0) finish();
  };

  stream.on('end', () => stopReading(() => stream.end()));
  stream.on('data', (bytes: Buffer) => {
    try {
      const request = decoded(REQUEST, bytes);
      const { requestId } = request;
      if (requestId === '' || Buffer.byteLength(requestId) > 64)
        throw invalidRequest('request_id must be 1 to 64 bytes');
      if (++inFlight >= MAX_IN_FLIGHT) stream.pause();
      void outcomeOf(request).then((outcome) => {
        if (!signal.aborted) stream.write(RESPONSE.encode({ requestId, ...outcome }), answered);
      });
    } catch (error) {
      server.logged(stream.getPath(), error);
      stopReading(() => stream.emit('error', callStatus(error)));
    }
  });
}
