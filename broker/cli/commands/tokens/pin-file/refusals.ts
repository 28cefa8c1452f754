/** Decides whether `tokens change-pin --new-pin-file` may replace a token's PIN file. Changes nothing. */

import { accessSync, constants, readFileSync, realpathSync, type Stats, statSync } from 'node:fs';
import { dirname } from 'node:path';
import type { PinReference, TokenConfig } from '../../../../../hsm-adapters/adapter.ts';
import { hasSharedLogin } from '../../../../../hsm-adapters/profiles/token-profile.ts';
import { findUnsafeAncestor } from '../../../../common/config/file-checks.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import type { Deployment } from '../../../broker-files/deployment.ts';

const BY_HAND = 'docs/guides/maintain-tokens.md#change-a-pin';

export function refusal(token: string, why: string, page: string = BY_HAND): CliError {
  return new CliError(EXIT.failed, `nothing is changed for token ${token}: ${why}`, {
    advice: `change its PIN by the steps in ${page}`,
  });
}

/** Returns the token's settings, if this machine has the files of a standalone broker. @throws CliError */
export function ownToken(deployment: Deployment, name: string): TokenConfig {
  if (deployment.isCluster) {
    const why = 'the broker is a member of a cluster, and every member needs the new PIN';
    throw refusal(name, why, 'docs/guides/cluster.md#change-a-tokens-pin');
  }
  if (deployment.overlay) throw refusal(name, 'the broker gets its files from Kubernetes');
  if (deployment.remote) {
    throw new CliError(EXIT.failed, `nothing is changed for token ${name}: the broker's files are not here`, {
      advice: `run this command on the broker's host, with --instance for the directory of ${deployment.remote.config}; or follow ${BY_HAND}`,
    });
  }
  const token = deployment.config.tokens.find((one) => one.name === name);
  if (token === undefined) throw refusal(name, `it is no longer in ${deployment.config.file}`);
  if (hasSharedLogin(token)) {
    const page = 'docs/reference/special-tokens.md#tokens-with-a-shared-login';
    throw refusal(name, 'it has a shared login, and a PIN change needs a second one', page);
  }
  return token;
}

/** Returns the real path of the token's PIN file. @throws CliError unless this process can replace it, and only it */
export function replaceablePinFile({ config }: Deployment, { name, pin }: TokenConfig): string {
  const configured = plainFile(name, pin);
  const stats = statIfPresent(configured);
  // The name of a missing file may be the PIN.
  if (stats?.isFile() !== true) throw refusal(name, 'its `pin` names no file that this user can reach');
  const path = realpathSync(configured);
  const users = config.tokens.filter((one) => [one.pin, one.nextPin].some((its) => isFile(its, stats)));
  const other = users.find((one) => one.name !== name);
  if (other !== undefined) throw refusal(name, `it shares the PIN file ${path} with token ${other.name}`);
  if (stats.nlink > 1) throw refusal(name, `the PIN file ${path} is shared through a hard link`);
  // Otherwise the broker's user could redirect root's write to any file.
  const unsafe = process.getuid?.() === 0 ? findUnsafeAncestor(configured) : undefined;
  if (unsafe !== undefined) throw refusal(name, unsafe.message);
  for (const file of [path, realpathSync(config.file)]) {
    const why = replacementProblem(file);
    if (why !== undefined) throw refusal(name, `${file} cannot be replaced, because ${why}`);
  }
  return path;
}

/** True if `path` leads to the file of `stats`. */
export function isSameFile(path: string, stats: Stats | undefined): boolean {
  const found = statIfPresent(path);
  return found !== undefined && found.dev === stats?.dev && found.ino === stats.ino;
}

export function statIfPresent(path: string): Stats | undefined {
  try {
    return statSync(path);
  } catch {
    return undefined;
  }
}

function isFile(pin: PinReference | undefined, stats: Stats): boolean {
  return pin?.kind === 'file' && isSameFile(pin.path, stats);
}

function plainFile(token: string, pin: PinReference): string {
  switch (pin.kind) {
    case 'none':
      throw new CliError(EXIT.failed, `token ${token} has \`login: none\`, and so no PIN to change`);
    case 'credential':
      throw refusal(token, 'its PIN is a systemd credential, which the broker gets only when it starts');
    case 'command':
      throw refusal(token, 'its PIN comes from a command, whose store Lastmile cannot update');
    case 'file':
      if (pin.sealed !== undefined) throw refusal(token, 'its PIN is sealed', 'docs/guides/pin-custody.md');
      return pin.path;
    default:
      return pin satisfies never;
  }
}

/** A file is replaced by a rename, which needs a writable directory and fails on a mount point. */
function replacementProblem(file: string): string | undefined {
  try {
    accessSync(dirname(file), constants.W_OK);
  } catch (error) {
    const isReadOnly = (error as NodeJS.ErrnoException).code === 'EROFS';
    return isReadOnly ? 'its file system is read-only' : 'this user cannot write to its directory';
  }
  return mountPoints().includes(file) ? 'it is a mount point' : undefined;
}

function mountPoints(): string[] {
  const table = '/proc/self/mountinfo';
  if (statIfPresent(table) === undefined) return [];
  const unescaped = (field = ''): string =>
    field.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
  return readFileSync(table, 'utf8')
    .split('\n')
    .map((line) => unescaped(line.split(' ')[4]));
}
