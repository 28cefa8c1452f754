/** Controls access to Transit's loopback port, which every local user and every web page in a local browser can reach. */

import { createHash, randomBytes, timingSafeEqual } from 'node:crypto';
import { existsSync, statSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import {
  NAMES_NO_FILE,
  readSecretFileSync,
  shownPath,
  writtenPart,
} from '../../../common/text/secret-path.ts';
import type { LoopbackPort, Variables } from '../core/service.ts';
import { type OptionSpec, type Settings, UsageError } from '../core/settings.ts';
import { share } from '../core/sockets.ts';
import { Refusal } from './parameters.ts';

export const PORT_OPTIONS: readonly OptionSpec[] = [
  {
    name: 'transit-port',
    value: 'PORT',
    help: 'also serve Transit on 127.0.0.1, with a token; 0 picks a port',
  },
  {
    name: 'transit-token-file',
    value: 'FILE',
    holds: 'secret',
    help: "the port's token, created if missing (default: the socket's path plus .token)",
  },
];

const sha256 = (text: string): Buffer => createHash('sha256').update(text).digest();

export function tokenOf({ headers }: IncomingMessage): string {
  return String(headers['x-vault-token'] ?? /^Bearer (.+)$/i.exec(headers.authorization ?? '')?.[1] ?? '');
}

export class TransitPort implements LoopbackPort {
  readonly number: number;
  readonly #file: string;
  readonly #token: string;

  /** @returns undefined unless the settings ask for a port @throws UsageError */
  static open(settings: Settings, socket: string): TransitPort | undefined {
    const [port, file] = [settings.text('transit-port'), settings.text('transit-token-file')];
    if (port === undefined && file === undefined) return undefined;
    if (port === undefined) throw new UsageError('--transit-token-file needs --transit-port');
    if (!/^\d{1,5}$/.test(port) || Number(port) > 65_535)
      throw new UsageError('--transit-port: give a number up to 65535, or 0 for a free port');
    if (file !== undefined) refuseTokenAsName(file);
    return new TransitPort(Number(port), file ?? `${socket}.token`, settings.text('socket-group'));
  }

  private constructor(number: number, file: string, group: string | undefined) {
    this.number = number;
    this.#file = file;
    try {
      this.#token = loadToken(file, group);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      throw code ? new UsageError(`cannot read or create the token file ${shownPath(file)}: ${code}`) : error;
    }
  }

  variables(port: number): Variables {
    const { env } = process;
    const direct = env['no_proxy'] || env['NO_PROXY'];
    const noProxy = direct ? `${direct},127.0.0.1` : '127.0.0.1';
    const hasProxy = direct !== '*' && Object.keys(env).some((name) => /^(http|all)_proxy$/i.test(name));
    return {
      VAULT_ADDR: `http://127.0.0.1:${port}`,
      // It would redirect every Vault URL, including the other recipients of a sops file.
      VAULT_AGENT_ADDR: undefined,
      VAULT_TOKEN: { secret: this.#token, file: this.#file },
      // Python and Node clients would send the token and the plaintexts to the proxy.
      ...(hasProxy && { no_proxy: noProxy, NO_PROXY: noProxy }),
    };
  }

  /** The `Host` check stops DNS rebinding. @returns the reason to refuse a request that arrived on the port */
  check(request: IncomingMessage): Refusal | undefined {
    const { localPort } = request.socket;
    const host = /^(?:127\.0\.0\.1|localhost)(?::(\d+))?$/i.exec(String(request.headersDistinct['host']));
    if (host === null || Number(host[1] ?? 80) !== localPort)
      return new Refusal(`the Host header must be 127.0.0.1:${localPort} or localhost:${localPort}`, 403);
    if (timingSafeEqual(sha256(tokenOf(request)), sha256(this.#token))) return undefined;
    return new Refusal("permission denied: send the agent's VAULT_TOKEN in the X-Vault-Token header", 403);
  }

  redact(text: string): string {
    return text.replaceAll(this.#token, 'TOKEN');
  }
}

/** The agent prints the name of the file that it creates. */
function refuseTokenAsName(file: string): void {
  if (existsSync(file) || shownPath(file) === file) return;
  if (writtenPart(file).length < 24) return;
  throw new UsageError(`--transit-token-file ${NAMES_NO_FILE}`);
}

/** The file outlives the agent, so that running clients keep working after it restarts. */
function loadToken(file: string, group: string | undefined): string {
  if (!existsSync(file)) {
    writeFileSync(file, randomBytes(32).toString('hex'), { flag: 'wx', mode: 0o600 });
    if (group !== undefined) share(file, group, 0o640);
  }
  const stats = statSync(file);
  if (!stats.isFile() || stats.mode & 0o027 || ![0, process.getuid?.()].includes(stats.uid)) {
    throw new UsageError(
      `the token file ${shownPath(file)} must be a file of this user or root, with mode 0600 or 0640`,
    );
  }
  const token = readSecretFileSync(file).trim();
  if (/^[!-~]{24,4096}$/.test(token)) return token;
  throw new UsageError(
    `${shownPath(file)} must hold one token of at least 24 characters: delete it to get a new one`,
  );
}
