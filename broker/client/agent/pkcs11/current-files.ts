/** Writes each key's current certificate and URI to files, and runs the reload command after a change. */

import { spawn } from 'node:child_process';
import { createHash, type X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { backoffMs } from '../../../common/backoff.ts';
import { type Agent, describeError } from '../core/agent.ts';
import { readCertificates } from './certificates.ts';
import type { ChainedVersion } from './versions.ts';

const RELOAD_TIMEOUT_MS = 60_000;
const MAX_RETRY_MS = 30_000;

/** Its own entries start with `@`, which no key name contains. */
export class CurrentFiles {
  readonly #log: Agent['log'];
  readonly #folder: string;
  readonly #command: string | undefined;
  /** This file exists while a reload is due, so that a restart of the agent does not lose it. */
  readonly #marker: string;
  #isStarted = false;
  #changesSinceStart = 0;
  #failures = 0;
  #retryAt = 0;

  constructor(log: Agent['log'], folder: string, command: string | undefined) {
    this.#log = log;
    this.#folder = folder;
    this.#command = command;
    this.#marker = join(folder, '@reload');
  }

  /** From now on, an application may have read the files. */
  markStarted(): void {
    this.#isStarted = true;
  }

  /** Returns the chain that was last written for each version of the key. */
  async chainsOf(key: string): Promise<Map<number, readonly X509Certificate[]>> {
    const folder = join(this.#folder, key);
    const chains = new Map<number, readonly X509Certificate[]>();
    const writtenAt = (name: string): number => statSync(join(folder, name)).mtimeMs;
    try {
      const names = existsSync(folder) ? readdirSync(folder).filter((name) => /^@\d+-/.test(name)) : [];
      for (const name of names.sort((one, other) => writtenAt(one) - writtenAt(other)))
        chains.set(Number.parseInt(name.slice(1), 10), await readCertificates(join(folder, name), this.#log));
    } catch (error) {
      this.#log(`pkcs11: cannot read the current files of ${key}: ${describeError(error)}`);
    }
    return chains;
  }

  /** Idempotent. One rename switches all of a key's files. @throws if the folder is not writable */
  write(key: string, { version, chain }: ChainedVersion): void {
    const folder = join(this.#folder, key);
    const pem = chain.join('');
    const target = `@${version}-${createHash('sha256')
      .update(folder + pem)
      .digest('hex')
      .slice(0, 16)}`;
    // The includes bypass the link, so a server that reads them during a switch still gets a matching pair.
    const certificate = JSON.stringify(join(folder, target, 'certificate.pem'));
    const uri = `pkcs11:token=lastmile;object=${key}@${version}`;
    const files = Object.entries({
      'certificate.pem': pem,
      'key.uri': `${uri}\n`,
      'nginx.conf': `ssl_certificate ${certificate};\nssl_certificate_key "engine:pkcs11:${uri}";\n`,
      'apache.conf': `SSLCertificateFile ${certificate}\nSSLCertificateKeyFile "${uri}"\n`,
    });
    const link = join(folder, '@current');
    const previous = existsSync(link) ? readlinkSync(link) : undefined;
    if (previous === target && files.every(([name]) => existsSync(join(folder, name)))) return;
    mkdirSync(join(folder, target), { recursive: true });
    for (const [name, text] of files) {
      replace(join(folder, target, name), (path) => writeFileSync(path, text, { flush: true }));
      replace(join(folder, name), (path) => symlinkSync(join('@current', name), path));
    }
    if (this.#command !== undefined && (this.#isStarted || previous !== undefined))
      writeFileSync(this.#marker, '');
    replace(link, (path) => symlinkSync(target, path));
    if (this.#isStarted) this.#changesSinceStart++;
    this.#log(`pkcs11: ${folder} now has version ${version}, certified until ${chain[0]!.validTo}`);
  }

  /** Runs the command if a reload is due and none is running. Never rejects. */
  async reload(): Promise<void> {
    if (this.#command === undefined || performance.now() < this.#retryAt || !existsSync(this.#marker)) return;
    const changes = this.#changesSinceStart;
    this.#retryAt = Number.POSITIVE_INFINITY;
    try {
      // The program of `exec` started with the current files.
      if (changes > 0 || process.env['LASTMILE_CHILD_PID'] === undefined) {
        await run(this.#command, this.#log);
        this.#log('pkcs11: the reload command succeeded');
      }
      if (changes === this.#changesSinceStart) rmSync(this.#marker, { force: true });
      [this.#failures, this.#retryAt] = [0, 0];
    } catch (error) {
      this.#retryAt =
        performance.now() + backoffMs({ firstMs: 1000, longestMs: MAX_RETRY_MS }, this.#failures++);
      this.#log(`pkcs11: the reload command failed, and will be retried: ${describeError(error)}`);
    }
  }
}

function replace(path: string, create: (temporary: string) => void): void {
  const temporary = `${path}@new`;
  rmSync(temporary, { force: true });
  create(temporary);
  renameSync(temporary, path);
}

/** The command's output goes through the agent's log, so that a stalled reader cannot block the command. */
async function run(command: string, log: (line: string) => void): Promise<void> {
  const child = spawn(command, {
    shell: true,
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: RELOAD_TIMEOUT_MS,
    killSignal: 'SIGKILL',
  });
  for (const input of [child.stdout, child.stderr]) createInterface({ input }).on('line', log);
  const [code, signal] = await once(child, 'exit');
  if (child.killed) throw new Error(`\`${command}\` did not finish in ${RELOAD_TIMEOUT_MS / 1000} seconds`);
  if (code !== 0) throw new Error(`\`${command}\` exited with ${code ?? signal}`);
}
