/** Creates a development instance atomically, for `lastmile init`. */

import { randomInt } from 'node:crypto';
import { chmod, chown, lstat, mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { commandName } from '../../base/command-hint.ts';
import { isFileMissing, syncDirectory } from '../../common/fs/replace-file.ts';
import { UnfinishedFiles, uninterrupted } from '../../common/fs/unfinished-files.ts';
import { BROKER_DNS_NAME } from '../instance/client-profile.ts';
import { InitError } from '../instance/init-error.ts';
import { createClientProfile, loopbackConnectionSettings } from './client-profiles.ts';
import { BROKER_ID, CLIENTS, TRUST_DOMAIN } from './demo-identities.ts';
import {
  DEVELOPMENT_MARKER,
  lastmileYaml,
  POLICY_YAML,
  SOFTHSM2_CONF,
  tokenLabel,
} from './instance-files.ts';
import { findSoftHsm2 } from './module-path.ts';

/** The user of a token's worker, which must own the token's files. */
interface FileOwner {
  readonly uid: number;
  readonly gid: number;
}

interface NewToken {
  /** The token's name in lastmile.yaml, such as `a`. Also the name of its directory. */
  readonly name: string;
  /** Defaults to the user that runs `init`, which suits processes that share one user. */
  readonly owner?: FileOwner | undefined;
}

/** The input to `initialiseToken`. Paths are absolute, and valid only while that callback runs. */
export interface PreparedToken extends NewToken {
  readonly module: string;
  readonly label: string;
  /** The working directory for the process that loads the module. */
  readonly directory: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly pinFile: string;
  readonly soPinFile: string;
}

export interface InstanceOptions {
  readonly directory: string;
  readonly tokens: readonly NewToken[];
  readonly workloadsPort?: number | undefined;
  readonly controlPort?: number | undefined;
  /** Only written to lastmile.yaml. The caller chooses each token's `owner`. */
  readonly uidBase?: number | undefined;
  /** The path of the SoftHSM2 library. By default, `findSoftHsm2` locates it. */
  readonly module?: string | undefined;
  /** Renames an existing instance with a timestamp suffix instead of failing. Nothing is deleted. */
  readonly replace?: boolean | undefined;
  /** Milliseconds since the epoch. */
  readonly now?: number | undefined;
  readonly initialiseToken: (token: PreparedToken) => Promise<void>;
  /** Creates the keys, as the last step. `directory` is the temporary directory, not the instance's final path. */
  readonly createKeys: (instance: { readonly directory: string }) => Promise<void>;
}

export const DEFAULT_WORKLOADS_PORT = 7443;
export const DEFAULT_CONTROL_PORT = 7444;
export const DEFAULT_PAGES_PORT = 7445;
export const DEFAULT_UID_BASE = 64000;

/**
 * Writes to `<directory>.unfinished` and renames it at the end, so a partial instance never appears. Files left by
 * a crash have never been used, and the next run removes them. @throws InitError
 */
export async function createInstance(
  options: InstanceOptions,
): Promise<{ readonly replaced: string | undefined }> {
  const directory = resolve(options.directory);
  const now = options.now ?? Date.now();
  const module = options.module ?? findSoftHsm2();
  const existing = await inspect(directory);
  if (existing === 'instance' && options.replace !== true) {
    throw new InitError(
      'INSTANCE_EXISTS',
      `${directory} already holds an instance, whose keys exist nowhere else, so it was not changed. ` +
        'Choose another directory, or move it away first',
    );
  }
  if (existing === 'something else') {
    throw new InitError(
      'DIRECTORY_NOT_EMPTY',
      `${directory} is not empty and holds no instance: choose another directory`,
    );
  }

  const unfinished = `${directory}.unfinished`;
  await claim(unfinished);
  using files = new UnfinishedFiles();
  files.add(unfinished);
  try {
    await populate(unfinished, options, module, now);
    await options.createKeys({ directory: unfinished });
    await rm(join(unfinished, PID_FILE));
  } catch (error) {
    await rm(unfinished, { recursive: true, force: true });
    throw error;
  }

  let replaced: string | undefined;
  if (existing === 'instance') {
    replaced = `${directory}.${new Date(now)
      .toISOString()
      .replaceAll(':', '')
      .replace(/\.\d+Z$/, 'Z')}`;
  }
  // A crash between the two renames leaves both instances intact, at `replaced` and `unfinished`.
  await uninterrupted(async () => {
    if (replaced !== undefined) await rename(directory, replaced);
    await rename(unfinished, directory);
  });
  await syncDirectory(dirname(directory));
  return { replaced };
}

const PID_FILE = 'init.pid';

async function inspect(directory: string): Promise<'nothing' | 'instance' | 'something else'> {
  let names: string[];
  try {
    names = await readdir(directory);
  } catch (error) {
    if (isFileMissing(error)) return 'nothing';
    throw error;
  }
  if (names.length === 0) return 'nothing';
  return names.includes('lastmile.yaml') ? 'instance' : 'something else';
}

/** `CONTENTS` lists everything that an interrupted `init` can leave behind. */
const DIRECTORIES = ['pki', 'client', 'secrets', 'tokens', 'state', 'audit'] as const;
const CONTENTS: readonly string[] = [...DIRECTORIES, 'lastmile.yaml', 'policy.yaml', PID_FILE];

/** Claims the temporary directory with a PID file. Removes the leftovers of a crashed `init`, but no other files. */
async function claim(unfinished: string): Promise<void> {
  await mkdir(dirname(unfinished), { recursive: true });
  if (!(await makeDirectory(unfinished))) {
    const owner = await readPidFile(unfinished);
    if (owner !== undefined && isAlive(owner)) throw anotherInit(unfinished, owner);
    await clear(unfinished, owner !== undefined);
    if (!(await makeDirectory(unfinished))) throw anotherInit(unfinished, undefined);
  }
  await writeFile(join(unfinished, PID_FILE), `${process.pid}\n`, { mode: 0o600, flag: 'wx' });
}

/** Removes the directory only if it is empty, or has a PID file and only files that `init` writes. */
async function clear(unfinished: string, isClaimed: boolean): Promise<void> {
  const isDirectory = (await lstat(unfinished)).isDirectory();
  const names = isDirectory ? await readdir(unfinished) : [];
  if (!isDirectory || (names.length > 0 && !(isClaimed && names.every((name) => CONTENTS.includes(name))))) {
    throw new InitError(
      'DIRECTORY_NOT_EMPTY',
      `${unfinished} is needed as a temporary directory, but ${commandName('init')} did not create it: move it away first`,
    );
  }
  await rm(unfinished, { recursive: true });
}

function anotherInit(unfinished: string, pid: number | undefined): InitError {
  const who = pid === undefined ? 'another init' : `another init (process ${pid})`;
  return new InitError('ANOTHER_INIT', `${who} is running in ${unfinished}: wait for it`);
}

/** Returns false if the path already exists. */
async function makeDirectory(path: string): Promise<boolean> {
  try {
    await mkdir(path, { mode: 0o700 });
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw error;
  }
}

async function readPidFile(unfinished: string): Promise<number | undefined> {
  try {
    const text = await readFile(join(unfinished, PID_FILE), 'utf8');
    return /^\d{1,10}\n?$/.test(text) ? Number(text) : undefined;
  } catch (error) {
    if (isFileMissing(error) || (error as NodeJS.ErrnoException).code === 'ENOTDIR') return undefined;
    throw error;
  }
}

function isAlive(pid: number): boolean {
  if (!Number.isSafeInteger(pid) || pid <= 0 || pid === process.pid) return false;
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}

async function populate(
  directory: string,
  options: InstanceOptions,
  module: string,
  now: number,
): Promise<void> {
  for (const name of DIRECTORIES) {
    await mkdir(join(directory, name), { mode: 0o700 });
  }
  const ports = {
    workloadsPort: options.workloadsPort ?? DEFAULT_WORKLOADS_PORT,
    controlPort: options.controlPort ?? DEFAULT_CONTROL_PORT,
  };
  // An instance with other ports usually runs beside another one, so the system picks a free port for its pages.
  const isDefault =
    ports.workloadsPort === DEFAULT_WORKLOADS_PORT && ports.controlPort === DEFAULT_CONTROL_PORT;
  await write(
    join(directory, 'lastmile.yaml'),
    lastmileYaml({
      ...ports,
      pagesPort: isDefault ? DEFAULT_PAGES_PORT : 0,
      module,
      tokens: options.tokens.map((token) => token.name),
      uidBase: options.uidBase ?? DEFAULT_UID_BASE,
    }),
  );
  await write(join(directory, 'policy.yaml'), POLICY_YAML);
  await writePki(directory, now);
  for (const { name } of CLIENTS)
    await createClientProfile(directory, name, loopbackConnectionSettings(ports));
  for (const token of options.tokens)
    await options.initialiseToken(await prepareToken(directory, token, module));
}

async function writePki(directory: string, now: number): Promise<void> {
  // Imported lazily, because the certificate libraries are slow to load and most commands do not need them.
  const { createDevelopmentCa, issueX509Svid } = await import('../ca/pki.ts');
  const ca = await createDevelopmentCa(TRUST_DOMAIN, now);
  await write(join(directory, 'pki', 'DEVELOPMENT'), DEVELOPMENT_MARKER);
  await write(join(directory, 'pki', 'ca.crt'), ca.certificatePem);
  await write(join(directory, 'pki', 'ca.key'), ca.keyPem);
  const identities = [
    {
      name: 'broker',
      spiffeId: BROKER_ID,
      dnsNames: [BROKER_DNS_NAME, 'localhost'],
      ipAddresses: ['127.0.0.1'],
    },
    ...CLIENTS,
  ];
  for (const { name, ...request } of identities) {
    const svid = await issueX509Svid(ca, request, now);
    await write(join(directory, 'pki', `${name}.crt`), svid.certificatePem);
    await write(join(directory, 'pki', `${name}.key`), svid.keyPem);
  }
}

async function prepareToken(directory: string, token: NewToken, module: string): Promise<PreparedToken> {
  const tokenDirectory = join(directory, 'tokens', token.name);
  const pinFile = join(directory, 'secrets', `token-${token.name}.pin`);
  const soPinFile = join(directory, 'secrets', `token-${token.name}.so-pin`);
  // The broker's user keeps ownership of the PIN files. A worker reads its PIN before it drops privileges.
  await write(pinFile, newPin());
  await write(soPinFile, newPin());
  await mkdir(join(tokenDirectory, 'objects'), { recursive: true, mode: 0o700 });
  await chmod(tokenDirectory, 0o700);
  await write(join(tokenDirectory, 'softhsm2.conf'), SOFTHSM2_CONF);
  if (token.owner !== undefined) {
    for (const path of ['.', 'objects', 'softhsm2.conf']) {
      await chown(join(tokenDirectory, path), token.owner.uid, token.owner.gid);
    }
  }
  return {
    ...token,
    module,
    label: tokenLabel(token.name),
    directory: tokenDirectory,
    environment: { SOFTHSM2_CONF: 'softhsm2.conf' },
    pinFile,
    soPinFile,
  };
}

/** Generates 16 digits, because some modules accept only numeric PINs. */
function newPin(): string {
  return Array.from({ length: 16 }, () => randomInt(10)).join('');
}

async function write(path: string, text: string): Promise<void> {
  await writeFile(path, text, { mode: 0o600, flag: 'wx', flush: true });
}

/** @throws InitError if `directory` is not a development instance; Lastmile must not issue or renew its certificates */
export async function requireDevelopmentInstance(directory: string): Promise<void> {
  try {
    await stat(join(directory, 'pki', 'DEVELOPMENT'));
  } catch (error) {
    if (!isFileMissing(error)) throw error;
    throw new InitError(
      'NOT_A_DEVELOPMENT_INSTANCE',
      `${directory} is not a development instance created by ${commandName('init')}`,
      error,
    );
  }
}

export async function hasInstance(directory: string): Promise<boolean> {
  return (await inspect(directory)) === 'instance';
}
