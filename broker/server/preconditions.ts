/** Checks privileges and directories before the broker opens anything, so that no problem appears as a bare errno. */

import { accessSync, constants, existsSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { shellPath } from '../base/command-hint.ts';
import { CliError, EXIT } from '../common/errors/cli-error.ts';
import type { LastmileConfig } from './config/config.ts';

interface Privileges {
  readonly uid: number | undefined;
  /** The effective capability set as a bit mask (capabilities(7)). Undefined if the system does not report it. */
  readonly capabilities: bigint | undefined;
}

/** The capabilities needed to run a child as another user and to kill it, numbered as in linux/capability.h. */
const CAPABILITIES = { KILL: 5n, SETGID: 6n, SETUID: 7n } as const;
const STATUS = '/proc/self/status';

function ownPrivileges(): Privileges {
  const [, hex] = /^CapEff:\s*(\w+)$/m.exec(existsSync(STATUS) ? readFileSync(STATUS, 'utf8') : '') ?? [];
  return { uid: process.getuid?.(), capabilities: hex === undefined ? undefined : BigInt(`0x${hex}`) };
}

/** @throws CliError if this process could not start a broker with this configuration */
export function requireStartable(config: LastmileConfig): void {
  const privileges = ownPrivileges();
  requirePrivileges(config.isolation, privileges);
  requireSharedUser(config, privileges.uid);
  requireWritableData(config);
}

/** @throws CliError if this process could not write the state or the audit log */
export function requireWritableData(config: LastmileConfig): void {
  requireWritable('state', config.state);
  requireWritable('audit.directory', config.audit.directory);
}

function requireSharedUser({ profile, isolation }: LastmileConfig, uid: number | undefined): void {
  if (isolation.user !== undefined && isolation.user.uid !== uid) {
    throw new CliError(EXIT.failed, `isolation.uid is ${isolation.user.uid}, and this is user id ${uid}`, {
      advice: 'start the broker as that user: see docs/guides/run-without-root.md',
    });
  }
  if (profile === 'production' && isolation.mode === 'shared' && uid === 0) {
    throw new CliError(
      EXIT.failed,
      'isolation.mode is `shared`, so the gateways and the PKCS#11 module would run as root',
      {
        advice:
          'start the broker as an unprivileged user and set `isolation.uid`, or remove `isolation.mode`',
      },
    );
  }
}

/** @throws CliError if child processes must run as separate users and the broker lacks the privileges for that */
export function requirePrivileges(
  { mode }: Pick<LastmileConfig['isolation'], 'mode'>,
  { uid, capabilities }: Privileges,
): void {
  if (mode === 'users' && uid !== 0) {
    throw new CliError(
      EXIT.failed,
      `isolation.mode is \`users\`, which needs the broker to be started as root, and this is user id ${uid}`,
      {
        advice:
          'start it as root (a container: without `--user`); each of its processes drops to a user of its own. If the platform forbids root, see docs/guides/run-without-root.md',
      },
    );
  }
  if (mode === 'shared' || uid !== 0 || capabilities === undefined) return;
  const lacking = Object.entries(CAPABILITIES).flatMap(([name, bit]) =>
    (capabilities >> bit) & 1n ? [] : [name],
  );
  if (lacking.length === 0) return;
  throw new CliError(
    EXIT.failed,
    `processes cannot run as users of their own: the broker lacks ${lacking.map((name) => `CAP_${name}`).join(', ')}`,
    {
      advice: `start a container with \`${lacking.map((name) => `--cap-add ${name}`).join(' ')}\`; under systemd, add them to CapabilityBoundingSet=`,
    },
  );
}

/** Also accepts a directory that can be created. `key` names it in lastmile.yaml. @throws CliError */
function requireWritable(key: string, directory: string): void {
  let nearest = directory;
  while (!existsSync(nearest)) nearest = dirname(nearest);
  try {
    accessSync(nearest, constants.W_OK | constants.X_OK);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    const uid = process.getuid?.();
    const [why, advice] =
      code === 'EROFS'
        ? [
            `${nearest} is on a read-only file system`,
            `mount a writable volume there (a container: \`--volume DIRECTORY:${nearest}\`, without \`:ro\`); under systemd, name it in ReadWritePaths=`,
          ]
        : [
            `user id ${uid} may not write to ${nearest} (${code})`,
            `start the broker as the user that owns it, or make the directory: \`install -d -m 0700 -o ${uid} ${shellPath(directory)}\``,
          ];
    throw new CliError(EXIT.failed, `\`${key}\` is ${directory}, and ${why}`, { advice, cause });
  }
}
