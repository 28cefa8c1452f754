/** The baseline for the publication gateway: a bare `node:https` server with one document. */

import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { serveParent } from './child.ts';

export interface BareServerRequest {
  readonly certificate: string;
  readonly key: string;
  /** Alternating names and values. */
  readonly headers: readonly string[];
  readonly body: string;
}

let server: Server | undefined;
serveParent(
  ({ certificate, key, headers, body }: BareServerRequest) =>
    new Promise((resolve) => {
      const bytes = Buffer.from(body);
      const opened = createServer(
        { cert: certificate, key, minVersion: 'TLSv1.3', ALPNProtocols: ['http/1.1'] },
        (_request, response) => {
          response.writeHead(200, headers as string[]).end(bytes);
        },
      );
      server = opened;
      opened.listen(0, '127.0.0.1', () => resolve((opened.address() as AddressInfo).port));
    }),
  () => server?.closeAllConnections(),
);
