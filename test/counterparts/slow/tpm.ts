import { once } from 'node:events';
import { chmodSync, mkdirSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import type { ChildUser } from '../../../hsm-adapters/processes/child-side.ts';
import { freePorts } from '../../fakes/network/free-port.ts';
import { Daemon } from '../../with-tools/modules/daemon.ts';
import {
  give,
  LIBRARIES,
  ownDirectory,
  pinFile,
  removeDirectory,
  run,
} from '../../with-tools/modules/machine.ts';

export const TPM_MODULE = `${LIBRARIES}/libtpm2_pkcs11.so.1`;
const SO_PIN = 'sopin123';
const PIN = 'userpin1';

/**
 * A software TPM with one token, for one process of `user` at a time. It has no resource manager, because D-Bus rejects
 * a user id without a name.
 */
export interface SoftTpm {
  readonly directory: string;
  readonly label: string;
  readonly pin: string;
  readonly environment: Readonly<Record<string, string>>;
  stop(): Promise<void>;
}

export async function startSoftTpm(user: ChildUser | undefined): Promise<SoftTpm> {
  const directory = ownDirectory('tpm', user);
  for (const name of ['state', 'store']) {
    mkdirSync(join(directory, name));
    give(join(directory, name), user);
  }
  const home = { XDG_CONFIG_HOME: directory, HOME: directory };
  const state = join(directory, 'state');
  run('swtpm_setup', ['--tpm2', '--tpmstate', state, '--pcr-banks', 'sha256'], {
    user,
    cwd: directory,
    env: home,
  });
  const port = await freePorts();
  // The library expects the control port here.
  const control = port + 1;
  const at = (number: number): string => `type=tcp,port=${number},bindaddr=127.0.0.1`;
  const options = ['--tpmstate', `dir=${state}`, '--server', at(port), '--ctrl', at(control)];
  const swtpm = await Daemon.start(
    'swtpm',
    ['socket', '--tpm2', ...options, '--flags', 'not-need-init,startup-clear'],
    // Probe only the control port: the data port accepts a single client.
    { cwd: directory, user, isReady: () => accepts(control) },
  );
  const environment = {
    TPM2_PKCS11_TCTI: `swtpm:host=127.0.0.1,port=${port}`,
    TPM2_PKCS11_STORE: 'store',
    TPM2_PKCS11_LOG_LEVEL: '0',
    TSS2_LOG: 'all+NONE',
  };
  const stop = async (): Promise<void> => {
    await swtpm.stop();
    removeDirectory(directory);
  };
  try {
    const tool = (...args: readonly string[]): string =>
      run('pkcs11-tool', ['--module', TPM_MODULE, ...args], {
        env: { ...environment, ...home },
        user,
        cwd: directory,
      });
    tool('--slot-index', '0', '--init-token', '--label', 'tpm', '--so-pin', SO_PIN);
    const asSo = ['--login', '--login-type', 'so', '--so-pin', SO_PIN];
    tool('--token-label', 'tpm', ...asSo, '--init-pin', '--pin', PIN);
    chmodSync(join(directory, 'store'), 0o700);
    return { directory, label: 'tpm', pin: pinFile(directory, PIN), environment, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

async function accepts(port: number): Promise<boolean> {
  const socket = connect({ host: '127.0.0.1', port });
  const isUp = await once(socket, 'connect').then(
    () => true,
    () => false,
  );
  socket.destroy();
  return isUp;
}
