/** Serves the workload's signing keys as a PKCS#11 token, to applications that load p11-kit-client.so. */

import { accessSync, constants, mkdirSync } from 'node:fs';
import { type Agent, describeError } from '../core/agent.ts';
import type { Service } from '../core/service.ts';
import { UsageError } from '../core/settings.ts';
import { CERTIFICATES_OPTION, certificateFolder } from './certificates.ts';
import { Connection } from './connection.ts';
import { CurrentFiles } from './current-files.ts';
import { serveFrames } from './frames.ts';
import { Token } from './token.ts';

export const PKCS11: Service = {
  name: 'pkcs11',
  summary: 'Serve signing keys to PKCS#11 applications, through p11-kit-client.so',
  options: [
    CERTIFICATES_OPTION,
    { name: 'current', value: 'DIR', help: "write each key's current certificate and URI to DIR/KEY/" },
    {
      name: 'reload-command',
      value: 'COMMAND',
      help: 'shell command to run after the files in --current change',
    },
    { name: 'key-pool', value: 'PREFIX', help: 'answer C_GenerateKeyPair with an unused key under PREFIX' },
  ],
  variables: (socket) => ({ P11_KIT_SERVER_ADDRESS: `unix:path=${socket}` }),
  async start(agent) {
    const folder = certificateFolder(agent.settings);
    const token = new Token(agent, folder, currentFiles(agent));
    if (folder !== undefined) await token.start();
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

function currentFiles({ settings, log }: Agent): CurrentFiles | undefined {
  const [folder, command] = [settings.text('current'), settings.text('reload-command')];
  if (folder === undefined) {
    if (command !== undefined) throw new UsageError('--reload-command needs --current');
    return undefined;
  }
  if (settings.text('certificates') === undefined) throw new UsageError('--current needs --certificates');
  try {
    mkdirSync(folder, { recursive: true });
    accessSync(folder, constants.W_OK);
  } catch (error) {
    throw new UsageError(`--current: ${folder} is not a writable folder: ${describeError(error)}`);
  }
  return new CurrentFiles(log, folder, command);
}
