/** Runs a real Vault in development mode, on loopback and with its own HOME. */

import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePorts } from '../fakes/network/free-port.ts';
import { condaBin } from './conda.ts';

/** For every `vault` process. Its linked database drivers can look for cloud metadata services and a session bus. */
export const VAULT_OFFLINE = {
  CHECKPOINT_DISABLE: '1',
  SNOWFLAKE_DISABLE_PLATFORM_DETECTION: 'true',
  AWS_EC2_METADATA_DISABLED: 'true',
  DBUS_SESSION_BUS_ADDRESS: 'disabled:',
};

/** Transit is mounted, and has no keys. */
export async function startVault() {
  const bin = await condaBin('vault=2.0.1');
  const HOME = mkdtempSync(join(tmpdir(), 'vault-'));
  // Vault's cluster listener takes the next port.
  const address = `127.0.0.1:${await freePorts()}`;
  const env = { ...VAULT_OFFLINE, VAULT_ADDR: `http://${address}`, VAULT_TOKEN: randomUUID() };
  const child = spawn(
    join(bin, 'vault'),
    ['server', '-dev', '-dev-no-store-token', `-dev-listen-address=${address}`],
    {
      env: { ...VAULT_OFFLINE, HOME, VAULT_DEV_ROOT_TOKEN_ID: env.VAULT_TOKEN },
    },
  );
  const ended = once(child, 'close').then(() => rmSync(HOME, { recursive: true }));
  let log = '';
  await new Promise<void>((resolve, reject) => {
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk) => {
        log += chunk;
        if (log.includes('Root Token:')) resolve();
      });
    ended.then(() => reject(new Error(`Vault exited:\n${log}`)), reject);
  });
  const stop = () => {
    child.kill();
    return ended;
  };
  const write = async (path: string, body: object = {}) => {
    const headers = { 'X-Vault-Token': env.VAULT_TOKEN };
    const response = await fetch(`${env.VAULT_ADDR}/v1/${path}`, {
      method: 'POST',
      headers,
      body: JSON.stringify(body),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${path}: ${text}`);
  };
  await write('sys/mounts/transit', { type: 'transit' }).catch((error) =>
    stop().then(() => Promise.reject(error)),
  );
  return { env, bin, write, stop };
}
