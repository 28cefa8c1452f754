/** Serves the workload's signing keys as a PKCS#11 token, to applications that load p11-kit-client.so. */

import { statSync } from 'node:fs';
import type { Service } from '../core/service.ts';
import { UsageError } from '../core/settings.ts';
import { Connection } from './connection.ts';
import { serveFrames } from './frames.ts';
import { Token } from './token.ts';

export const PKCS11: Service = {
  name: 'pkcs11',
  summary: 'Serve signing keys to PKCS#11 applications, through p11-kit-client.so',
  options: [
    { name: 'certificates', value: 'DIR', help: "folder with the keys' certificates and their issuers" },
  ],
  variables: (socket) => ({ P11_KIT_SERVER_ADDRESS: `unix:path=${socket}` }),
  start(agent) {
    const folder = agent.settings.text('certificates');
    if (folder !== undefined && !statSync(folder, { throwIfNoEntry: false })?.isDirectory())
      throw new UsageError(`--certificates: ${folder} is not a folder`);
    const token = new Token(agent, folder);
    return {
      accept(socket) {
        const connection = new Connection(agent, token);
        socket.on('close', () => connection.close());
        serveFrames(
          socket,
          (request) => connection.answer(request),
          (message) => agent.log(`pkcs11: ${message}`),
        );
      },
      close: () => token.close(),
    };
  },
};
