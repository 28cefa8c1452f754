/** Starts a swtpm machine on a unix socket, with an EK certificate from the test's own CA. */

import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Daemon } from '../../with-tools/modules/daemon.ts';
import { needs } from '../../with-tools/modules/machine.ts';
import type { TestAuthority } from '../pki.ts';
import { issueEkCertificate } from './ek-certificate.ts';

export interface Swtpm {
  readonly tcti: string;
  /** The `ek` claim. */
  readonly ek: string;
  /** The working directory of `tool`. */
  readonly directory: string;
  /** Runs `tpm2_COMMAND`, split at spaces, and returns its output. */
  tool(command: string): Promise<string>;
  /** Defines and writes an NV index, as a manufacturer does. */
  store(index: string, content: Buffer): Promise<void>;
  /** The value of a SHA-256 PCR in hex. */
  pcr(index: number): Promise<string>;
  extend(index: number, event: string): Promise<void>;
  /** Resets the PCRs and invalidates every saved context. */
  reboot(): Promise<void>;
  stop(): Promise<void>;
}

interface SwtpmOptions {
  /** `ecc` by default, which is the fastest. */
  readonly algorithm?: keyof typeof INDEXES;
  /** Prepares the state directory instead, as `swtpm_setup` does. */
  readonly manufacture?: (directory: string) => Promise<unknown>;
}

const INDEXES = { rsa: '0x1c00002', ecc: '0x1c0000a', ecc384: '0x1c00016', rsa3072: '0x1c0001c' };

/** `ca` comes from `createTpmCa` in ek-certificate.ts. Without it, the fixture writes no certificate. */
export async function startSwtpm(ca: TestAuthority | undefined, options: SwtpmOptions = {}): Promise<Swtpm> {
  needs('swtpm', '/usr/bin/swtpm');
  needs('tpm2-tools', '/usr/bin/tpm2_quote');
  const { algorithm = 'ecc' } = options;
  const directory = mkdtempSync(join(tmpdir(), 'swtpm-'));
  const socket = join(directory, 'tpm');
  const tcti = `swtpm:path=${socket}`;
  const tool = async (command: string) => {
    const [name, ...args] = `tpm2_${command}`.split(' ');
    const env = { PATH: process.env['PATH'], TPM2TOOLS_TCTI: tcti };
    return (await promisify(execFile)(name!, args, { cwd: directory, env })).stdout;
  };
  let daemon: Daemon | undefined;
  const boot = async () => {
    await daemon?.stop();
    for (const path of [socket, `${socket}.ctrl`]) rmSync(path, { force: true });
    const args = [
      'socket',
      '--tpm2',
      '--tpmstate',
      `dir=${directory}`,
      '--flags',
      'not-need-init,startup-clear',
    ];
    args.push('--server', `type=unixio,path=${socket}`, '--ctrl', `type=unixio,path=${socket}.ctrl`);
    const isReady = () =>
      existsSync(socket) &&
      tool('getcap handles-transient').then(
        () => true,
        () => false,
      );
    daemon = await Daemon.start('swtpm', args, { isReady });
  };
  const stop = async () => {
    await daemon?.stop();
    rmSync(directory, { recursive: true, force: true });
  };
  const store = async (index: string, content: Buffer) => {
    writeFileSync(join(directory, 'nv'), content);
    await tool(
      `nvdefine ${index} -C p -s ${content.length} -a ppwrite|ppread|ownerread|authread|no_da|platformcreate`,
    );
    await tool(`nvwrite ${index} -C p -i nv`);
  };
  try {
    await options.manufacture?.(directory);
    await boot();
    await tool(`createek -G ${algorithm} -c ek.ctx -f der -u ek.der`);
    await tool('flushcontext -t');
    const spki = readFileSync(join(directory, 'ek.der'));
    if (ca !== undefined) {
      const [leaf, ...issuers] = await issueEkCertificate(ca, spki);
      await store(INDEXES[algorithm], Buffer.concat([leaf!, Buffer.alloc(40, 0xff)]));
      if (issuers.length > 0) await store('0x1c00100', Buffer.concat(issuers));
    }
    return {
      tcti,
      ek: hash('sha256', spki),
      directory,
      tool,
      store,
      pcr: async (index) => /0x(\w{64})/.exec(await tool(`pcrread sha256:${index}`))![1]!.toLowerCase(),
      extend: async (index, event) => void (await tool(`pcrextend ${index}:sha256=${hash('sha256', event)}`)),
      reboot: boot,
      stop,
    };
  } catch (error) {
    await stop();
    throw error;
  }
}
