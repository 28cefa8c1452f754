/** Serves the KeyUse API without TLS, so that a client needs no identity, attestation or proof code. */

import { codec, declaredMethods } from '../../../proto/codec.ts';
import { unaryMethod } from '../../unary-method.ts';
import type { Service } from '../core/service.ts';
import { forward, type KeyUseRequest } from './forward.ts';
import { decoded, GrpcServer } from './server.ts';
import { serveSignStream } from './sign-stream.ts';

export const GRPC: Service = {
  name: 'grpc',
  summary: 'Serve the KeyUse API without TLS, for gRPC clients in any language',
  options: [],
  variables: (socket) => ({ LASTMILE_GRPC_TARGET: `unix://${socket}` }),
  start(agent) {
    const server = new GrpcServer((message) => agent.log(`grpc: ${message}`));
    server.duplex('/lastmile.v1.KeyUse/SignStream', (stream) => serveSignStream(agent, server, stream));
    for (const { service, name, streaming, requestType, responseType } of declaredMethods(['KeyUse'])) {
      if (streaming) continue;
      const method = unaryMethod<object, object>(service, name);
      const [requests, responses] = [codec<never, KeyUseRequest>(requestType), codec(responseType)];
      server.unary(method.path, async (bytes, caller) => {
        const response = await forward(agent, name, decoded(requests, bytes), caller, (request, options) =>
          agent.client.transport.unary(method, request, options),
        );
        // The transport has opened a sealed result, and only the agent had the key.
        return responses.encode({ ...response, sealedPlaintext: undefined });
      });
    }
    return server;
  },
};
